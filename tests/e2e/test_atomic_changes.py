"""Proposals of one, three and three hundred files by several agents at once: each of them lands whole, and
nobody ever sees half of one.
"""

import asyncio
import json
import sys
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

from codeconvoy.orchestrator.fleet import fleet as parts
from codeconvoy.workers.runtime.projection.protocol import Snapshot, Workspaces
from tests.support.processes.fleets import CORE, JOB_SECONDS, ProcessFleet
from tests.support.samples.git_repos import repository, tree_of

PATHS = tuple(f"file{number:03}.txt" for number in range(300))
SIZES = {"wide": 300, "broad": 300, "some": 3, "few": 3, "one": 1, "single": 1}
"""How many files each agent edits, from the first one on."""
ORDER = tuple(SIZES)
PROGRAM = """
import json, sys
task = json.load(sys.stdin)
role = task["task"]["role"]
files = [task["file"], *task["others"]]
edits = [
    {"path": file["path"], "content": file["content"].replace(role + " was not here", role + " was here")}
    for file in files
]
print(json.dumps({"edits": edits, "summary": role}))
"""


def line_of(role: str, *, was_here: bool) -> str:
    return f"{role} was {'' if was_here else 'not '}here\n"


def content(*present: str) -> bytes:
    """A line for each agent, with room between them: git can merge what they do."""
    return "\n...\n...\n\n".join(line_of(role, was_here=role in present) for role in ORDER).encode()


def roles_file(program: Path) -> str:
    argv = json.dumps([sys.executable, "-I", "-S", str(program)])
    return "\n".join(
        f'[roles.{role}]\nkind = "edit"\nprovider = "command"\noptions = {{argv = {argv}}}' for role in ORDER
    )


def seen_in(snapshot: Snapshot) -> frozenset[str]:
    """The agents whose edits are in a snapshot; each of them is in all of its files, or in none."""
    present = set()
    for role, size in SIZES.items():
        line = line_of(role, was_here=True).encode()
        files = [snapshot.files[path].content or b"" for path in PATHS[:size]]
        count = sum(line in file for file in files)
        assert count in (0, size), f"snapshot {snapshot.number} has {count} of {size} files of {role}"
        present |= {role} if count else set()
    return frozenset(present)


async def watch(workspaces: Workspaces, workspace: str, last: int) -> Sequence[tuple[int, frozenset[str]]]:
    """Take snapshots of everything, one after the other, until change `last` is in one."""
    seen: list[tuple[int, frozenset[str]]] = []
    async with asyncio.timeout(JOB_SECONDS):
        while not seen or seen[-1][0] < last:
            snapshot = await workspaces.snapshot(workspace, PATHS)
            if any(file.content is not None for file in snapshot.files.values()):
                seen.append((snapshot.number, seen_in(snapshot)))
    return seen


def test_changes_of_any_size_land_whole(kafka: str, redis_url: str, prefix: str, tmp_path: Path) -> None:
    repo = repository(tmp_path / "repo", dict.fromkeys(PATHS, content()))
    (program := tmp_path / "program.py").write_text(PROGRAM)
    job = {
        "repository": str(repo),
        "workspace": "w",
        "goal": "leave a word",
        "tasks": [
            {"role": role, "path": PATHS[0], "also": list(PATHS[1:size])} for role, size in SIZES.items()
        ],
        "pipeline": {"generate": [], "review": [], "test": []},
        "strategies": ["three_way", "rework"],
        "max_rounds": 10,
    }
    with ProcessFleet(kafka, redis_url, prefix, tmp_path / "fleet", roles=roles_file(program)) as fleet:
        fleet.share(*CORE, *ORDER)
        job_id = fleet.submit(job)

        async def look(own: parts.Fleet) -> Sequence[tuple[int, frozenset[str]]]:
            return await watch(own.workspaces(), "w", len(SIZES))

        seen = fleet.ask(look)
        ended = fleet.ended(job_id)
        report = fleet.audit()
    assert ended.status == "succeeded", ended.reason
    assert ended.tally.changes == len(SIZES)
    for (number, before), (later, after) in pairwise(seen):
        assert number <= later, "nothing that was seen goes away"
        assert before <= after, "nothing that was seen goes away"
        assert len(after) == later, "each change is one agent's"
    assert ended.published is not None
    tree = tree_of(repo, ended.published.branch)
    for index, path in enumerate(PATHS):
        assert tree[path][1] == content(*(role for role, size in SIZES.items() if index < size)), path
    assert report.clean, report.as_json()
