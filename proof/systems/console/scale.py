"""Times the pages on a cluster with many topics and groups. usage: python3 -m console.scale [TOPICS GROUPS]

A page answers with a placeholder while a slow fact is found, so the time until its full answer is measured too.
The overview is visited first, and waits for the sample from which the other pages take their sizes and lags.
"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

from console.stage import Stage
from harness.launcher import address, http, scratch
from harness.waiting import until

PAGES = """/ /map /topics /topics?sort=size /topics/t7 /topics/t7/readers /groups /groups?sort=behind /groups/g7
    /brokers /brokers/1 /brokers/1?tab=partitions /doctor /events /clients /quotas /balance /moves /mirrors /tiers
    /backups /streams /transactions /quorum"""
PLACEHOLDERS = ["Querying the cluster…", "Checking…"]
# These pages have a text only in their full answer. The list of topics shows a dash until it knows the retention.
SIGNS = {"/": "Healthy", "/map": "Group · ", "/topics": ">7 d<", "/topics?sort=size": ">7 d<"}


def get(url: str) -> str:
    status, text = http("GET", url)
    assert status == 200, f"{url} is answered with {status}"
    return text


def visit(console: str, page: str) -> tuple[float, float]:
    """Returns the seconds until the first answer and until the full one."""
    began = time.monotonic()
    text = get(console + page)
    first = time.monotonic() - began

    def is_full(answer: str) -> bool:
        return SIGNS.get(page, "") in answer and not any(placeholder in answer for placeholder in PLACEHOLDERS)

    if not is_full(text):
        until(lambda: get(console + page), is_full, 120, what=f"the full answer of {page}", pause=0.1)
    return first, time.monotonic() - began


def main() -> None:
    topics, groups = map(int, sys.argv[1:] or ["10000", "1000"])
    with Stage(scratch()) as stage:
        broker = address()
        stage.environment["KLAMM_BOOTSTRAP"] = broker
        stage.start("broker", f"start --listen {broker} -d data -s klamm.console.listener=127.0.0.1:0")
        console = stage.wait_for("broker")
        for first in range(0, topics, 250):
            stage.run("topic create --partitions 1", *(f"t{n}" for n in range(first, min(first + 250, topics))))
        for number in range(10):
            stage.run(f"produce t{number}", text="record\n" * 100)
        resets = (f"group reset-offsets g{n} --topic t{n % 10} --to-earliest --execute" for n in range(groups))
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(stage.run, resets))
        first_visits = [visit(console, page) for page in PAGES.split()]
        later_visits = [max(visit(console, page)[1] for _ in range(3)) for page in PAGES.split()]
    print(f"{topics} topics, {groups} groups: seconds until an answer at the first visit, until the full answer")
    print("at that visit, and until the full answer at the worst of three later ones")
    for page, (answer, full), later in zip(PAGES.split(), first_visits, later_visits, strict=True):
        print(f"{answer:6.2f} {full:6.2f} {later:6.2f}  {page}")
    if max([answer for answer, _ in first_visits] + later_visits) > 1:
        sys.exit("a first answer, or the full answer of a later visit, took longer than a second")


if __name__ == "__main__":
    main()
