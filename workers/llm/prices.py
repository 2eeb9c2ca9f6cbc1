"""Prices of models: from a role's options, or from the table that genai-prices ships. Nothing is fetched.

Coding agents are often newer than the table, so a model that is not listed gets a cautious price.
"""

import math
import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from decimal import Decimal
from typing import TYPE_CHECKING

lazy from genai_prices import Usage, calc_price
lazy from genai_prices.data_snapshot import get_snapshot

from codeconvoy.schemas.budget import NANO
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.clouds.cloud import Cloud, Platform, cloud_of
from codeconvoy.workers.llm.usage import Tokens

if TYPE_CHECKING:
    from genai_prices.types import ModelInfo, ModelPrice

MODEL_PROVIDERS = frozenset(("openai", "anthropic", "gemini"))
"""Providers whose calls cost money. Rule sets are free. The cost of a program, or of a provider from another
package, is unknown and is not counted."""
MARGIN_PERCENT = 25
"""Added to the price of a listed model that is used to estimate an unlisted one."""
_WRITE = Decimal("1.25")
"""The usual price of a cache write, as a multiple of the input price."""
_WRITE_1H = Decimal(2)
"""The usual price of a cache write that lasts an hour, as a multiple of the input price."""
_SEARCH_USD = Decimal("0.01")
"""The usual fee of a web search, in dollars."""
_REGIONAL_PERCENT = 110
"""The clouds' prices outside their global endpoints, in percent of the global price."""
_GOVERNMENT_PERCENT = 120
"""The prices in AWS GovCloud, in percent of the global price."""
_MILLION = 1_000_000
_VENDORS = {"claude": "anthropic", "gpt": "openai", "o": "openai", "gemini": "gemini"}
_VENDORS_NAME = re.compile(r"(?:^|(?<=[/.:]))(claude|gpt(?!-oss)|gemini|o(?=\d)).*")
"""Finds a vendor's model name, also after a gateway's prefix as in `bedrock/us.anthropic.claude-opus-5`."""
_CLOUDS_VERSION = re.compile(r"-v\d+(:\d+)?(?=@|$)")
_NOT_A_FAMILY = frozenset(("latest", "preview", "exp", "v"))
_DATE_OR_WINDOW = re.compile(r"(-\d{8})?(\[1m\])?$")
_SAMPLE = Tokens(into=10_000, cached=0, out=1_000)
"""The call by which prices are compared."""


@dataclass(frozen=True, slots=True)
class OwnPrice:
    """The prices that a role sets, in dollars for a million tokens."""

    into: Decimal
    cached: Decimal
    out: Decimal
    written: Decimal | None = None
    """The price of cache writes; None for the vendors' usual multiple of `into`."""
    assumption = ""

    def nano_usd(self, tokens: Tokens) -> int:
        """Return the cost of these tokens at the role's own prices, in billionths of a dollar, rounded up."""
        more = tokens.surcharges
        written = self.into * _WRITE if self.written is None else self.written
        usd = (
            self.into * (tokens.into - tokens.cached - tokens.written)
            + self.cached * tokens.cached
            + written * (tokens.written - more.written_1h)
            + written / _WRITE * _WRITE_1H * more.written_1h
            + (written * tokens.written if more.is_cached_12h else 0)
            + self.out * tokens.out
        ) / _MILLION
        return math.ceil((usd * more.percent / 100 + _SEARCH_USD * more.searches) * NANO)


@dataclass(frozen=True, slots=True)
class ListPrice:
    """A model's prices from the table of the genai-prices package."""

    listed: ModelPrice
    assumption: str = ""
    """Names both models if these prices estimate another model's. The margin is then added."""
    percent: int = 100
    """A cloud's price as a percentage of the listed one."""

    def nano_usd(self, tokens: Tokens) -> int:
        """Return the cost of these tokens at the listed prices, in billionths of a dollar, rounded up."""
        more = tokens.surcharges
        usd = self._usd(
            input_tokens=tokens.into,
            cache_read_tokens=tokens.cached,
            cache_write_tokens=tokens.written,
            cache_write_1h_tokens=more.written_1h,
            output_tokens=tokens.out,
        )
        if more.is_cached_12h and tokens.written:  # the price of a token depends on the whole input
            all_written = self._usd(input_tokens=tokens.into, cache_write_tokens=tokens.into)
            usd += all_written * tokens.written / tokens.into
        usd = usd * more.percent / 100 + (self._usd(web_searches=more.searches) if more.searches else 0)
        usd = usd * self.percent / 100
        margin_percent = MARGIN_PERCENT if self.assumption else 0
        return math.ceil(usd * NANO * (100 + margin_percent) / 100)

    def _usd(self, **usage: int) -> Decimal:
        return Decimal(self.listed.calc_price(Usage(**usage))["total_price"])


type Price = OwnPrice | ListPrice


def check_prices(role: Role) -> None:
    """Check that a role which sets any `price_*` option sets both `price_in` and `price_out`.

    Raises:
        BadInput: one of the two is missing.
    """
    price_options = sorted(name for name in role.options if name.startswith("price_"))
    if price_options and not {"price_in", "price_out"} <= role.options.keys():
        field = f"roles.{role.name}.options.{price_options[0]}"
        raise BadInput(field, "some of the model's prices are missing", "Give price_in and price_out")


def own_price(role: Role) -> OwnPrice | None:
    options = role.options
    if "price_in" in options and "price_out" in options:
        into = Decimal(options["price_in"])
        written = options.get("price_cache_write")
        cached = Decimal(options.get("price_cached", into))
        out = Decimal(options["price_out"])
        return OwnPrice(into, cached, out, None if written is None else Decimal(written))
    return None


def price_of(role: Role) -> Price | None:
    """Return the role's own price, the listed one, or one assumed from the model's family; else None."""
    if (own := own_price(role)) is not None:
        return own
    if (cloud := cloud_of(role)) is not None:
        return _cloud_price(cloud, role.model)
    with suppress(LookupError):
        if server := role.options.get("base_url"):
            return ListPrice(calc_price(Usage(), role.model, provider_api_url=server).model_price)
        return ListPrice(calc_price(Usage(), role.model, provider_id=role.provider).model_price)
    return _price_by_name(role.model)


def _cloud_price(cloud: Cloud, model: str) -> ListPrice:
    """Return the price of a cloud's model or deployment, which is never free."""
    name = next((own for own, other in cloud.overrides.items() if other == model), model)
    name = _CLOUDS_VERSION.sub("", name).replace("@", "-")  # the table knows old models only by exact names
    price = _price_by_name(name) or dearest_price("anthropic", model)
    region = cloud.region_of(model)
    is_global = cloud.platform is Platform.FOUNDRY or region == "global" or "global.anthropic." in model
    if is_global:
        percent = 100
    elif region.startswith("us-gov"):
        percent = _GOVERNMENT_PERCENT
    else:
        percent = _REGIONAL_PERCENT
    if cloud.platform is Platform.BEDROCK and percent != _GOVERNMENT_PERCENT:
        with suppress(LookupError):  # AWS's list has the regional prices, and dearer ones for old models
            price = ListPrice(calc_price(Usage(), model, provider_id="aws").model_price)
            percent = 100
    return replace(price, percent=percent * (2 if cloud.is_priority else 1))


def _price_by_name(model: str) -> ListPrice | None:
    """Return the price of the vendor's model that a name contains, or of its family."""
    if (match := _VENDORS_NAME.search(model.lower())) is None:
        return None
    name = match[0]
    vendor = _VENDORS[match[1]]
    for listed in (name, _DATE_OR_WINDOW.sub("", name)):
        with suppress(LookupError):
            return ListPrice(calc_price(Usage(), listed, provider_id=vendor).model_price)
    family = [entry for entry in _models_of(vendor) if _family(entry.id) == _family(name)]
    if not family:
        return dearest_price(vendor, model)
    newest = max(_version(entry.id) for entry in family)
    return _dearest((entry for entry in family if _version(entry.id) == newest), model)


def is_free(price: Price | None) -> bool:
    """Return whether a role has set all its prices to 0."""
    return isinstance(price, OwnPrice) and not any((price.into, price.cached, price.out, price.written))


def budget_price(role: Role) -> Price:
    """Return the price of a role's model for a budget in dollars. An unknown model gets a high price."""
    return price_of(role) or dearest_price(role.provider, role.model)


def dearest_price(vendor: str, unlisted: str) -> ListPrice:
    """Return the price to assume for the model `unlisted`, whose family is not in the price table.

    That is the highest price among the vendor's newest generation of models, plus `MARGIN_PERCENT`.
    """
    models = _models_of(vendor)
    newest = max(_version(model.id)[:1] for model in models)
    return _dearest((model for model in models if _version(model.id)[:1] == newest), unlisted)


def _dearest(models: Iterable[ModelInfo], unlisted: str) -> ListPrice:
    prices = (
        ListPrice(
            model.get_prices(datetime.now(UTC)),
            f"{unlisted} has no list price, so it is booked as {model.id} plus {MARGIN_PERCENT} %",
        )
        for model in models
    )
    return max(prices, key=lambda price: price.nano_usd(_SAMPLE))


def _models_of(vendor: str) -> list[ModelInfo]:
    """Return a vendor's own models. Some vendors also list those of others."""
    listed = get_snapshot().find_provider(None, vendor, None).models
    return [
        model for model in listed if (match := _VENDORS_NAME.match(model.id)) and _VENDORS[match[1]] == vendor
    ]


def _family(model: str) -> frozenset[str]:
    return frozenset(re.findall(r"[a-z]+", model)) - _NOT_A_FAMILY


def _version(model: str) -> tuple[int, ...]:
    """Return major and minor version; a date in the name is neither."""
    match = re.search(r"(?<!\d)(\d)(?:[.-](\d\d?))?(?!\d)", model)
    if match:
        return int(match[1]), int(match[2] or 0)
    return ()
