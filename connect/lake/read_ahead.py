"""Reads and prepares a few polls in other threads. Arrow releases the GIL while it parses, so a capture can use two cores."""

from collections import deque
from collections.abc import Callable, Generator
from concurrent.futures import Future, ThreadPoolExecutor

POLLS_MAX = 12  # they also bridge the time of a commit


def read_ahead[Polled, Prepared](
    poll: Callable[[], Polled], prepare: Callable[[Polled], Prepared]
) -> Generator[tuple[Polled, Prepared]]:
    """Yield each poll with its prepared form, while background threads poll and prepare the next ones.

    Results and errors come in the order of the polls. Close the generator before the reader.
    """

    def prepared(polled: Future[Polled]) -> tuple[Polled, Prepared]:
        return polled.result(), prepare(polled.result())

    polling = ThreadPoolExecutor(1, "poll")
    preparing = ThreadPoolExecutor(2, "prepare")
    waiting: deque[Future[tuple[Polled, Prepared]]] = deque()
    try:
        while True:
            waiting.append(preparing.submit(prepared, polling.submit(poll)))
            if len(waiting) > POLLS_MAX:
                yield waiting.popleft().result()
    finally:
        polling.shutdown(cancel_futures=True)
        preparing.shutdown(cancel_futures=True)
