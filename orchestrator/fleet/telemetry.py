"""Sends spans to an OpenTelemetry collector, if the settings name one.

Unless CONVOY_OTEL_ENDPOINT is set, tracing is off, and the SDK, an extra of this package, is not even
imported. No provider is made global; spans go to the one that is passed explicitly. The SDK's own variables
for what is sent, and how (OTEL_TRACES_SAMPLER, OTEL_EXPORTER_OTLP_HEADERS, OTEL_RESOURCE_ATTRIBUTES and so
on), apply.

Spans wait in a bounded queue for a thread that sends them. An unavailable collector loses spans, never work;
at exit the process waits a few seconds for it.
"""

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from opentelemetry.trace import get_current_span
lazy from opentelemetry.sdk.resources import Resource
lazy from opentelemetry.sdk.trace import TracerProvider
lazy from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter

from codeconvoy.orchestrator.fleet.build import build_name
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.runtime.bus.tracing import OFF, Tracing

SERVICE = "codeconvoy"
TRACES_PATH = "/v1/traces"
EXPORT_SECONDS = 5.0
"""The timeout of one request to the collector, with its retries."""
END_SECONDS = 3.0
"""How long a process that ends waits for its remaining spans to be sent."""


@contextmanager
def tracing(settings: Settings, process: str, instance: str) -> Iterator[Tracing]:
    """Set up the tracing of one process from the settings. Send the remaining spans at the end.

    Raises:
        BadInput: it is on, and the SDK is not installed.
    """
    if not settings.otel_endpoint:
        yield OFF
        return
    try:
        from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
    except ImportError as missing:
        raise BadInput(
            "CONVOY_OTEL_ENDPOINT",
            f"OpenTelemetry's SDK is not installed ({missing.name})",
            "Install codeconvoy[otel], or unset it",
        ) from missing
    exporter = OTLPSpanExporter(settings.otel_endpoint.rstrip("/") + TRACES_PATH, timeout=EXPORT_SECONDS)
    with exporting(exporter, process, instance) as process_tracing:
        yield process_tracing


@contextmanager
def exporting(exporter: SpanExporter, process: str, instance: str) -> Iterator[Tracing]:
    own = {
        "service.name": SERVICE,
        "service.version": build_name(),
        "service.instance.id": instance,
        "convoy.process": process,
    }
    provider = TracerProvider(resource=Resource.create(own), shutdown_on_exit=False)
    provider.add_span_processor(BatchSpanProcessor(exporter))
    try:
        yield Tracing(provider.get_tracer(SERVICE, build_name()))
    finally:
        # The SDK's default timeout is half a minute.
        ending = threading.Thread(target=provider.shutdown, name="spans-end", daemon=True)
        ending.start()
        ending.join(END_SECONDS)
        if ending.is_alive():
            exporter.shutdown()


class Traced(logging.Filter):
    """Gives each log record, as `trace`, the ids of the span in which it was logged, if there was one."""

    def filter(self, record: logging.LogRecord) -> bool:
        span = get_current_span().get_span_context()
        record.trace = f" trace_id={span.trace_id:032x} span_id={span.span_id:016x}" if span.is_valid else ""
        return True
