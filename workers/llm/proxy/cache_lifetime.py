"""How long a vendor keeps a request in its cache."""

import re

from codeconvoy.workers.llm.proxy.conversation import CACHE_SECONDS

CACHED_FOR_AN_HOUR = re.compile(rb'"ttl": ?"1h"')
CACHED_FOR_12_HOURS = re.compile(rb'"ttl": ?"12h"')
_GPT_VERSION = re.compile(r"gpt-(\d)(?:\.(\d+))?(?!\d)")
_FIRST_WITH_30_MINUTES = (5, 6)
"""OpenAI promises thirty minutes from this version of GPT on. Older ones may lose a request after five."""


def cache_seconds(model: str, body: bytes) -> float:
    """Return the seconds for which the vendor's prompt cache is sure to keep a request with this body."""
    if CACHED_FOR_12_HOURS.search(body):
        return 12 * 3_600
    if CACHED_FOR_AN_HOUR.search(body):
        return 3_600
    version = _GPT_VERSION.search(model)
    if version and (int(version[1]), int(version[2] or 0)) >= _FIRST_WITH_30_MINUTES:
        return 30 * 60
    return CACHE_SECONDS
