# SPDX-License-Identifier: Apache-2.0
"""Draws the chart at the top of docs/benchmarks.md: Lethe's rate and CPU time, relative to other systems."""
import math
from html import escape

TITLE = "Lethe relative to other systems"
WIDE, ROW, BARS_LEFT, BARS_RIGHT = 800, 22, 320, 650
BETTER, WORSE, INK, FAINT = "#1f77b4", "#d95f02", "#222", "#666"
TICKS = (0.01, 0.03, 0.1, 0.3, 1, 3, 10, 30, 100, 300, 1000)


def times(ratio):
    """Formats a ratio with at least two significant digits."""
    return f"{ratio:.{sum(ratio < limit for limit in (0.1, 2, 10))}f} x"


def text(x, y, words, anchor="start", color=INK, weight="normal"):
    return (
        f'<text x="{x:.0f}" y="{y}" text-anchor="{anchor}" fill="{color}" font-weight="{weight}">{escape(words)}</text>'
    )


def row_shapes(y, x_of, title, rate, cpu):
    start, end = sorted((x_of(1), x_of(rate)))
    color = BETTER if rate >= 1 else WORSE
    shapes = [
        text(28, y, title),
        f'<rect x="{start:.1f}" y="{y - 12}" width="{max(end - start, 1):.1f}" height="15" fill="{color}"/>',
        text(end + 6, y, times(rate) + (", slower" if rate < 1 else ""), color=INK if rate >= 1 else WORSE),
    ]
    if cpu is not None:
        words = times(cpu) + (", more" if cpu > 1 else "")
        shapes.append(text(WIDE - 16, y, words, "end", WORSE if cpu > 1 else INK))
    return shapes


def draw(path, groups):
    """groups: (heading, rows), and each row is (title, ratio of the rates, ratio of the CPU times or None)."""
    rates = [1, *(rate for _, rows in groups for _, rate, _ in rows)]
    lowest, highest = min(rates) / 1.2, max(*rates, 3) * 1.2

    def x_of(ratio):
        return BARS_LEFT + (BARS_RIGHT - BARS_LEFT) * math.log(ratio / lowest) / math.log(highest / lowest)

    shapes, y = [], 40
    for heading, rows in groups:
        y += ROW + 8
        shapes.append(text(16, y, heading, weight="bold"))
        for tick in (tick for tick in TICKS if lowest <= tick <= highest):
            stroke = INK if tick == 1 else "#e4e4e4"
            shapes.append(f'<path d="M{x_of(tick):.1f} {y + 6}v{len(rows) * ROW + 2}" stroke="{stroke}"/>')
        for row in rows:
            y += ROW
            shapes += row_shapes(y, x_of, *row)
    shapes += [text(x_of(tick), y + 24, f"{tick:g} x", "middle", FAINT) for tick in TICKS if lowest <= tick <= highest]

    high = y + 36
    head = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDE} {high}" font-family="sans-serif" font-size="13"'
        f' role="img"><title>{TITLE}</title>',
        f'<rect width="{WIDE}" height="{high}" fill="#fff"/>',
        text(16, 24, TITLE, weight="bold"),
        text(BARS_LEFT + 40, 24, "Rate", weight="bold"),
        text(BARS_LEFT + 40, 41, "more is better; logarithmic scale", color=FAINT),
        text(WIDE - 16, 24, "CPU time", "end", weight="bold"),
        text(WIDE - 16, 41, "less is better", "end", FAINT),
    ]
    with open(path, "w", encoding="utf8") as file:
        file.write("\n".join([*head, *shapes, "</svg>", ""]))
