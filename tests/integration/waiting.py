"""Waits for a condition, and retries only the errors that the caller names."""

import time
import urllib.error

from harness_settings import PATIENCE


class WaitTimeout(AssertionError):
    """The condition did not become true."""


class CtlError(OSError):
    """gomsgctl failed: the node is not listening, or it refused the command."""


# The node is starting or stopping, or does not answer yet.
UNREACHABLE = (ConnectionError, EOFError, TimeoutError, FileNotFoundError, urllib.error.URLError, CtlError)


def is_named(error, names):
    if isinstance(names, tuple):
        return any(is_named(error, name) for name in names)
    return str(error).startswith(names) if isinstance(names, str) else isinstance(error, names)


def eventually(check, timeout=30, every=0.02, retry=()):
    """Repeats check() until it returns a true value, and returns that.

    `retry` names the transient errors: exception classes, prefixes of error replies ("LOADING"), or tuples of these.
    Any other error fails at once. The timeout detects a hang; it is not a limit that the server promises.
    """
    deadline = time.monotonic() + timeout * PATIENCE
    while True:
        last, began = None, time.monotonic()
        try:
            if result := check():
                return result
        except Exception as error:
            if not is_named(error, retry):
                raise
            last = error
        if time.monotonic() > deadline:
            raise WaitTimeout(f"not true after {timeout * PATIENCE:g} s" + (f": {last!r}" if last else "")) from last
        time.sleep(max(every, min(time.monotonic() - began, 5 * every)))  # a costly check leaves time to the servers
