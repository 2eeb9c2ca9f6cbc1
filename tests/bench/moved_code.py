"""What it costs to follow moved code: out of one large module, and out of many files at once."""

import time
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path
from statistics import median

from codeconvoy.workers.merge.moved_code.trees import find_successors
from codeconvoy.workers.merge.object_store import file_entry
from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed
from tests.support.samples.moved_code import merge_projects, module

RUNS = 5
FUNCTIONS = 500
"""Of ten lines each, with the blank ones."""
PARTS = 4
FILES = 400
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
    yield _measure_split(testbed)
    yield _measure_package(testbed)


def _measure_split(testbed: BenchTestbed) -> Figure:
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
    return Figure(
        "following a split of 5,000 lines", median(seconds), "s", "the aim", 1, 1, at_most=True, how=how
    )


def _measure_package(testbed: BenchTestbed) -> Figure:
    """Rename a generated package. Its files share many lines, which is the costly case."""
    root = Path(find_spec("anthropic").origin).parent
    paths = [path for path in sorted(root.rglob("*.py")) if path.stat().st_size > 600][: testbed.count(FILES)]
    texts = {path.relative_to(root): path.read_bytes() for path in paths}
    contents = {file_entry(text).blob: text for text in texts.values()}
    before, after = (
        {f"{top}/{path}": file_entry(text) for path, text in texts.items()} for top in ("a", "b")
    )
    began = time.process_time()
    successors = find_successors(before, after, contents.__getitem__)
    seconds = time.process_time() - began
    if successors.keys() != before.keys():
        raise Wrong("a renamed file has no successor")
    how = f"CPU time; {len(paths)} files of the package anthropic"
    return Figure("following a renamed package", seconds, "s", "the aim", 3, 1, at_most=True, how=how)


def _rename(files: dict[str, str]) -> dict[str, str]:
    return {path: text.replace(".amount", ".price") for path, text in files.items()}
