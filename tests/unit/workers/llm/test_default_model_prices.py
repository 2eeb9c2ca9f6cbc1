"""The models that the supported agents use by default have a price that is not assumed."""

import pytest

from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.llm.prices import price_of
from codeconvoy.workers.llm.usage import Tokens
from tests.support.models.billing_model import PRICES


def price_at_a_gateway(model):
    options = {"base_url": "http://gateway.example"}
    return price_of(Role("r", RoleKind.EDIT, "edits", "anthropic", model=model, options=options))


@pytest.mark.parametrize(
    ("model", "name"),
    [
        *((model, model) for model in PRICES),
        ("claude-opus-5-6", "claude-opus-5-6[1m]"),
        ("claude-opus-5-6", "bedrock/us.anthropic.claude-opus-5-6-20261215"),
    ],
)
def test_a_default_model_costs_what_its_vendor_bills(model, name):
    price = price_at_a_gateway(name)
    counts = (1_000, 20_000, 3_000, 400)
    billed = sum(count * usd for count, usd in zip(counts, PRICES[model], strict=True)) * 1_000
    assert price.nano_usd(Tokens(24_000, 20_000, 400, 3_000)) == pytest.approx(billed)
    assert not price.assumption


def test_a_later_model_of_the_family_is_still_assumed():
    assert price_at_a_gateway("claude-opus-5-61").assumption
