#!/usr/bin/env python3
"""Draws docs/images/loads.svg from loads.tsv: the time of each load on Klamm, as a share of Apache Kafka's.

docs/performance.md says how the times were measured.
"""

import csv
from dataclasses import dataclass
from html import escape
from pathlib import Path

HERE = Path(__file__).resolve().parent
CHART = HERE.parent.parent / "docs/images/loads.svg"

TITLE = "Time on Klamm as a share of Apache Kafka's (shorter is better)"
WIDTH = 820
TOP = 66
ROW_HEIGHT = 26
BARS_LEFT = 305
# The length of a bar that takes as long as Kafka.
KAFKA_LENGTH = 280
INK = "#1f2328"


@dataclass(frozen=True)
class Load:
    name: str
    unit: str
    klamm: float
    kafka: float

    @property
    def share(self) -> float:
        return self.klamm / self.kafka


def read_loads() -> list[Load]:
    with (HERE / "loads.tsv").open(newline="") as file:
        rows = csv.DictReader(file, delimiter="\t")
        loads = [Load(row["load"], row["unit"], float(row["klamm"]), float(row["kafka"])) for row in rows]
    return sorted(loads, key=lambda load: load.share)


def text(x: float, y: float, anchor: str, content: str) -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}">{escape(content, quote=False)}</text>'


def bar(load: Load, top: int) -> list[str]:
    length = KAFKA_LENGTH * load.share
    colour = "#0969da" if load.share <= 1 else "#bc4c00"
    baseline = top + 14
    return [
        text(BARS_LEFT - 10, baseline, "end", load.name),
        f'<rect x="{BARS_LEFT}" y="{top}" width="{length:.0f}" height="18" fill="{colour}"/>',
        text(WIDTH - 100, baseline, "end", f"{load.klamm:.2f} {load.unit}"),
        text(WIDTH - 16, baseline, "end", f"{load.kafka:.2f} {load.unit}"),
    ]


def chart(loads: list[Load]) -> str:
    bottom = TOP + ROW_HEIGHT * len(loads)
    height = bottom + 12
    kafka_x = BARS_LEFT + KAFKA_LENGTH
    size = f'width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}"'
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13" fill="{INK}">',
        f"<title>{TITLE}</title>",
        f'<rect width="{WIDTH}" height="{height}" fill="#ffffff"/>',
        f'<text x="16" y="26" font-size="15" font-weight="bold">{TITLE}</text>',
        text(kafka_x, TOP - 12, "middle", "as long as Kafka"),
        text(WIDTH - 100, TOP - 12, "end", "Klamm"),
        text(WIDTH - 16, TOP - 12, "end", "Kafka"),
    ]

    for number, load in enumerate(loads):
        lines += bar(load, TOP + ROW_HEIGHT * number)

    lines.append(f'<path d="M{kafka_x} {TOP - 6}V{bottom}" stroke="{INK}" stroke-dasharray="4 3"/>')
    return "\n".join([*lines, "</svg>\n"])


if __name__ == "__main__":
    CHART.write_text(chart(read_loads()))
