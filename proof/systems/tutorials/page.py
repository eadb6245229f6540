"""Turns a page of the manual into steps, and compares output with the output that a page shows.

The paragraph before a block says what the reader does with it:

- "Save this as `FILE`:" and "Add this to `FILE`:" write a file.
- An `sh` block runs to its end in terminal 1. After "in terminal N" it runs there, until "Ctrl-C in terminal N".
- A `text` block is the whole output of the `sh` block before it.

Any other block is an error, so a page cannot have code that no test runs.
"""

import re
from dataclasses import dataclass

BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
FILE = re.compile(r"(Save this as|Add this to) `([^`]+)`:$")
INTERRUPT = re.compile(r"Ctrl-C in terminals? (\d)(?: and (\d))?")
TERMINAL = re.compile(r"\b[Ii]n terminal ([2-9])")
# A line of its own, a shortened id such as `3f1c9a2e…`, or text within a line.
OMISSION = re.compile(r"(^…\n|[0-9a-f]{8}…|…)", re.MULTILINE)
COLOUR = re.compile(r"\x1b\[[0-9;]*m")


@dataclass(frozen=True)
class Write:
    path: str
    text: str
    appends: bool


@dataclass
class Run:
    script: str
    # `None` for a command that ends by itself.
    terminal: int | None
    # `None` if the page shows no output. The command must still succeed.
    shown: str | None = None


@dataclass(frozen=True)
class Interrupt:
    terminal: int


Step = Write | Run | Interrupt


def steps(page: str) -> list[Step]:
    """Returns the steps in the page's order. Raises ValueError for a block that is not part of one."""
    found: list[Step] = []
    position = 0
    for block in BLOCK.finditer(page):
        prose = page[position : block.start()]
        position = block.end()
        found += interrupts(prose)
        language, text = block.groups()
        paragraph = " ".join(prose.strip().rpartition("\n\n")[2].split())
        previous = found[-1] if found else None
        if file := FILE.search(paragraph):
            found.append(Write(file[2], text, appends=file[1] == "Add this to"))
        elif language == "sh":
            terminal = TERMINAL.search(INTERRUPT.sub("", paragraph))
            found.append(Run(text, int(terminal[1]) if terminal else None))
        elif language == "text" and isinstance(previous, Run) and previous.shown is None:
            previous.shown = text
        else:
            raise ValueError(f"this block is neither a file, a command nor its output:\n{text}")
    return [*found, *interrupts(page[position:])]


def interrupts(prose: str) -> list[Interrupt]:
    mentions = INTERRUPT.findall(" ".join(prose.split()))
    return [Interrupt(int(number)) for numbers in mentions for number in numbers if number]


def normalised(output: str) -> str:
    """Drops colours, blank lines and the widths of columns."""
    lines = [" ".join(line.split()) for line in COLOUR.sub("", output).splitlines() if line.strip()]
    # Consumers get partitions in any order. The sort is stable, so the order within a partition still counts.
    if all(line.startswith("partition ") for line in lines):
        lines.sort(key=lambda line: line.split()[1])
    return "".join(f"{line}\n" for line in lines)


def agrees(output: str, shown: str) -> bool:
    """Returns whether a page shows this output. Shortened ids that differ on the page must differ in the output."""
    pattern = ""
    ids = []
    for part in OMISSION.split(normalised(shown)):
        if part == "…\n":
            pattern += r"(?:.*\n)*"
        elif part == "…":
            pattern += ".+"
        elif OMISSION.fullmatch(part):
            pattern += r"(\S+)"
            ids.append(part)
        else:
            pattern += re.escape(part)
    match = re.fullmatch(pattern, normalised(output))
    return match is not None and len(set(match.groups())) == len(set(ids))
