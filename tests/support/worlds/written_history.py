"""A workspace on whose log agents have worked."""

from pathlib import Path
from typing import cast

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.orchestrator.views.history.history import Causes, causes_of
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, Pipeline
from tests.support.samples.git_repos import repository
from tests.support.worlds.memory_fleet import CODEC, MemoryFleet, approving, replacing

SPACE = "w"
FILE = "a.txt"
CONTENT = b"zero\none\n\n\n\ntwo\n"
USAGE = Usage(
    provider="openai",
    model="m",
    tokens_in=10,
    tokens_cached=3,
    tokens_out=5,
    cost_usd=0.25,
    prompt_sha256="a" * 64,
)


async def worked(tmp_path: Path) -> Fleet:
    """A fleet after two agents have changed the same file."""
    repo = repository(tmp_path / "repo", {FILE: CONTENT, "untouched.txt": b"\xff\n"})
    agents = {"ones": replacing(b"one", b"1"), "twos": replacing(b"two", b"2"), "reviewer": approving}
    spec = JobSpec(
        repository=str(repo),
        workspace=SPACE,
        goal="Write numbers",
        files=("*.txt",),
        pipeline=Pipeline(generate=("ones", "twos"), review=("reviewer",), test=()),
    )
    fleet = MemoryFleet(agents, tmp_path / "cache")
    async with fleet.running():
        assert (await fleet.do("j", spec)).status is JobStatus.SUCCEEDED
    return cast(Fleet, fleet)


def log_of(fleet: Fleet) -> LogReader:
    return LogReader(fleet.bus.reader(), CODEC, fleet.topics)


async def ask(fleet: Fleet, line: int, at: int | None = None) -> Causes:
    return await causes_of(fleet, log_of(fleet), SPACE, FILE, line, at)
