#!/usr/bin/env python3
"""Draws the manual's table of whole workloads as a chart: bench/chart.py

The table is the source of its figures. Run this after you change it.
"""

import math
import pathlib
import re
from xml.sax.saxutils import escape

PAGE = pathlib.Path(__file__).resolve().parents[1] / "docs/reference/performance.md"
CHART = PAGE.with_name("workloads.svg")
WIDTH, LEFT, RIGHT, TOP, ROW = 720, 160, 690, 56, 26
FASTER, SLOWER, INK, GRID = "#2b7a78", "#c8553d", "#222", "#ddd"


def ratios(page: str) -> list[tuple[str, float]]:
    """Returns the name of each workload with its ratio, the best first."""
    section = page.split("\n## Whole workloads\n")[1].split("\n## ")[0]
    rows = re.findall(r"^\| (?:a )?([^|:]+):[^|]+ \| (\d+(?:\.\d+)?) ", section, re.MULTILINE)
    return sorted(((name, float(ratio)) for name, ratio in rows), key=lambda row: row[1])


def text(x: float, y: float, anchor: str, content: str) -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" fill="{INK}">{escape(content)}</text>'


def drawn(rows: list[tuple[str, float]]) -> str:
    """Returns bars that begin at 1, on a scale on which half and double are equally far from it."""
    reach = math.ceil(max(abs(math.log2(ratio)) for _, ratio in rows) + 0.5)
    bottom = TOP + ROW * len(rows)

    def x(ratio: float) -> float:
        return (LEFT + RIGHT) / 2 + math.log2(ratio) / reach * (RIGHT - LEFT) / 2

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {bottom + 30}" font-family="sans-serif" font-size="13">',
        '<rect width="100%" height="100%" fill="white"/>',
        text(x(1), 20, "middle", "CnosDB's time over that of the fastest peer (geometric mean)"),
        text(x(1) - 12, TOP - 10, "end", "← faster"),
        text(x(1) + 12, TOP - 10, "start", "slower →"),
    ]
    for power in range(-reach, reach + 1):
        at, label = x(2.0**power), str(2**power) if power >= 0 else f"1/{2**-power}"
        parts.append(f'<path d="M{at:.0f} {TOP}V{bottom}" stroke="{GRID if power else INK}"/>')
        parts.append(text(at, bottom + 18, "middle", label))
    for number, (name, ratio) in enumerate(rows):
        y, is_faster = TOP + ROW * number + ROW // 2, ratio < 1
        parts.append(text(LEFT - 14, y + 4, "end", name))
        parts.append(f'<path d="M{x(1):.0f} {y}H{x(ratio):.0f}" stroke="{FASTER if is_faster else SLOWER}" stroke-width="16"/>')
        parts.append(text(x(ratio) + (-6 if is_faster else 6), y + 4, "end" if is_faster else "start", f"{ratio:g}"))
    return "\n".join([*parts, "</svg>\n"])


if __name__ == "__main__":
    CHART.write_text(drawn(ratios(PAGE.read_text())))
