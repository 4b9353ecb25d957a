"""The tests say what RabbitMQ 4 does. Against an older one they leave out what it lacks."""

from compat import Skip
from pika_client import connect


def is_before(t, *release):
    """Whether the server is a RabbitMQ older than (major, minor)."""
    if not t.real:
        return False
    with connect(t) as connection:
        version = connection._impl.server_properties["version"]
    return tuple(map(int, version.split(".")[:2])) < release


def needs_version(t, *release):
    if is_before(t, *release):
        raise Skip("it needs RabbitMQ %d.%d" % release)
