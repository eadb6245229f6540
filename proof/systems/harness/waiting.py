"""The one way to wait: ask again until the answer is right, and fail with the last answer after a limit."""

import time
from collections.abc import Callable

# The limits only end a test that hangs. They are generous, because a busy machine must not fail a test.
PATIENCE_SECONDS = 90
SHOWN_CHARACTERS_MAX = 3000


def until[T](
    read: Callable[[], T],
    is_right: Callable[[T], object] = bool,
    seconds: float = PATIENCE_SECONDS,
    *,
    what: str = "the right result",
    pause: float = 0.3,
) -> T:
    """Repeats `read` until its result is right, and returns that result.

    An OSError means "not yet", as a refused connection or a failed command does. Any other error ends the wait.
    """
    deadline = time.monotonic() + seconds
    while True:
        try:
            if is_right(found := read()):
                return found
            last = repr(found)
        except OSError as error:
            last = str(error)
        if time.monotonic() > deadline:
            raise AssertionError(f"waited {seconds} s for {what}; the last result was {last[:SHOWN_CHARACTERS_MAX]}")
        time.sleep(pause)


def becomes(read: Callable[[], object], expected: object, seconds: float = PATIENCE_SECONDS) -> None:
    """Repeats `read` until it returns `expected`."""
    until(read, lambda found: found == expected, seconds, what=repr(expected)[:SHOWN_CHARACTERS_MAX])
