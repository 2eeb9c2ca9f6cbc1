"""What it costs to merge the split of a large module with a rename in all of its functions."""

import time
from collections.abc import Iterator
from statistics import median

from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed
from tests.support.samples.moved_code import merge_projects, module

RUNS = 5
FUNCTIONS = 500
"""Of ten lines each, with the blank ones."""
PARTS = 4
FUNCTION = '''def fee_{0}(order):
    """Return the fee of kind {0}."""
    if not order.items:
        return None
    rate = order.rates[{0}]
    total = rate * order.amount
    order.record("fee {0}", total)
    return total
'''


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    functions = [FUNCTION.format(number) for number in range(FUNCTIONS)]
    base = {"fees0.py": module(*functions)}
    split = {f"fees{part}.py": module(*functions[part::PARTS]) for part in range(PARTS)}
    seconds = []
    for _ in range(testbed.count(RUNS)):
        began = time.process_time()
        merged, _ = merge_projects(base, split, _rename(base))
        seconds.append(time.process_time() - began)
        if merged != _rename(split):
            raise Wrong("the rename has not followed the split")
    how = f"CPU time without ruff; {FUNCTIONS} functions dealt to {PARTS} files; median of {len(seconds)}"
    yield Figure(
        "following a split of 5,000 lines", median(seconds), "s", "the aim", 1, 1, at_most=True, how=how
    )


def _rename(files: dict[str, str]) -> dict[str, str]:
    return {path: text.replace(".amount", ".price") for path, text in files.items()}
