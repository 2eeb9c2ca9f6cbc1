"""Reads the health and metrics of a process over HTTP."""

import asyncio
import json
import urllib.error
import urllib.request
from collections.abc import Mapping
from dataclasses import dataclass, field
from http.client import HTTPException

lazy from prometheus_client.parser import text_string_to_metric_families

PROBE_SECONDS = 2.0
MAX_BYTES = 4 * 1024 * 1024
_FIGURES = {"working": "in_flight", "waiting": "queued", "stuck": "queued"}
"""The field of `Figures` that counts the agents in each state."""
_open = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
"""Unlike `urlopen`, it asks no `http_proxy`, which would look for 127.0.0.1 on its own machine."""


@dataclass(frozen=True, slots=True)
class Figures:
    """How many records one component is handling, has queued and has handled, according to its metrics."""

    in_flight: int = 0
    queued: int = 0
    """The number of records that were read, and whose handling has not begun."""
    records: int = 0
    """The number of records handled since the process started."""


@dataclass(frozen=True, slots=True)
class Probe:
    """The status that a process has reported about itself."""

    problems: tuple[str, ...] = ()
    hanging: tuple[str, ...] = ()
    """The names of the components that hang."""
    components: Mapping[str, Figures] = field(default_factory=dict)


async def probe(port: int) -> Probe | None:
    """Read /healthz and /metrics of the process at this port of 127.0.0.1; None without a valid answer."""
    return await asyncio.to_thread(_probe, port)


def _probe(port: int) -> Probe | None:
    try:
        health = json.loads(_get(port, "healthz"))
        by_component: dict[str, dict[str, int]] = {}
        # Formatting and parsing all histograms would cost more than an idle process does.
        wanted = _get(port, "metrics?name[]=convoy_agents&name[]=convoy_records_total").decode()
        for family in text_string_to_metric_families(wanted):
            for sample in family.samples:
                if sample.name == "convoy_agents":
                    component = sample.labels["role"]
                    name = _FIGURES[sample.labels["state"]]
                elif sample.name == "convoy_records_total":
                    # An engine is named after its component: `projector.jobs`.
                    component = sample.labels["engine"].partition(".")[0]
                    name = "records"
                else:
                    continue
                figures = by_component.setdefault(component, {})
                figures[name] = figures.get(name, 0) + int(sample.value)
        components = {name: Figures(**figures) for name, figures in by_component.items()}
        return Probe(tuple(map(str, health["problems"])), tuple(map(str, health["hanging"])), components)
    except OSError, HTTPException, ValueError, KeyError, TypeError:
        return None


def _get(port: int, path: str) -> bytes:
    """Return the body, also of a 503, which means that the process is not healthy."""
    try:
        with _open(f"http://127.0.0.1:{port}/{path}", timeout=PROBE_SECONDS) as answer:
            body: bytes = answer.read(MAX_BYTES)
            return body
    except urllib.error.HTTPError as error:
        if error.code != 503:
            raise
        return error.read(MAX_BYTES)
