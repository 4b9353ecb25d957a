"""The error texts of requests that the server refuses."""

from sasl_clients import RefusedError
from wire import AmqpClosed, RespError


def refusal(attempt, *args, **kwargs):
    """What the server said; None: it took the attempt."""
    try:
        attempt(*args, **kwargs)
    except (RefusedError, RespError, AmqpClosed) as e:
        return str(e)
    return None


def command_error(r, *command):
    answer = r.pipeline([command])[0]
    assert isinstance(answer, RespError), (command, answer)
    return str(answer)


def answer_or_error(member, *words):
    """The reply to a GOMSG command, or the text of its error."""
    try:
        return member.gomsg(*words)
    except RespError as e:
        return str(e)
