"""Replays the merge commits of local repositories, and counts the conflicts of git that each merger resolves.

    python -m tests.bench.merge_history REPOSITORY... [--merges N]

mergiraf runs on the same files if it is on the PATH.
"""

import re
import resource
import shutil
import subprocess
from argparse import ArgumentParser
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import pygit2

from codeconvoy.workers.merge.lines.text_merge import merge_text
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.standalone import merge_files
from codeconvoy.workers.merge.structural.files import is_supported

PEER_SECONDS = 600


class Case(NamedTuple):
    """A file that git could not merge, and what the merge commit holds."""

    path: str
    sides: Sides
    committed: bytes


def conflicts(repository: pygit2.Repository, merges: int) -> Iterator[Case]:
    """Yield the conflicting files of the newest merge commits. Renames are not followed."""
    commits = [one for one in repository.walk(repository.head.target) if len(one.parents) == 2]
    for commit in commits[:merges]:
        base = repository.merge_base(*commit.parent_ids)
        if base is None or base in commit.parent_ids:
            continue
        trees = [one.tree for one in (repository[base], *commit.parents, commit)]
        for delta in trees[0].diff_to_tree(trees[2]).deltas:
            path = delta.new_file.path
            blobs = [tree[path] for tree in trees if path in tree and tree[path].type_str == "blob"]
            if is_supported(path) and len(blobs) == 4 and len({blob.id for blob in blobs[:3]}) == 3:
                sides = Sides(*(blob.data for blob in blobs[:3]))
                if merge_text(sides) is None:
                    yield Case(path, sides, blobs[3].data)


def convoy(case: Case, *, is_checked_later: bool = False) -> bytes | None:
    result = merge_files(*case.sides, case.path, is_checked_later=is_checked_later)
    if result.refusal:
        return None
    return result.content


def mergiraf(case: Case) -> bytes | None:
    with TemporaryDirectory(prefix="convoy-bench-") as directory:
        for name, content in case.sides._asdict().items():
            Path(directory, name).write_bytes(content)
        # Its own time limit is off, so that a slow machine does not lower its score.
        command = ["mergiraf", "merge", *Sides._fields, f"--path-name={case.path}", "--timeout=0"]
        done = subprocess.run(command, cwd=directory, capture_output=True, timeout=PEER_SECONDS)
    if done.returncode:
        return None
    return done.stdout


def score(cases: list[Case], merge: Callable[[Case], bytes | None]) -> str:
    resolved = 0
    equal = 0
    reordered = 0
    seconds = []
    for case in cases:
        began = _cpu_seconds()
        merged = merge(case)
        seconds.append(_cpu_seconds() - began)
        if merged is not None:
            resolved += 1
            equal += merged == case.committed
            reordered += _tokens(merged) == _tokens(case.committed)
    p95 = sorted(seconds)[len(seconds) * 95 // 100]
    return f"{resolved} resolved, {equal} as committed, {reordered} with its tokens, p95 {p95:.2f} s of CPU"


def _tokens(content: bytes) -> list[bytes]:
    return sorted(re.findall(rb"\w+|[^\s,]", content))


def _cpu_seconds() -> float:
    return sum(sum(resource.getrusage(who)[:2]) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))


def main() -> None:
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("repositories", nargs="+")
    parser.add_argument("--merges", type=int, default=2000, help="how many of the newest merge commits")
    given = parser.parse_args()
    mergers = {"safe rules": convoy, "all rules": partial(convoy, is_checked_later=True)}
    if shutil.which("mergiraf"):
        mergers["mergiraf"] = mergiraf
    else:
        print("mergiraf is not on the PATH, so it is left out.")
    for path in given.repositories:
        if not pygit2.discover_repository(path):
            parser.error(f"{path} is not a git repository")
        repository = pygit2.Repository(path)
        cases = list(dict.fromkeys(conflicts(repository, given.merges)))
        print(f"{path} at {str(repository.head.target)[:8]}: git leaves conflicts in {len(cases)} files")
        for name, merge in mergers.items() if cases else ():
            print(f"  {name}: {score(cases, merge)}", flush=True)


if __name__ == "__main__":
    main()
