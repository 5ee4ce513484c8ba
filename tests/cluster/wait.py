"""Polling for a condition."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

# Far longer than any step takes on a busy machine, so only a failed step waits this long.
TIMEOUT_SECONDS = 240
POLL_SECONDS = 0.5


class ClusterError(Exception):
    """A step could not be completed."""


class WaitTimeoutError(ClusterError):
    """A condition did not come true."""


def wait_for(description: str, poll: Callable[[], T | None]) -> T:
    """Returns the first true result of `poll`. An `OSError` means that a server is not available yet."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        cause = ""
        try:
            if result := poll():
                return result
        except OSError as error:
            cause = f": {error}"
        if time.monotonic() > deadline:
            raise WaitTimeoutError(f"timed out after {TIMEOUT_SECONDS} s waiting for {description}{cause}")
        time.sleep(POLL_SECONDS)
