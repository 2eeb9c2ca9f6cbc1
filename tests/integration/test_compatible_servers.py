"""Jobs whose models stand behind servers that know less than the API, or answer one request at a time."""

import threading
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.support.models.llm_server import CUT, Asked, ModelServer, Step, chunks, document, helpful
from tests.support.processes.fleets import CORE, ProcessFleet, unique_prefix
from tests.support.samples.git_repos import repository, tree_of
from tests.support.servers.services import erase_prefix
from tests.support.waits import WAIT_SECONDS

CONTENT = "one = 1\n"
LINE = "# improved"
FILES = 4
"""That a worker does at once."""
THINKING_SECONDS = 0.3
"""Of a model, in which another request may come."""


class OneAtATime:
    """A server that refuses the next request, or drops the one that it is answering."""

    def __init__(self, *, drops: bool) -> None:
        self._drops = drops
        self._latest = 0
        self._changed = threading.Condition()
        self._busy = threading.Lock()

    def __call__(self, asked: Asked) -> Step:
        if self._drops:
            return self._dropping(asked)
        return self._refusing(asked)

    def _dropping(self, asked: Asked) -> Step:
        with self._changed:
            self._latest += 1
            mine = self._latest
            self._changed.notify_all()
            is_dropped = self._changed.wait_for(lambda: self._latest != mine, THINKING_SECONDS)
        if is_dropped:
            return CUT
        return helpful(LINE)(asked)

    def _refusing(self, asked: Asked) -> Step:
        if not self._busy.acquire(blocking=False):
            return document({"error": "The server is busy: another request is being processed"}, 503)
        try:
            with self._changed:
                self._changed.wait(THINKING_SECONDS)
            return helpful(LINE)(asked)
        finally:
            self._busy.release()


def strict(asked: Asked) -> Step:
    """A server that knows a model, messages of users and of itself, and a limit."""
    if unknown := [field for field in asked.body if field not in ("model", "messages", "max_tokens")]:
        problems = [{"loc": ["body", field], "msg": "Extra inputs are not permitted"} for field in unknown]
        return document({"detail": problems}, 422)
    if asked.system:
        return document({"message": "System role not supported"}, 400)
    text = helpful(LINE)(asked)
    return document({"choices": [{"index": 0, "message": {"role": "assistant", "content": text}}]})


def half(asked: Asked) -> Step:
    """A server that never finishes."""
    delta = {"content": helpful(LINE)(asked)}
    return chunks({"choices": [{"delta": delta}]}, {"choices": [{"delta": {}, "finish_reason": "half_time"}]})


SERVERS: Mapping[str, Any] = {
    "strict": strict,
    "refusing": OneAtATime(drops=False),
    "dropping": OneAtATime(drops=True),
    "half": half,
    "dear": half,
}


def roles_at(url: str) -> str:
    return "".join(
        f"""
        [roles.{name}]
        kind = "edit"
        provider = "openai"
        model = "{name}"
        concurrency = {FILES}
        options = {{ base_url = "{url}/v1", price_in = 0, price_out = {1_000 if name == "dear" else 0} }}
        """
        for name in SERVERS
    )


@pytest.fixture(scope="module")
def fleet(kafka: str, redis_server: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ProcessFleet]:
    directory = tmp_path_factory.mktemp("compatible")
    prefix = unique_prefix()

    def model(asked: Asked) -> Step:
        answer: Step = SERVERS[asked.body["model"]](asked)
        return answer

    with (
        ModelServer(model=model, key="none") as server,
        ProcessFleet(kafka, redis_server, prefix, directory, roles=roles_at(server.url)) as fleet,
    ):
        fleet.share(*CORE, *SERVERS)
        yield fleet
    erase_prefix(redis_server, prefix)


def run(fleet: ProcessFleet, directory: Path, role: str) -> tuple[Mapping[str, Any], list[str]]:
    """Improve some files at once; the job as JSON, and the files."""
    paths = [f"{role}{number}.py" for number in range(FILES)]
    repo = repository(directory / "repo", dict.fromkeys(paths, CONTENT.encode()))
    job = {
        "repository": str(repo),
        "workspace": directory.name,
        "goal": f"improve it ({directory.name})",
        "tasks": [{"role": role, "path": path} for path in paths],
        "pipeline": {"generate": [], "review": [], "test": []},
        "deadline_seconds": int(WAIT_SECONDS),  # by default it would have hours
    }
    ended = fleet.run_job(job)
    tree = tree_of(repo, ended["branch"] or "HEAD")
    return ended, [tree[path][1].decode() for path in paths]


@pytest.mark.parametrize("role", ["strict", "refusing", "dropping"])
def test_the_fleet_works_with_what_a_server_can(fleet: ProcessFleet, tmp_path: Path, role: str) -> None:
    job, files = run(fleet, tmp_path, role)
    assert job["status"] == "succeeded", job
    assert files == [f"{CONTENT}{LINE}\n"] * FILES


def test_a_server_that_never_finishes_ends_the_job_with_its_cause(
    fleet: ProcessFleet, tmp_path: Path
) -> None:
    job, files = run(fleet, tmp_path, "half")
    assert job["status"] == "failed", job["reason"]
    assert "unknown finish reason 'half_time'" in job["reason"]
    assert files == [CONTENT] * FILES


def test_unfinished_replies_that_use_up_the_default_budget_are_named(
    fleet: ProcessFleet, tmp_path: Path
) -> None:
    job, _ = run(fleet, tmp_path, "dear")
    assert job["status"] == "budget_exhausted", job["reason"]
    assert "unknown finish reason 'half_time'" in job["reason"]
