"""What `convoy merge` costs for a file, as git's merge driver, beside the merge driver that git has."""

import resource
import sys
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed
from tests.support.samples.git_repos import commit, git, repository

RUNS = 15
FUNCTIONS = 75
"""Of four lines each."""
MERGED = "a.py"
OURS = "return 10"
THEIRS = "return 740"


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """CPU time and not elapsed time: it is the same on a busy machine."""
    runs = testbed.count(RUNS)
    text = "".join(f"def f{number}():\n    return {number}0\n\n\n" for number in range(FUNCTIONS))
    with TemporaryDirectory(prefix="convoy-bench-") as name:
        repo = repository(Path(name) / "repo", {MERGED: text.encode()})
        for branch, before in (("theirs", THEIRS), ("ours", OURS)):
            git(repo, "checkout", "--quiet", "-b", branch, "main")
            commit(repo, {MERGED: text.replace(f"{before}\n", "return None\n").encode()})
        program = Path(sys.executable).with_name("convoy")
        git(repo, "config", "merge.convoy.driver", f"{program} merge %O %A %B --path=%P --output %A")
        (repo / ".git" / "info").mkdir()
        taken: dict[str, list[float]] = {"merge=convoy": [], "merge": []}
        for _ in range(runs):  # alternately: both see the same load
            for driver, seconds in taken.items():
                (repo / ".git" / "info" / "attributes").write_text(f"*.py {driver}\n")
                seconds.append(_merge(repo))
    convoy, own = (median(seconds) for seconds in taken.values())
    lines = text.count("\n")
    how = f"CPU time of `git merge`, a Python file of {lines} lines that both sides changed; median of {runs}"
    yield Figure("convoy merge", 1_000 * convoy, "ms", "git's own driver", 1_000 * own, how=how)


def _merge(repo: Path) -> float:
    """Seconds of CPU time for one merge, which is taken back."""
    began = _used()
    git(repo, "merge", "--quiet", "--no-edit", "theirs")
    taken = _used() - began
    if (repo / MERGED).read_text().count("return None") != 2:
        raise Wrong("the merge lost a change")
    git(repo, "reset", "--quiet", "--hard", "HEAD^")
    return taken


def _used() -> float:
    """CPU seconds of all processes that were started from here and have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
