"""Changes resp.mode and waits for the result."""

from admin_tools import admin
from node import eventually


def request_mode(node, mode):
    admin(node, "config", "set", "resp.mode", mode)


def await_phase(node, phase, **more):
    """Returns the status."""

    def check():
        status = admin(node, "keys", "mode")
        assert status.items() >= {"phase": phase, **more}.items(), status
        return status

    return eventually(check, 60, retry=AssertionError)


def await_mode(nodes, mode):
    for node in nodes:
        await_phase(node, "stable", mode=mode)


def change_mode(nodes, mode):
    request_mode(nodes[0], mode)
    await_mode(nodes, mode)
