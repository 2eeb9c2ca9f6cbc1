"""Claude Code and Codex, the real programs, with their model behind the proxy of a worker."""

import asyncio
import stat
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.schemas.errors import OverBudget
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.credentials.redact import Redactor
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.prompt_retention import KEEP
from codeconvoy.workers.llm.prompt_store import RedisPrompts
from codeconvoy.workers.llm.provider import Origin
from codeconvoy.workers.llm.providers.servers import access_of
from codeconvoy.workers.llm.proxy.agent_calls import AgentCalls
from codeconvoy.workers.llm.proxy.model_proxy import ModelProxy
from codeconvoy.workers.llm.safeguards.chain import Chain
from tests.support.agents.coding_agents import (
    Ended,
    bridge,
    claude_argv,
    codex_argv,
    installed_agents,
    run_agent,
)
from tests.support.fakes.budget_log import Log
from tests.support.models.agent_model import DONE, editor
from tests.support.models.llm_server import ModelServer, status

pytestmark = pytest.mark.agents

KEY = "sk-the-real-key-0123456789abcdef"
OLD = "return a - b"
NEW = "return a + b"
MODELS = {"anthropic": "claude-sonnet-4-5", "openai": "gpt-5.4"}


@pytest.fixture(scope="module")
def agents() -> Path:
    return installed_agents()


@dataclass
class Place:
    """An agent's files, the model's server, and a worker's connections."""

    agents: Path
    api: str
    server: ModelServer
    redis_url: str
    prefix: str
    directory: Path

    @asynccontextmanager
    async def worker(self, budget: Budget | None = None, log: Log | None = None) -> AsyncIterator[Worker]:
        """A worker that has just started."""
        redis = open_redis(self.redis_url)
        chain = Chain(
            redis,
            self.prefix,
            ModelMetrics(CollectorRegistry()),
            time.monotonic,
            budget_log=log or Log(),
            redact=Redactor(frozenset({KEY})),
            prompts=RedisPrompts(redis, self.prefix, KEEP),
        )
        url = self.server.url + ("/v1" if self.api == "openai" else "")
        options = {"base_url": url, "price_in": "3", "price_out": "15", "breaker_seconds": "0.5"}
        role = Role("r", RoleKind.EDIT, "edits", self.api, model=MODELS[self.api], options=options)
        proxy = ModelProxy(role, access_of(role, {role.provider: KEY}), chain)
        path = self.directory / "model.sock"
        origin = Origin("w", "j", "t", 1, budget or Budget())
        try:
            async with proxy.open(origin, path) as calls, bridge(path) as port:
                yield Worker(self, calls, port, path, chain)
        finally:
            await proxy.close()
            await redis.aclose()


@dataclass
class Worker:
    place: Place
    calls: AgentCalls
    port: int
    path: Path
    chain: Chain

    @property
    def file(self) -> Path:
        return self.place.directory / "repo" / "calc.py"

    async def run(self) -> Ended:
        """Have the agent do its task in a new directory."""
        for directory in (self.file.parent, self.place.directory / "home"):
            directory.mkdir(exist_ok=True)
        self.file.write_text(f"def add(a, b):\n    {OLD}\n")
        prompt = f'In {self.file} replace "{OLD}" with "{NEW}".'
        agents = self.place.agents
        if self.place.api == "anthropic":
            argv = claude_argv(agents, prompt)
        else:
            argv = codex_argv(agents, prompt, self.port)
        return await run_agent(argv, self.file.parent, self.place.directory / "home", self.port)


Test = Callable[[Place], Awaitable[None]]


@pytest.fixture(params=["anthropic", "openai"])
def place(request: pytest.FixtureRequest, agents: Path, redis_url: str, prefix: str, tmp_path: Path) -> Place:
    return Place(agents, request.param, ModelServer(model=editor, key=KEY), redis_url, prefix, tmp_path)


def test_a_session_that_begins_again_after_a_crash_asks_the_server_nothing(place: Place) -> None:
    async def test() -> None:
        async with place.worker() as worker:
            assert stat.S_IMODE(worker.path.stat().st_mode) == 0o600
            first = await worker.run()
            spent = worker.calls.spent
        asked = len(place.server.asked)
        async with place.worker() as worker:
            second = await worker.run()
            again = worker.calls.spent
            kept = await worker.chain.prompts.calls("w", "t") if worker.chain.prompts else ()
        assert NEW in worker.file.read_text(), second
        assert DONE in second.out, second
        assert first.status == second.status == 0
        assert asked == len(place.server.asked) == 3
        assert spent is not None
        assert spent.cost_usd > 0
        assert again is not None
        assert again.cost_usd == 0
        assert [call.recorded for call in kept] == [False] * 3 + [True] * 3
        assert KEY not in first.out + first.err

    with place.server:
        asyncio.run(test())


def test_a_budget_ends_the_agent_at_once(place: Place) -> None:
    async def test() -> None:
        log = Log()
        budget = Budget(usd=0.9)
        async with place.worker(budget, log) as worker:
            ended = await worker.run()
        assert isinstance(worker.calls.failure, OverBudget)
        assert worker.calls.failed.is_set()
        assert ended.status == 1
        assert "the budget is used up" in ended.out
        assert 0 < len(place.server.asked) < 3
        assert 0 < log.ledgers["j"].total.usd < budget.usd

    place.server.model = lambda asked: replace(editor(asked), usage=(130_000, 0, 4_000))
    with place.server:
        asyncio.run(test())


def test_an_agent_outlives_what_passes(place: Place) -> None:
    """An outage that opens the breaker, a rate limit, and a cut stream."""

    async def test() -> None:
        async with place.worker() as worker:
            ended = await worker.run()
        assert ended.status == 0, ended
        assert NEW in worker.file.read_text(), ended

    limited = status(429, {"retry-after": "1"}, type="rate_limit_error")
    place.server.script.extend([*[status(503)] * 4, limited])
    with place.server:
        asyncio.run(test())
    assert len(place.server.asked) == 8
