"""Passes W3C trace contexts on in the headers of Kafka records, and records OpenTelemetry spans.

The W3C trace context travels with every record: the outputs of a record belong to its trace. Work that
takes time (a task, a model call, a merge, a write) gets a span, which is the parent of its outputs. Without
a tracer nothing is recorded, and contexts only pass through.

Spans name jobs, tasks and paths. What is in files, prompts and replies stays out of them, and so do the
texts of errors, which may quote it.
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext

from msgspec.structs import replace
from opentelemetry.context import Context
from opentelemetry.trace import INVALID_SPAN, Span, SpanKind, StatusCode, Tracer, get_current_span, use_span
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record

TRACEPARENT = "traceparent"
TRACESTATE = "tracestate"
MAX_HEADER_BYTES = 512
"""The size limit of either header. A longer one counts as absent."""

type Headers = Mapping[str, bytes]
type Attributes = Mapping[str, str | int | float | bool | Sequence[str]]

_W3C = TraceContextTextMapPropagator()
_NOWHERE: Headers = {}
_NOTHING = nullcontext(INVALID_SPAN)


# Contexts in headers --------------------------------------------------------------------------------


def context_in(headers: Headers) -> Headers:
    """Return the trace context in the headers of a record; empty if it is missing or malformed."""
    if TRACEPARENT in headers:
        return _written(_read(headers))
    return _NOWHERE


def carried(outputs: Sequence[Outgoing], context: Headers) -> Sequence[Outgoing]:
    """Add the trace headers in `context` to each outgoing record that has no `traceparent` header yet."""
    if not context:
        return outputs
    return [
        output if TRACEPARENT in output.headers else replace(output, headers={**output.headers, **context})
        for output in outputs
    ]


def trace_of(context: Headers) -> bytes:
    """Return the hexadecimal trace id in a record's `traceparent` header; empty without that header."""
    return context.get(TRACEPARENT, b"")[3:35]


def _read(headers: Headers) -> Context:
    trace_headers = {name: headers[name] for name in (TRACEPARENT, TRACESTATE) if name in headers}
    return _W3C.extract(
        {
            name: value.decode("latin-1")
            for name, value in trace_headers.items()
            if len(value) <= MAX_HEADER_BYTES
        },
        Context(),
    )


def _written(context: Context | None) -> Headers:
    """Return a context as headers; empty if it has no trace. None means the current context."""
    written: dict[str, str] = {}
    _W3C.inject(written, context)
    return {name: value.encode() for name, value in written.items()}


# Spans ----------------------------------------------------------------------------------------------


def _name_of(error: BaseException) -> str:
    return type(error).__name__


class Tracing:
    """Records OpenTelemetry spans, in the traces of the records that a process reads."""

    def __init__(self, tracer: Tracer | None = None) -> None:
        """Without a tracer, nothing is recorded."""
        self._tracer = tracer

    def within(self, headers: Headers) -> AbstractContextManager[Span]:
        """Make the span in these headers the parent of the spans inside the block."""
        if self._tracer is None or TRACEPARENT not in headers:
            return _NOTHING
        return use_span(
            get_current_span(_read(headers)), record_exception=False, set_status_on_exception=False
        )

    def begin(
        self, name: str, headers: Headers, kind: SpanKind, attributes: Attributes
    ) -> AbstractContextManager[Span]:
        """Open a span below the one in these headers, or the first one of a new trace."""
        if self._tracer is None:
            return _NOTHING
        return _span(self._tracer, name, _read(headers), kind, attributes)

    def span(
        self,
        name: str,
        attributes: Attributes,
        kind: SpanKind = SpanKind.INTERNAL,
        error_of: Callable[[BaseException], str] = _name_of,
    ) -> AbstractContextManager[Span]:
        """Open a span below the current one. `error_of` names the kind of an error that ends it. Without a
        current span nothing is recorded, so a fold that is repeated without outputs records nothing twice."""
        if self._tracer is None or not get_current_span().get_span_context().is_valid:
            return _NOTHING
        return _span(self._tracer, name, None, kind, attributes, error_of=error_of)

    def event(self, name: str, attributes: Attributes) -> None:
        if self._tracer is not None:
            get_current_span().add_event(name, attributes)

    def note(self, attributes: Attributes) -> None:
        if self._tracer is not None:
            get_current_span().set_attributes(attributes)

    def fail(self, error: str) -> None:
        if self._tracer is not None:
            _fail(get_current_span(), error)

    def stamped(self, outputs: Sequence[Outgoing], cause: Headers = _NOWHERE) -> Sequence[Outgoing]:
        """Return the outputs with the context of the current span, or else with that of `cause`: the headers
        of the record that caused them."""
        current = _written(None) if self._tracer is not None else _NOWHERE
        return carried(outputs, current or context_in(cause))

    # The spans of the engines

    def task(self, record: Record, group: str, deliveries: int) -> AbstractContextManager[Span]:
        """Open the span of one try of a task. `describe` names the task once its record has been read."""
        if self._tracer is None:
            return _NOTHING
        attributes: Attributes = {
            "messaging.system": "kafka",
            "messaging.operation.name": "process",
            "messaging.operation.type": "process",
            "messaging.destination.name": record.topic,
            "messaging.destination.partition.id": str(record.partition),
            "messaging.kafka.offset": record.offset,
            "messaging.consumer.group.name": group,
            "convoy.task.deliveries": deliveries,
        }
        return self.begin("convoy.task", record.headers, SpanKind.CONSUMER, attributes)

    def describe(self, task: Task) -> None:
        if self._tracer is None:
            return
        span = get_current_span()
        span.update_name(f"convoy.task {task.role}")
        span.set_attributes(
            {
                "convoy.job.id": task.job_id,
                "convoy.task.id": task.task_id,
                "convoy.task.round": task.round,
                "convoy.task.role": task.role,
                "convoy.task.kind": type(task.work).__name__,
                "convoy.task.path": task.path,
            }
        )

    def write(self, group: str, outputs: Sequence[Outgoing]) -> AbstractContextManager[Span]:
        """Open the span for writing a task's outputs, below the task's span."""
        if self._tracer is None or not outputs:
            return _NOTHING
        attributes: Attributes = {
            "messaging.system": "kafka",
            "messaging.operation.name": "send",
            "messaging.operation.type": "send",
            "messaging.batch.message_count": len(outputs),
            "messaging.consumer.group.name": group,
            "convoy.write.topics": sorted({output.topic for output in outputs}),
        }
        return self.begin("convoy.write", outputs[0].headers, SpanKind.PRODUCER, attributes)


OFF = Tracing()
"""The tracing that records nothing."""


@contextmanager
def _span(
    tracer: Tracer,
    name: str,
    parent: Context | None,
    kind: SpanKind,
    attributes: Attributes,
    error_of: Callable[[BaseException], str] = _name_of,
) -> Iterator[Span]:
    """Open a span and make it current. An error is recorded by its kind, never by its text."""
    span = tracer.start_span(name, parent, kind, attributes)
    with use_span(span, end_on_exit=True, record_exception=False, set_status_on_exception=False):
        try:
            yield span
        except (Exception, asyncio.CancelledError) as error:
            _fail(span, error_of(error))
            raise


def _fail(span: Span, error: str) -> None:
    span.set_status(StatusCode.ERROR)
    span.set_attribute("error.type", error)
