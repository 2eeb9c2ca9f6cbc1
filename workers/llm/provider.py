"""Model calls and replies, and the protocol of all providers.

A provider makes one call, without retries, cache or budget. Each of those is a provider that wraps another.
"""

import hashlib
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Protocol, override
from urllib.parse import urlsplit

import msgspec

from codeconvoy.schemas.budget import Amounts, Ceilings, has_cap, limits_money
from codeconvoy.schemas.errors import AgentError, Unavailable
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.llm.partial_reply import PartialReply
from codeconvoy.workers.llm.usage import NO_SURCHARGES, InputSize, Surcharges, Tokens, valid_tokens
from codeconvoy.workers.source_code import tokens

Credentials = Mapping[str, str]
"""Secrets by name: `openai`, `anthropic`, or the value of a role's option `key`. The entry point passes them
in; this package does not read the environment."""


def key_variable(name: str, kind: str = "API_KEY") -> str:
    """Return the environment variable that holds the key of this name.

    A key from a coding agent's own configuration is named after its source: `$VARIABLE` or `~/file`.
    """
    if name.startswith(("$", "~")):
        return name.removeprefix("$")
    return f"{name.upper().replace('-', '_')}_{kind}"


DEFAULT_MAX_OUTPUT_TOKENS = 16_384
IDLE_SECONDS = 120.0
"""Timeout for silence in a stream. Not all servers send keep-alives while a model thinks."""


@dataclass(frozen=True, slots=True)
class Message:
    role: str
    """user or assistant."""
    content: str


@dataclass(frozen=True, slots=True)
class Origin:
    """The task behind a model call, with its job, owner and spending limits. The model never sees it."""

    workspace: str
    job_id: str
    task_id: str
    round: int
    budget: Budget = field(default_factory=Budget)
    owner: str = ""
    account: str = ""
    """The first of the jobs that this job continues; empty if there is none."""
    account_usd: float = 0.0
    ceilings: Ceilings = field(default_factory=Ceilings)
    """Filled in for each call by `Budgets.with_ceilings`, since the operator may change them."""
    needs_ceilings: bool = False
    """No call is made until the orchestrator's ceilings are known."""
    group: str = ""
    group_usd: float = 0.0

    @classmethod
    def of(cls, task: Task) -> Origin:
        terms = task.terms
        return cls(
            task.workspace,
            task.job_id,
            task.task_id,
            task.round,
            terms.budget,
            task.owner,
            account=terms.account,
            account_usd=terms.account_usd,
            needs_ceilings=terms.has_ceilings,
            group=terms.group,
            group_usd=terms.group_usd,
        )

    @property
    def has_cap(self) -> bool:
        """Whether any budget or ceiling applies, so that each call's cost must be reserved in advance."""
        return has_cap(self.budget) or self._shares_limit

    @property
    def limits_money(self) -> bool:
        return limits_money(self.budget) or self._shares_limit

    @property
    def _shares_limit(self) -> bool:
        return self.account_usd > 0 or self.group_usd > 0 or self.ceilings.has_any


class Meter(Protocol):
    """Adds up the cost of the HTTP requests of one model call, including its retries."""

    async def begin(self, estimate: Callable[[float], Amounts]) -> None:
        """Record that a request is about to be sent.

        `estimate` returns the request's cost if it breaks after a given number of seconds.

        Raises:
            Unavailable: the request must not be sent.
        """
        ...

    def count(self, spent: Amounts, assumption: str = "", failure: str = "") -> None:
        """Add the cost of one HTTP request that has ended.

        If the cost is only assumed, `assumption` explains why. `failure` is the request's error, if it
        failed.
        """
        ...


class Receiver(Protocol):
    """The connection to a coding agent whose request the proxy forwards. The response is streamed to it."""

    def is_gone(self) -> bool: ...

    async def begin(self, status: int, headers: Mapping[str, str]) -> None:
        """Send the response's status and headers to the agent. After this, the request can't be retried."""
        ...

    async def send(self, content: bytes) -> None:
        """Send a chunk of the response's body to the agent. It is dropped if the agent has disconnected."""
        ...

    async def end(self) -> None: ...


@dataclass(frozen=True, slots=True)
class Forwarded:
    """A coding agent's HTTP request to a model's API, which the proxy forwards with the real key.

    The proxy may also add an output limit, or lower the agent's own.
    """

    method: str
    target: str
    """Path and query, below the server's address."""
    headers: Mapping[str, str]
    body: bytes
    identity: str
    """A hash that is equal for requests which should get the same reply."""
    max_tokens_in: int
    """The most input tokens that the server can count."""
    is_stream: bool
    """The program has asked for a streamed response."""
    receiver: Receiver
    limits: tuple[str, ...] = ()
    """The request fields that can limit the output tokens, of which one is added; empty if none is needed."""
    own_limit: int | None = None
    """The limit that the program has set, in the fields of `limits`. It is lowered to the call's."""
    needed_output: int = 0
    """The output tokens that the call needs. It waits for other calls before it accepts a lower limit."""
    surcharges: Surcharges = NO_SURCHARGES
    """The highest surcharges that the request can incur."""
    hides_usage: bool = False
    """Only the proxy has asked for the usage, so it is removed from the program's response."""
    input_size: InputSize = field(default_factory=InputSize)
    full_output: int = 0
    """The output limit that an ample budget would set, if the program has set none."""
    longest_reply: int = 0
    """The model's own maximum of output tokens. If the budget holds that, it adds no limit; 0: it must."""
    shared_prefix: str = ""
    """A hash of the tools and instructions, if the request begins a conversation that the server caches."""
    on_begin: tuple[Callable[[], Awaitable[None]], ...] = ()
    """The safeguards' functions that run when the reply begins."""

    def with_callback(self, on_begin: Callable[[], Awaitable[None]]) -> Forwarded:
        return replace(self, on_begin=(*self.on_begin, on_begin))

    async def begin(self, status: int, headers: Mapping[str, str]) -> None:
        """Run the `on_begin` callbacks, and send the status and headers of the response to the agent."""
        for callback in self.on_begin:
            await callback()
        await self.receiver.begin(status, headers)


@dataclass(frozen=True, slots=True)
class Call:
    """A request to a model: the system prompt, the messages, the output limit and the deadline."""

    model: str
    system: str
    messages: tuple[Message, ...]
    max_output_tokens: int = DEFAULT_MAX_OUTPUT_TOKENS
    temperature: float | None = None
    """The sampling temperature, if the API accepts one; None for the model's default."""
    seed: int | None = None
    """The sampling seed, which is sent if the API accepts one."""
    json_schema: Mapping[str, object] | None = None
    """The reply must be JSON of this schema: objects closed, every property required."""
    deadline_seconds: float = 120.0
    """Timeout for the whole call, not for one read."""
    origin: Origin | None = None
    meter: Meter | None = None
    """Counts the cost of the call's requests. The safeguards set it."""
    left_out: frozenset[str] = frozenset()
    """The API features that the server refuses (see `dialect`). The safeguards set them."""
    forwarded: Forwarded | None = None
    """The request of another program, if the call forwards one.

    `system` and `messages` then hold only its new parts, for people who read the conversation.
    """
    partial: PartialReply | None = None
    """The reply is read into this, so that its cost is known if it breaks. Set inside of the chain."""
    on_reply: Callable[[Reply], None] | None = None
    """Gets the reply as soon as it has come, since the call may be cancelled during any later wait."""

    @property
    def sent_limit(self) -> int:
        """The limit on output tokens to send to the server, or 0 to send none.

        None is sent for a coding agent's request if the model can't exceed `max_output_tokens` anyway.
        """
        if self.forwarded is not None and 0 < self.forwarded.longest_reply <= self.max_output_tokens:
            return 0
        return self.max_output_tokens


class Stop(StrEnum):
    """Why a reply ended."""

    FINISHED = "finished"
    TRUNCATED = "truncated"
    """The reply has reached max_output_tokens, or the end of the model's context."""
    REFUSED = "refused"
    EMPTY = "empty"
    """The model has finished without any output."""
    TOOLS = "tools"
    """The model called a tool. None was offered."""


@dataclass(frozen=True, slots=True)
class Reply:
    text: str
    usage: Usage
    """The call's usage. For every API, `tokens_in` includes `tokens_cached`."""
    stop: Stop
    request_id: str = ""
    usage_estimated: bool = False
    """The server reported no usage, so `usage` is a high estimate."""
    tokens_written: int = 0
    """The part of `tokens_in` that the server wrote to its cache, which has its own price."""
    recorded: bool = field(default=False, compare=False)
    """The reply was reused from an earlier, equal prompt, and cost nothing."""
    body: bytes = b""
    """The response as the server sent it, if the request was forwarded."""
    surcharges: Surcharges = NO_SURCHARGES
    is_withheld: bool = False
    """The budget's output limit has cut the reply off, and the program has not got its end."""
    output_limit: int = 0
    """The output limit of a forwarded request, after the budget has lowered it."""

    @property
    def tokens(self) -> Tokens:
        """The tokens that are billed for the reply."""
        usage = self.usage
        return Tokens(
            usage.tokens_in, usage.tokens_cached, usage.tokens_out, self.tokens_written, self.surcharges
        )


class Failure(StrEnum):
    """The kind of a call's failure, which decides about retrying."""

    KEY = "key"
    """The key is missing, wrong or lacks permissions. A retry does not help."""
    QUOTA = "quota"
    """The account's credit or quota is used up."""
    REJECTED = "rejected"
    """The server does not take this request: unknown model, bad parameter, prompt too long."""
    RATE_LIMITED = "rate_limited"
    OVERLOADED = "overloaded"
    SERVER = "server"
    TIMEOUT = "timeout"
    CONNECTION = "connection"
    """The connection was refused or cut, or the server is unreachable."""
    GARBLED = "garbled"
    """The response is not a valid reply of the server's API, or may be incomplete."""
    INTERRUPTED = "interrupted"
    """The reply began, and was not completed."""


FINAL = frozenset({Failure.KEY, Failure.QUOTA, Failure.REJECTED})
"""Failures that a retry does not fix."""


class CallFailed(AgentError):
    """A call that gave no reply. `retryable` follows from the kind of failure."""

    def __init__(
        self,
        failure: Failure,
        cause: str,
        *,
        server: str = "",
        status: int = 0,
        code: str = "",
        retry_after: float | None = None,
        is_sent: bool = True,
        body: object = None,
        refused: frozenset[str] = frozenset(),
        at_once: int = 0,
    ) -> None:
        self.failure = failure
        self.server = server
        self.cause = whole_characters(cause)
        message = f"{server}: {self.cause}" if server else self.cause
        super().__init__(message, retryable=failure not in FINAL)
        self.status = status
        """The HTTP status; 0 if there was none."""
        self.code = code
        """The server's own error code, if it has one."""
        self.retry_after = retry_after
        """Seconds that the server asked to wait; None if it gave no time."""
        self.is_sent = is_sent
        """False if it is certain that no byte of the request reached the server."""
        self.body = body
        """The server's error, as it was decoded."""
        self.refused = refused
        """Features of the API that the server does not take: another request should do without them."""
        self.at_once = at_once
        """The server's limit on concurrent requests, if this one exceeded it; 0 if no number is given."""
        self.usage_limit: float | None = None
        """Seconds until the account may call again, if it has reached a usage limit."""

    def __str__(self) -> str:
        return self.reason

    @property
    def is_unreachable(self) -> bool:
        """Whether this worker could not make or keep a connection, or had no credentials for the server."""
        return self.failure is Failure.CONNECTION or (self.failure is Failure.TIMEOUT and not self.is_sent)

    def append(self, text: str) -> None:
        self.cause += text
        self.reason += text


class ModelUnavailable(Unavailable):
    """A model can't be called now: its circuit breaker is open, or a rate or concurrency limit is reached.

    The next provider is tried. If there is none, the task waits without using up an attempt.
    """

    def __init__(self, service: str, reason: str, remedy: str, *, retry_within: float | None = None) -> None:
        super().__init__(service, reason, remedy, retry_within=retry_within)
        self.usage: Usage | None = None
        """The cost of earlier calls for the same task."""


class Provider(Protocol):
    """Makes model calls."""

    name: str

    async def call(self, request: Call) -> Reply:
        """Make one call. Cancelling it closes its HTTP stream.

        Raises:
            CallFailed: no reply, within the deadline.
        """
        ...

    async def close(self) -> None: ...


class ProviderWrapper(Provider):
    """Adds one safeguard around the calls of another provider. It has that provider's name, and closes it."""

    def __init__(self, provider: Provider) -> None:
        self.name = provider.name
        self._provider = provider

    @override
    @abstractmethod
    async def call(self, request: Call) -> Reply: ...

    @override
    async def close(self) -> None:
        await self._provider.close()


def host_of(base_url: str) -> str:
    """Return the host and port of a URL, without the user name and password that it may hold."""
    return urlsplit(base_url).netloc.rpartition("@")[2]


def server_of(role: Role) -> str:
    """Return `provider:host:model` for a role, the key of its circuit breaker and its rate limit.

    The host is left out unless the role sets `base_url`.
    """
    host = host_of(role.options.get("base_url", ""))
    return ":".join(part for part in (role.provider, host, role.model) if part)


def fingerprint(provider: str, request: Call) -> str:
    """Hex SHA-256 over provider, model, messages and parameters: equal for equal prompts."""
    identity: tuple[str, object] = (provider, request.forwarded and request.forwarded.identity)
    if request.forwarded is None:
        plain = replace(request, deadline_seconds=0.0, origin=None, meter=None, left_out=frozenset())
        fields = msgspec.to_builtins(replace(plain, partial=None, on_reply=None))
        del fields["partial"], fields["on_reply"]  # stored fingerprints were made without them
        identity = (provider, fields)
    return hashlib.sha256(msgspec.json.encode(identity, order="sorted")).hexdigest()


def input_tokens(request: Call) -> int:
    if request.forwarded is not None:
        return min(tokens.estimate(request.forwarded.body), request.forwarded.max_tokens_in)
    return tokens.estimate(request.system, *(message.content for message in request.messages))


def whole_characters(text: str) -> str:
    """Join the UTF-16 surrogate pairs in a text, and replace lone surrogates, which can't be stored.

    A server may stream the two halves of an emoji separately, as `\\ud83d` and `\\ude00`.
    """
    return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")


def reply_of(
    provider: str,
    request: Call,
    text: str,
    stop: Stop,
    counted: tuple[object, object, object] | None,
    request_id: str | None,
    written: object = 0,
) -> Reply:
    """Build a reply with normalised token counts. Its price is not known here.

    Args:
        provider: named in the usage.
        request: the call that was made.
        text: the text of the reply.
        stop: why it ended; `FINISHED` without any text becomes `EMPTY`.
        counted: input tokens (including cached ones), cached tokens and output tokens, as the server reported
            them. Missing or impossible counts are estimated.
        request_id: the server's own, if any.
        written: the input tokens that the server has written to its cache.
    """
    text = whole_characters(text)
    reported = valid_tokens(*counted, written) if counted else None
    billed = reported or Tokens(input_tokens(request), 0, tokens.estimate(text))
    usage = Usage(
        provider=provider,
        model=request.model,
        tokens_in=billed.into,
        tokens_cached=billed.cached,
        tokens_out=billed.out,
        cost_usd=0.0,
        prompt_sha256=fingerprint(provider, request),
    )
    if stop is Stop.FINISHED and not text.strip():
        stop = Stop.EMPTY
    return Reply(text, usage, stop, request_id or "", reported is None, billed.written)
