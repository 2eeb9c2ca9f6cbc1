"""A measured figure, and its output as a table or as JSON lines."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from rich.console import Console
from rich.table import Table


class Wrong(Exception):
    """A measurement saw what may never happen: a lost or doubled output, or one out of order."""


@dataclass(frozen=True, slots=True)
class Figure:
    """A measured value, beside a baseline that the same run has measured, or an aim."""

    name: str
    value: float
    unit: str
    baseline_name: str = ""
    baseline: float | None = None
    target: float | None = None
    """The least ratio of value to baseline that is aimed at; the greatest if `at_most`."""
    at_most: bool = False
    how: str = ""
    """What has to be known to read it: sizes, processes, what the clock includes."""
    bottleneck: str = ""
    """What bounds it, as the same run has seen; shown if the target is missed."""

    @property
    def ratio(self) -> float | None:
        """The value in units of its baseline."""
        if self.baseline:
            return self.value / self.baseline
        return None

    @property
    def met(self) -> bool | None:
        """Whether the target is met; None where there is none."""
        if self.ratio is None or self.target is None:
            return None
        if self.at_most:
            return self.ratio <= self.target
        return self.ratio >= self.target


@dataclass(frozen=True, slots=True)
class Setting:
    """What all figures of a run share."""

    cores: int
    commit: str
    scale: float
    load: float
    """The load average before the run: what others did on the machine."""


def json_line(figure: Figure, setting: Setting) -> str:
    """A figure as one line of JSON."""
    return json.dumps(
        {
            "name": figure.name,
            "value": round(figure.value, 4),
            "unit": figure.unit,
            "baseline_name": figure.baseline_name,
            "baseline": None if figure.baseline is None else round(figure.baseline, 4),
            "ratio": None if figure.ratio is None else round(figure.ratio, 4),
            "target": figure.target,
            "at_most": figure.at_most,
            "met": figure.met,
            "how": figure.how,
            "bottleneck": figure.bottleneck,
            "cores": setting.cores,
            "commit": setting.commit,
            "scale": setting.scale,
            "load": round(setting.load, 2),
        },
        ensure_ascii=False,
    )


def show(figures: Sequence[Figure], setting: Setting, console: Console) -> None:
    """Print the table."""
    title = f"{setting.cores} cores, load {setting.load:.1f} before the run, commit {setting.commit}"
    if setting.scale != 1:
        title += f", at {setting.scale:g} of the full size: no figure to quote"
    table = Table(title=title)
    for name in ("figure", "value", "baseline", "", "ratio", "target", "met"):
        table.add_column(name, justify="left" if name in ("figure", "") else "right")
    for figure in figures:
        table.add_row(*_cells(figure))
    console.print(table)
    for figure in figures:
        if figure.how:
            console.print(f"{figure.name}: {figure.how}", soft_wrap=True, markup=False, highlight=False)
    for figure in figures:
        if figure.met is False and figure.bottleneck:
            reason = f"{figure.name} misses its target: {figure.bottleneck}"
            console.print(reason, soft_wrap=True, markup=False, highlight=False)


def _cells(figure: Figure) -> Iterable[str]:
    yield figure.name
    yield f"{_number(figure.value)} {figure.unit}"
    yield "" if figure.baseline is None else _number(figure.baseline)
    yield figure.baseline_name
    yield "" if figure.ratio is None else f"{figure.ratio:.3f}"
    yield "" if figure.target is None else f"{'≤' if figure.at_most else '≥'} {figure.target:.3g}"
    yield "" if figure.met is None else "yes" if figure.met else "[bold]no[/bold]"


def _number(value: float) -> str:
    if abs(value) >= 100:
        return f"{value:,.0f}"
    return f"{value:,.2f}"
