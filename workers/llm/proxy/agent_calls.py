"""Makes the model calls of one agent, and adds up what they cost.

If no call can be made now, or one fails before the agent has got a byte, the request waits and is tried
again.

Suppose that a request sets no limit on output tokens. It is sent as it is if the budget can spare the cost of
the model's longest reply. Otherwise the proxy adds a limit. If that cuts the reply off, the request is
repeated with a higher limit, and both calls are charged. Always reserving the longest reply's cost instead
would let only three agents work on $20.
"""

import asyncio
import json
import re
import time
from collections import Counter, deque
from collections.abc import Sequence
from contextlib import suppress

lazy from aiohttp import web

from codeconvoy.schemas.budget import Amounts
from codeconvoy.schemas.errors import (
    AgentError,
    BadInput,
    BusError,
    CeilingReached,
    OverBudget,
    Paused,
    Unavailable,
)
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.job.scheduling.parallel import PAUSED
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS
from codeconvoy.workers.llm.clouds.cloud import Platform
from codeconvoy.workers.llm.clouds.routes import from_cloud
from codeconvoy.workers.llm.provider import Call, CallFailed, Forwarded, Origin, Reply, server_of
from codeconvoy.workers.llm.providers.context_window import context_window
from codeconvoy.workers.llm.providers.dialect import exceeds_whole_rate, is_limit_too_high
from codeconvoy.workers.llm.providers.usage_limits import reported_limit_seconds
from codeconvoy.workers.llm.proxy.cache_lifetime import CACHED_FOR_12_HOURS, CACHED_FOR_AN_HOUR, cache_seconds
from codeconvoy.workers.llm.proxy.call_retries import WAIT_SECONDS, Report, Waits
from codeconvoy.workers.llm.proxy.conversation import (
    Conversation,
    CountedRequest,
    RequestPart,
    messages_of,
    name_of,
    parts_of,
    system_of,
)
from codeconvoy.workers.llm.proxy.endpoints import ProxyRequest, read_request
from codeconvoy.workers.llm.proxy.expired_caches import ExpiredCaches
from codeconvoy.workers.llm.proxy.first_request import FirstRequest
from codeconvoy.workers.llm.proxy.longest_reply import MAX_OUTPUT_TOKENS, longest_reply
from codeconvoy.workers.llm.proxy.models import Models
from codeconvoy.workers.llm.proxy.pause import Pause
from codeconvoy.workers.llm.proxy.receiver import HttpReceiver
from codeconvoy.workers.llm.proxy.refusals import invalid, is_final, not_found, refusal_of
from codeconvoy.workers.llm.proxy.request_body import thinking_budget
from codeconvoy.workers.llm.proxy.request_identity import Identities
from codeconvoy.workers.llm.proxy.server_tools import may_grow, web_tools, without_search
from codeconvoy.workers.llm.proxy.shared_prefix import prefix_of
from codeconvoy.workers.llm.safeguards.worst_case import LEAST_OUTPUT_TOKENS
from codeconvoy.workers.llm.usage import Surcharges, percent_of, total
from codeconvoy.workers.runtime.store.scripts import PATIENCE_SECONDS

FIRST_OUTPUT_TOKENS = 32_000
"""The initial output limit for a request without one.

OpenAI advises at least 25,000 for a model that reasons, but counts all of it against the rate limit.
"""
UNKNOWN_WINDOW = 1_000_000
"""The context window, in tokens, that is assumed for an unknown model."""
USUAL_OUTPUT_TOKENS = 8_192
"""The output tokens that a request needs. It waits for other calls before it accepts a lower limit."""
GROWTH = 4
"""The factor by which the added output limit grows when a reply reaches it.

A request also waits until its budget covers this multiple of the previous reply's length.
"""
MAX_SEARCHES = 20
"""The number of searches whose fees are reserved for a request with a web tool."""
CLOSE_SECONDS = 2.0
"""Grace period before requests whose reply has not ended are cancelled."""
BOOKING_SECONDS = 2 * PATIENCE_SECONDS
"""The time to book the cost of a reply that has ended, and then to record it."""
FLUSH_SECONDS = 0.5
"""The seconds that a paused agent gets to write its conversation to disk."""
RECENT_REQUESTS = 4
"""The number of request bodies that are kept. The latest may be a side request, such as for a title."""
_COMPACTS = re.compile(rb'"type": ?"compact_\d')


class AgentCalls:
    def __init__(
        self,
        models: Models,
        origin: Origin,
        seconds: float,
        report: Report | None,
        pause: Pause | None = None,
        *,
        has_internet: bool = False,
        can_resume: bool = False,
    ) -> None:
        """The arguments are those of `ModelProxy` and its `open`."""
        self._has_internet = has_internet or models.has_internet
        self._pause = pause or Pause()
        self._can_resume = can_resume
        self._closing = asyncio.Event()
        self._held_at: list[float] = []
        """The arrival time of each request that the pause holds back."""
        self._models = models
        self._origin = origin
        self._seconds = seconds
        self._report = report
        wait_seconds = float(models.role.options.get("wait_seconds", WAIT_SECONDS))
        self._waits = Waits(server_of(models.role), wait_seconds)
        self._last_output = 0
        self._added_limit = FIRST_OUTPUT_TOKENS
        """The output limit for requests without one. It never falls: a truncated reply is paid twice."""
        self._ceilings: dict[str, int] = {}
        """The output limits for the models whose server has refused a higher one."""
        self._server_cuts = False
        """The latest reply was cut off below our limit, so more room would not help."""
        self.cut_by = ""
        """Names the limit of ours with which the latest call was cut off or refused; otherwise empty."""
        self._conversation = Conversation()
        self.expired_caches = ExpiredCaches()
        self.first_request = FirstRequest()
        self._identities = Identities()
        self._delivered: Counter[str] = Counter()
        """The number of replies delivered for each request. A repeated request needs a new reply."""
        self._running: dict[asyncio.Task[web.StreamResponse], HttpReceiver] = {}
        self._unpaid: set[HttpReceiver] = set()
        """The requests that came after the job had paused this goal."""
        self.spent: Usage | None = None
        """The total cost of all calls; None before the first one. It is final once the proxy is closed: an
        agent may end before its last call is settled."""
        self.recent_requests: deque[object] = deque(maxlen=RECENT_REQUESTS)
        """The bodies of the last requests, until the agent's watcher takes them."""
        self.has_new_reply = False
        """Whether any reply has come from the server, and not from the recorded replies."""
        self.failure: AgentError | Paused | None = None
        """Why no further call will be made: the budget or the account is used up, or the key is wrong."""
        self.failed = asyncio.Event()
        """Set with `failure`."""

    @property
    def in_flight(self) -> int:
        return len(self._running)

    @property
    def waiting(self) -> str:
        """Why the agent waits for its model; empty if it does not."""
        return self._models.redact(self._waits.cause)

    def is_held(self) -> bool:
        """Return whether a request of this agent is being held back because the worker is stopping."""
        return bool(self._held_at)

    def is_paused(self) -> bool:
        """Return whether the agent can be stopped without wasting a reply."""
        if self.in_flight > len(self._held_at):
            return False
        if self.spent is None:
            return True
        return self.is_held() and time.monotonic() - self._held_at[-1] >= FLUSH_SECONDS

    async def note_own_failure(self, failure: str, limit_ends: int) -> None:
        """Check the error of an agent that bypasses the proxy for a usage limit of its vendor.

        If there is one, store it for the whole fleet, and set `self.failure`. `limit_ends` is the end that
        the agent has reported, in seconds since the epoch, or 0.
        """
        if (seconds := reported_limit_seconds(failure, limit_ends, time.time())) is not None:
            models = self._models
            cause = self._models.redact(failure)[:MAX_CAUSE_CHARS]
            self.failure = await models.usage_limits.note(models.role, seconds, cause)

    async def check_budget(self, reported: Usage | None) -> None:
        """Raise if an agent that bypasses the proxy must stop, since a budget or a cost limit is used up.

        `reported` is the agent's own account of its cost so far. It must also stop if its job has paused its
        goal.
        """
        self._check_task_limit(reported)
        if await self._models.budgets.has_to_pause(self._origin):
            raise AgentError(PAUSED, retryable=True)
        await self._models.budgets.check(self._origin)

    def _check_task_limit(self, spent: Usage | None) -> None:
        if spent is not None and 0 < self._origin.budget.task_usd <= spent.cost_usd:
            raise AgentError("the task has reached its limit of cost", retryable=True)

    async def book(self, spent: Amounts, assumption: str, model: str) -> None:
        """Add to the job's spending the cost that an agent which bypasses the proxy has reported itself."""
        redact = self._models.redact  # any program in the sandbox can name a model
        await self._models.book(self._origin, spent, redact(assumption), redact(model))
        if model:
            await self.first_request.note(model, self.first_request.effort)

    async def answer(self, http: web.Request) -> web.StreamResponse:
        """Handle one HTTP request of the coding agent: forward it to the model, and stream the response back.

        If the agent disconnects, the reply is still received, so that its cost is known, and the agent gets
        it if it asks again.
        """
        receiver = HttpReceiver(http, is_bedrock=self._models.platform is Platform.BEDROCK)
        running = asyncio.create_task(self._answer(http, receiver))
        self._running[running] = receiver
        running.add_done_callback(self._running.pop)
        return await asyncio.shield(running)

    async def close(self) -> None:
        """Cancel the agent's requests that don't end within `CLOSE_SECONDS`, and await their booking."""
        self._closing.set()
        if not self._running:
            return
        _, late = await asyncio.wait(self._running, timeout=CLOSE_SECONDS)
        for running, receiver in self._running.items():
            if not receiver.has_ended:
                running.cancel()
        try:
            await self._settled()
        finally:
            for running in late:
                if not running.cancelling():
                    running.cancel()
        await asyncio.gather(*late, return_exceptions=True)

    async def _answer(self, http: web.Request, receiver: HttpReceiver) -> web.StreamResponse:
        api = self._models.role.provider
        on_web = ""
        try:
            if self.failure is not None:
                raise self.failure
            body = await http.read()
            if self._pause.holds_back(can_resume=self._can_resume):
                self._held_at.append(time.monotonic())
                await self._closing.wait()
                raise Unavailable("worker", "it is stopping", "Another worker continues the task")
            await self._check_pause(receiver)
            self._origin = await self._models.budgets.with_ceilings(self._origin)
            asked = self._read(http, body)
            if not asked.is_free:
                await self.first_request.check(asked.model or self._models.role.model, asked.document)
            self.recent_requests.append(asked.document)
            on_web = ", ".join(web_tools(asked.document))
            if on_web and not self._has_internet:
                reason = f"{on_web} is not available: the job was started without --internet"
                return receiver.refuse(invalid(api, reason))
            try:
                reply = await self._whole_reply(asked, receiver)
            except OverBudget, CeilingReached:
                # Codex's turn would end at a refusal, though the budget may pay for it without the search.
                if not on_web or web_tools(plain := without_search(asked.document)):
                    raise
                on_web = ""
                reply = await self._whole_reply(self._read(http, json.dumps(plain).encode()), receiver)
        except BadInput as bad_input:
            return receiver.refuse(not_found(api, str(bad_input)))
        except (AgentError, Unavailable) as error:
            # The rest may pay for many ordinary calls.
            if on_web and isinstance(error, OverBudget | CeilingReached):
                return receiver.refuse(invalid(api, f"{on_web} may cost more than is left of the budget"))
            if isinstance(error, Paused) or (isinstance(error, AgentError) and is_final(error)):
                self.failure = self.failure or error
                self.failed.set()
            elif self._report is not None and self.waiting and not receiver.has_begun:
                with suppress(Unavailable, BusError):  # the next request that waits in vain reports it
                    await self._report(self.waiting)
            return receiver.refuse(refusal_of(api, error, self._models.redact))
        return await receiver.complete(reply)

    async def _check_pause(self, receiver: HttpReceiver) -> None:
        """Raise `AgentError` if the job has paused this goal, but only after its other replies have ended."""
        if await self._models.budgets.has_to_pause(self._origin):
            self._unpaid.add(receiver)
            if replying := [task for task, other in self._running.items() if other not in self._unpaid]:
                await asyncio.wait(replying)
            raise AgentError(PAUSED, retryable=True)

    def _read(self, http: web.Request, body: bytes) -> ProxyRequest:
        target = http.path_qs
        if self._models.platform is not None:
            target, body = from_cloud(self._models.platform, http.raw_path, body)
        return read_request(self._models.role.provider, http.method, target, dict(http.headers), body)

    async def _whole_reply(self, asked: ProxyRequest, receiver: HttpReceiver) -> Reply:
        """Make calls until the output limit that the budget adds is neither too high nor too low."""
        model = asked.model or self._models.role.model
        while True:
            await self._settled()
            is_ours = not (asked.limits or self._roles_limit) and self._origin.has_cap
            ceiling = self._ceilings.get(model, MAX_OUTPUT_TOKENS)
            added = ceiling
            if is_ours and self._models.role.provider == "openai":
                added = min(ceiling, self._added_limit)
            try:
                reply = await self._call(asked, receiver, added, ceiling)
            except CallFailed as failed:
                if not (is_ours and (is_limit_too_high(failed.body) or exceeds_whole_rate(failed.body))):
                    raise
                if added <= LEAST_OUTPUT_TOKENS:
                    self.cut_by = f"{failed.reason} (codeconvoy had set the output limit to {added:,} tokens)"
                    raise
                self._ceilings[model] = added // 2
                if receiver.has_begun:  # the error was part of a stream, so the agent asks again
                    raise
                continue
            if self._last_output >= self._added_limit:
                self._added_limit *= GROWTH
            if not reply.is_withheld:
                return reply
            if receiver.has_begun or receiver.is_gone():
                raise Unavailable("budget", self.cut_by or "the reply was cut off", "Ask again")

    @property
    def _roles_limit(self) -> int:
        return int(self._models.role.options.get("max_output_tokens", 0))

    def _describe_cut(self, reply: Reply, own_limit: int | None) -> str:
        tokens = reply.output_limit
        if not 0 < tokens <= reply.usage.tokens_out or tokens == own_limit:
            return ""
        cut = f"codeconvoy cut a reply off at {tokens:,} tokens"
        if 0 < self._roles_limit <= tokens:
            return f"{cut}. Raise the option max_output_tokens of role {self._models.role.name}"
        if self._origin.has_cap:
            return f"{cut}, the limit that it had set for the budget"
        return ""

    async def _call(self, asked: ProxyRequest, receiver: HttpReceiver, added: int, ceiling: int) -> Reply:
        """Make a call, or wait until one can be made.

        A request without an output limit gets `added` if it needs one. A later call could get `ceiling`.
        """
        model = asked.model or self._models.role.model
        parts = parts_of(asked.document)
        provider = self._models.provider_of(model)
        self._check_task_limit(self.spent)
        bound, new = await self._most_input(asked, model, parts)
        asked_at = time.time()
        lifetime = cache_seconds(model, asked.body)
        self.expired_caches.note_request(asked_at, lifetime)
        identity = self._identities.of(asked.target, asked.document, parts)
        origin = self._origin
        number = self._delivered[identity]
        own_limit = max(asked.limits.values(), default=None)
        roles_limit = self._roles_limit
        limit = min(filter(None, (own_limit, roles_limit)), default=added)
        full_output = (roles_limit or ceiling) if own_limit is None and not self._server_cuts else 0
        added_limits = asked.endpoint.limits if roles_limit or origin.has_cap else ()
        needs_limit = own_limit or roles_limit or model in self._ceilings
        longest = (
            0 if needs_limit or asked.is_free else longest_reply(self._models.role, model, asked.document)
        )
        forwarded = Forwarded(
            method=asked.method,
            target=asked.target,
            headers=asked.headers,
            body=asked.body,
            identity=f"{origin.job_id}:{origin.task_id}:{origin.round}:{identity}:{number}",
            max_tokens_in=bound,
            is_stream=asked.is_stream,
            limits=tuple(asked.limits) or added_limits,
            own_limit=own_limit,
            # Lowering the thinking budget would invalidate the server's cache of the conversation.
            needed_output=max(
                USUAL_OUTPUT_TOKENS, GROWTH * self._last_output, thinking_budget(asked.document) + 1
            ),
            full_output=full_output,
            longest_reply=longest,
            surcharges=_most_surcharges(asked, bound),
            hides_usage=asked.lacks_usage,
            receiver=receiver,
            input_size=self._conversation.size_of(parts, asked_at),
            shared_prefix="" if asked.is_free else prefix_of(self._models.role.provider, asked.body, parts),
        )
        max_output_tokens = 0 if asked.is_free else limit
        call = Call(
            model=model,
            system=system_of(new),
            messages=messages_of(new),
            max_output_tokens=max_output_tokens,
            deadline_seconds=self._seconds,
            origin=origin,
            forwarded=forwarded,
        )
        reply = await self._waits.call(provider, call, receiver)
        if reply.is_withheld or not receiver.is_gone():
            self._delivered[identity] += 1
        if not asked.is_free:
            self.cut_by = self._describe_cut(reply, own_limit)
            self._server_cuts = reply.is_withheld and not self.cut_by
        self.has_new_reply = self.has_new_reply or not reply.recorded
        self.spent = total([*([self.spent] if self.spent else []), reply.usage])
        if reply.usage_estimated and reply.is_withheld:
            self._last_output = reply.output_limit
        if not reply.usage_estimated:
            self._last_output = reply.usage.tokens_out
            has_cache = bool(reply.usage.tokens_cached or reply.tokens_written) and not reply.recorded
            cached_until = asked_at + lifetime if has_cache else 0.0
            counted = CountedRequest.of(parts, reply.usage.tokens_in, cached_until)
            self._conversation.add(counted)
            if name := _conversation_key(model, parts):
                await self._models.counts.change(name, lambda _state, _now: (counted, None))
        role = self._models.role_for(model)
        await self.expired_caches.note_reply(role, forwarded.input_size, reply, time.time())
        return reply

    async def _settled(self) -> None:
        """Wait until the replies that the agent has got are booked: their usage bounds its next request."""
        if answered := [task for task, receiver in self._running.items() if receiver.has_ended]:
            await asyncio.wait(answered, timeout=BOOKING_SECONDS)

    async def _most_input(
        self, asked: ProxyRequest, model: str, parts: Sequence[RequestPart]
    ) -> tuple[int, Sequence[RequestPart]]:
        """Return the most input tokens that the server can count, and the parts that are new."""
        bound, new = self._conversation.compare(parts)
        if asked.is_free:
            return 0, new
        # The conversation may come from another worker. By its bytes it would seem four times as large.
        name = _conversation_key(model, parts) if name_of(new) == name_of(parts) else ""
        if name and (earlier := await self._models.counts.look(name)):
            self._conversation.add(earlier)
            bound = self._conversation.compare(parts)[0]
        window = context_window(self._models.role.provider, model) or UNKNOWN_WINDOW
        if "context-1m" in str(asked.headers):  # Anthropic's beta, for models that are listed with less
            window = max(window, UNKNOWN_WINDOW)
        bound = window if may_grow(asked.document) else min(bound, window)
        return bound * (2 if _COMPACTS.search(asked.body) else 1), new


def _conversation_key(model: str, parts: Sequence[RequestPart]) -> str:
    """Return the key under which the size of a conversation is shared; empty if it has just begun."""
    name = name_of(parts)
    return name and f"{model}:{name}"


def _most_surcharges(asked: ProxyRequest, tokens_in: int) -> Surcharges:
    written_1h = tokens_in if CACHED_FOR_AN_HOUR.search(asked.body) else 0
    searches = MAX_SEARCHES if tokens_in and web_tools(asked.document) else 0
    return Surcharges(
        written_1h=written_1h,
        searches=searches,
        percent=percent_of(asked.document),
        is_cached_12h=bool(CACHED_FOR_12_HOURS.search(asked.body)),
    )
