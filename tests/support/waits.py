"""The one limit for a test's waits, their pauses, and the wait for a day with enough time left."""

import time

DAY_SECONDS = 86_400
WAIT_SECONDS = 240.0
"""How long a test waits for something that must happen, and holds back something that it will release.

It only ends a hang, and measures nothing: a busy machine is ten times slower than an idle one.
"""


def pause_after_waiting(waited, shortest):
    """Return the seconds until a wait's next look. Each look takes CPU time from what is waited for."""
    return min(max(shortest, waited / 10), 10 * shortest)


def wait_for_one_day(seconds, say=print):
    """Return once the next `seconds` lie within one day of UTC. Daily ceilings start again at midnight."""
    if (rest_of_day := -time.time() % DAY_SECONDS) < seconds:
        say(f"waiting {rest_of_day:.0f} s for midnight UTC, since the bill must be that of one day")
        time.sleep(rest_of_day)
