"""The time axis of the timeline, and of a campaign's chart."""

from dataclasses import dataclass

_TICK_SECONDS = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1_800, 3_600, 7_200, 21_600, 43_200, 86_400)
_MAX_TICKS = 5


@dataclass(frozen=True, slots=True)
class TimeAxis:
    """Maps times, in milliseconds since the epoch, to percent of the timeline's width."""

    start: int
    end: int

    def x(self, at: int | None) -> float:
        """Return the position of the time `at`, from 0 to 100. None gives 100, the axis's end."""
        share = 1 if at is None else (at - self.start) / max(1, self.end - self.start)
        return round(100 * min(1, max(0, share)), 2)

    def ticks(self) -> list[tuple[float, str]]:
        seconds = (self.end - self.start) / 1000
        step = next(
            (candidate for candidate in _TICK_SECONDS if seconds <= candidate * _MAX_TICKS),
            int(seconds / _MAX_TICKS),
        )
        if step < 60:
            size = 1
            unit = "s"
        elif step < 3_600:
            size = 60
            unit = "min"
        else:
            size = 3_600
            unit = "h"
        times = range(0, int(0.93 * seconds) + 1, step)  # the last label needs room
        return [(self.x(self.start + 1000 * at), f"{at // size} {unit}") for at in times]
