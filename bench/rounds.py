"""Measure several systems in alternating rounds, so that a change in the machine's speed hits all alike."""

import argparse
import sys
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from statistics import median

type Figures = dict[str, dict[str, list[float]]]
"""By row and column, a value for each round."""

WARM_UP = 0.1
"""The size of the first round, which is not counted, as a share of the others."""


def parse(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """Add --rounds and --scale, the options of :func:`alternate`, to the parser, and parse the command line."""
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the work of a round")
    options = parser.parse_args()
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be positive")
    return options


def alternate(
    columns: Mapping[str, Callable[[int, float], dict[str, float]]], rounds: int, scale: float, warms_up: bool = True
) -> Figures:
    """Measure each column once in each round after a warm-up, in an order that is reversed every round.

    :param columns: each is called with the number and the scale of a round, and returns a value for each row.
    """
    figures: Figures = defaultdict(lambda: defaultdict(list))
    for measure in columns.values() if warms_up else ():
        measure(0, WARM_UP * scale)
    for turn in range(1, rounds + 1):
        for name in list(columns)[:: 1 if turn % 2 else -1]:
            for row, value in columns[name](turn, scale).items():
                figures[row][name].append(value)
        print(table(f"after round {turn} of {rounds}", figures), file=sys.stderr)
    return figures


def table(corner: str, figures: Figures, ratios: Sequence[tuple[str, str]] = ()) -> str:
    """Format the medians of the figures as a Markdown table.

    :param ratios: pairs of columns.  A pair that was measured gets a further column: the first divided by the second.
    """
    names = list(next(iter(figures.values()), ()))
    ratios = [pair for pair in ratios if set(pair) <= set(names)]
    heads = [*names, *map(" / ".join, ratios)]
    lines = [f"| {corner} | {' | '.join(heads)} |", "|---" + "|--:" * len(heads) + "|"]
    for row, columns in figures.items():
        values = {name: median(columns[name]) for name in names}
        cells = [f"{value:,.{(value < 20) + (value < 2) + (value < 0.2)}f}" for value in values.values()]
        cells += [f"{values[above] / values[below]:.2f}" if values[below] else "" for above, below in ratios]
        lines.append(f"| {row} | {' | '.join(cells)} |")
    return "\n".join(lines)


def take_rows(figures: Figures, prefix: str) -> Figures:
    """Remove the rows that begin with the prefix, and return them without it and without the unit of their rate."""
    rows = [row for row in figures if row.startswith(prefix)]
    return {row.removeprefix(prefix).removesuffix("/s"): figures.pop(row) for row in rows}


def warm(size: int) -> None:
    """Touch and free memory.  A virtual machine hands idle pages back to its host, and their first use is slow."""
    len(b"x" * size)
