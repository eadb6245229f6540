"""Supplies a measured command with memory that was just in use.

A virtual machine may return free memory to its host, and then pays up to ten times as much for each page that it
touches again. Linux does so two seconds after the pages were freed. If they were all freed before the command, a
command that ends within that time would get cheap pages, and a slightly slower one would not.
"""

import mmap
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

# The page cache must not grow by more than this between two looks at it.
LEAD_BYTES = 64 << 20
LOOK_SECONDS = 0.01
HUGE_PAGE_BYTES = 2 << 20


def cached_bytes() -> int:
    fields = Path("/proc/meminfo").read_text().split()
    return int(fields[fields.index("Cached:") + 1]) * 1024


@contextmanager
def recently_used_pages(size: int) -> Iterator[None]:
    """Touches `size` bytes of memory, and frees them as fast as the page cache grows."""
    size += LEAD_BYTES
    done = threading.Event()
    with mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE) as reserve:
        # Huge pages take almost no time to free, and that time counts against the command.
        reserve.madvise(mmap.MADV_HUGEPAGE)
        for position in range(0, size, mmap.PAGESIZE):
            reserve[position] = 1
        cached_before = cached_bytes()

        def supply() -> None:
            freed = 0
            while freed < size and not done.is_set():
                needed = cached_bytes() - cached_before + LEAD_BYTES
                needed = min(size, needed - needed % HUGE_PAGE_BYTES)
                if needed > freed:
                    reserve.madvise(mmap.MADV_DONTNEED, freed, needed - freed)
                    freed = needed
                done.wait(LOOK_SECONDS)

        supplier = threading.Thread(target=supply)
        supplier.start()
        try:
            yield
        finally:
            done.set()
            supplier.join()
