"""The models that the agents of a role may call, each with the safeguards around every model call."""

from dataclasses import replace

from codeconvoy.schemas.budget import Amounts
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.credentials.redact import Redactor
from codeconvoy.workers.llm.prices import price_of
from codeconvoy.workers.llm.provider import Origin, Provider, server_of
from codeconvoy.workers.llm.providers.servers import ServerAccess
from codeconvoy.workers.llm.proxy.conversation import COUNTS, CountedRequest
from codeconvoy.workers.llm.proxy.shared_prefix import FirstCall, PrefixSharingProvider
from codeconvoy.workers.llm.proxy.upstream import IDLE_SECONDS, ForwardingProvider
from codeconvoy.workers.llm.safeguards.chain import Chain
from codeconvoy.workers.llm.safeguards.cost_log import CallCost

MAX_MODELS = 32
"""Limit on the models in one process, since each has a rate, a breaker and metrics."""
REPLY_TTL_SECONDS = 3 * 3_600
"""The seconds that a reply stays recorded: enough to restart an hour-long task after a crash."""
KEEP_COUNTS_SECONDS = 30 * 86_400
"""Token counts are kept for as long as a conversation can be continued."""


class Models:
    """Builds and caches a provider, with all safeguards, for each model that a role's coding agents request.

    Agents use other models than the role's own, too, for small work such as titles.
    """

    def __init__(self, role: Role, access: ServerAccess, chain: Chain, has_internet: bool) -> None:
        """The arguments are those of `ModelProxy`."""
        options = {"reply_ttl_seconds": str(REPLY_TTL_SECONDS), **role.options}
        self.role = replace(role, options=options)
        self._chain = chain
        self.has_internet = has_internet
        self.platform = access.cloud.platform if access.cloud else None
        self.budgets = chain.budgets()
        self.counts = chain.states(COUNTS, CountedRequest, KEEP_COUNTS_SECONDS)
        """The last request of each conversation, for the worker that continues it."""
        self.usage_limits = chain.usage_limits()
        idle = float(options.get("idle_seconds", IDLE_SECONDS))
        self._forwarding = ForwardingProvider(role.provider, server_of(role), access, idle, chain.redact)
        self._providers: dict[str, Provider] = {}

    @property
    def redact(self) -> Redactor:
        return self._chain.redact

    def provider_of(self, model: str) -> Provider:
        """Return the provider, with all safeguards, that forwards requests for a model. It is cached.

        Raises:
            BadInput: the agents have asked for too many models.
        """
        if model not in self._providers:
            if len(self._providers) >= MAX_MODELS:
                known = ", ".join(self._providers)
                raise BadInput("model", f"{model!r} is one model too many", f"Use one of {known}")
            role = self.role_for(model)
            # An agent tries again itself, so a budget need not hold more than one request.
            guarded = self._chain.around(role, self._forwarding, attempts=1)
            first_calls = self._chain.states("prefix", FirstCall)
            self._providers[model] = PrefixSharingProvider(guarded, server_of(role), first_calls)
        return self._providers[model]

    async def book(self, origin: Origin, spent: Amounts, assumption: str, model: str) -> None:
        """Record a cost that an agent incurred outside the proxy, in its job's spending and in Prometheus."""
        how = "assumed" if assumption else "told"
        self._chain.metrics.spent.labels(self.role.name, self.role.model, how).inc(spent.usd)
        origin = await self.budgets.with_ceilings(origin)
        if origin.has_cap:
            await self.budgets.book(origin, spent, assumption, model)
        else:
            cost = CallCost(model=model)
            cost.count(spent, assumption)
            await cost.write(self._chain.budget_log, origin)

    async def check_usage_limits(self, chosen: str = "") -> None:
        """Raise `UsageLimitReached` while a model that the role's agents use can't be called.

        A goal that has `chosen` a model, perhaps by an alias, does not wait for the limits of others.
        """
        for model in dict.fromkeys((self.role.model, *(name for name in self._providers if chosen in name))):
            await self.usage_limits.check(replace(self.role, model=model))

    def role_for(self, model: str) -> Role:
        """Return a copy of the role for the model that a request names, with the prices that apply to it.

        The role's `price_*` options are dropped if the request is for another model, which has a list price.
        They are kept for every model of a server with its own `base_url`, unless that is a cloud. An alias
        such as `sonnet` counts as the same model as any name that contains it.
        """
        own = replace(self.role, model=model)
        if self.role.model in model or ("base_url" in own.options and self.platform is None):
            return own
        listed = replace(own, options={k: v for k, v in own.options.items() if not k.startswith("price_")})
        price = price_of(listed)
        if price is not None and not price.assumption:
            return listed
        return own

    async def close(self) -> None:
        for provider in self._providers.values():
            await provider.close()
        await self._forwarding.close()
