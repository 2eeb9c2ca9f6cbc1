"""How processes log: lines on stderr, without secrets."""

import logging
import re
import sys
import threading
import time
import traceback
from collections.abc import Callable
from contextvars import ContextVar
from typing import override

from codeconvoy.workers.credentials.redact import Redact

COMPONENT: ContextVar[str] = ContextVar("component", default="convoy")
"""The component of the fleet that the present task or thread works for: several may share a process."""
FORMAT = "%(asctime)s %(levelname)s %(component)s %(name)s %(message)s"
TRACED_FORMAT = f"{FORMAT}%(trace)s"
QUIET_SECONDS = 30.0
MAX_REMEMBERED = 1_000
logger = logging.getLogger(__name__)
EXPORTERS = (
    "opentelemetry.exporter.otlp.proto.http.trace_exporter",
    "opentelemetry.sdk._shared_internal",
)
"""The loggers of the span exporter, which logs each batch that it could not send."""
_NUMBERS = re.compile(r"\d+")


class Unrepeated(logging.Filter):
    """Lets a message through only once in a while: a client that can't reach its broker logs that hundreds of
    times a second. Messages that differ only in numbers count as the same."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__()
        self._clock = clock
        self._last: dict[tuple[str, str], float] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether the message was not let through within `QUIET_SECONDS`."""
        now = self._clock()
        key = (record.name, _NUMBERS.sub("#", record.getMessage()))
        if now - self._last.get(key, -QUIET_SECONDS) < QUIET_SECONDS:
            return False
        if len(self._last) >= MAX_REMEMBERED:
            self._last.clear()
        self._last[key] = now
        return True


def _name_component(record: logging.LogRecord) -> bool:
    """Set a log record's `component` to the component that logs it. Return True, so no record is dropped."""
    record.component = COMPONENT.get()
    return True


class Discreet(logging.Formatter):
    """A log formatter that redacts secrets from each line, and from its traceback."""

    def __init__(self, redact: Redact, form: str = FORMAT) -> None:
        super().__init__(form, defaults={"component": "convoy"})
        self._redact = redact

    @override
    def format(self, record: logging.LogRecord) -> str:
        return self._redact(super().format(record))


def log_to_stderr(level: str, redact: Redact, traced: logging.Filter | None = None) -> None:
    """Set up logging to stderr from `level` on, without secrets.

    An exception that ends a thread is logged too. Repeated lines of the Kafka client and the span exporter
    are suppressed. The filter `traced` gives each record its `trace`, which ends its line.
    """
    handler = logging.StreamHandler(sys.stderr)
    line_format = FORMAT if traced is None else TRACED_FORMAT
    handler.setFormatter(Discreet(redact, line_format))
    handler.addFilter(_name_component)
    if traced is not None:
        handler.addFilter(traced)
    if level == "debug":  # the debug lines of libraries would drown ours, and may quote a prompt
        logging.getLogger("codeconvoy").setLevel(logging.DEBUG)
        level = "info"
    logging.basicConfig(level=level.upper(), handlers=[handler])
    if level.upper() == "INFO":  # it logs each request, and a pull request is polled for days
        logging.getLogger("httpx2").setLevel(logging.WARNING)
    threading.excepthook = _thread_ended
    kafka_client().setLevel(logging.NOTSET)
    for logger in (kafka_client(), *map(logging.getLogger, EXPORTERS)):
        logger.addFilter(Unrepeated())


def _thread_ended(args: threading.ExceptHookArgs) -> None:
    name = args.thread.name if args.thread is not None else "unknown"
    # A client in C may have raised an object that is not an exception: it can't be formatted as one.
    stack = "".join(traceback.format_tb(args.exc_traceback))
    logger.error("thread %s has ended: %r\n%s", name, args.exc_value or args.exc_type, stack)


def kafka_client() -> logging.Logger:
    return logging.getLogger("codeconvoy.workers.runtime.bus.kafka.client")
