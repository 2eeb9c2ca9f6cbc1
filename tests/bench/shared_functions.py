"""What it costs to find the functions that two goals have changed, if those have no names."""

import time
from collections.abc import Iterator

from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed
from tests.support.samples.handlers import find_shared_handlers


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    for size in (30, 300):
        handlers = testbed.count(size)
        began = time.process_time()
        if len(find_shared_handlers(handlers)) != handlers:
            raise Wrong("a shared function was missed")
        seconds = time.process_time() - began
        how = f"CPU time; two goals have each added a line to all {handlers} handlers of a router"
        name = f"comparing {size} anonymous functions"
        yield Figure(name, seconds, "s", "the aim", size / 100, 1, at_most=True, how=how)
