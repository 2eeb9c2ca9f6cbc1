"""Prometheus metrics of the model calls of a process. No job id, path or prompt is a label."""

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

from codeconvoy.workers.llm.prompt import Prompt
from codeconvoy.workers.llm.wasted_calls import MovedCalls
from codeconvoy.workers.runtime.engine.metrics import CALL_BUCKETS


class ModelMetrics:
    """The metrics of all model calls in one process, in one registry."""

    def __init__(self, registry: CollectorRegistry) -> None:
        def counter(name: str, text: str, *labels: str) -> Counter:
            return Counter(f"convoy_{name}", text, labels, registry=registry)

        def histogram(name: str, text: str) -> Histogram:
            return Histogram(f"convoy_{name}", text, ["model"], registry=registry, buckets=CALL_BUCKETS)

        self.spent = counter(
            "model_spent_usd",
            "Dollars by role and model: reported by the server (told), or assumed for lack of usage or price",
            *("role", "model", "how"),
        )
        self.tokens = counter(
            "model_tokens",
            "Tokens by role and model: read (in), read from the server's cache (cached), and written (out)",
            *("role", "model", "kind"),
        )
        self.calls = counter("model_calls", "HTTP requests to models, by outcome", "model", "outcome")
        self.seconds = histogram("model_call_seconds", "Duration of a request to a model, in seconds")
        self.line_seconds = histogram("rate_limit_wait_seconds", "Seconds that a rate limit held a request")
        self.replies = counter(
            "recorded_replies",
            "Calls answered from a recorded reply (hit) or by an equal call (wait), made (miss), or made "
            "without Redis (away)",
            "how",
        )
        for how in ("hit", "wait", "miss", "away"):
            self.replies.labels(how)
        self.kept = counter(
            "kept_calls",
            "Stored calls: kept, kept without an oversized text (too_large), dropped due to too many at "
            "once, or not kept without Redis (away)",
            "how",
        )
        self.flaws = counter("answer_flaws", "Answers of models that were not accepted, by flaw", "flaw")
        self.failovers = counter(
            "provider_failovers",
            "Failovers to the next provider, by cause",
            *("provider", "following", "why"),
        )
        self.left_out = counter(
            "prompt_files_left_out",
            "Files that did not fit into a prompt: named by its task (shown), or of its map (mapped)",
            "of",
        )
        self.budget = counter(
            "budget",
            "Calls that waited for others, were paused at a daily ceiling, were refused as nothing was left, "
            "or stay unsettled and are estimated; budgets opened, and rebuilt from the log",
            "what",
        )
        self.breakers = Gauge(
            "convoy_breaker_state",
            "1 for the state that a model's circuit breaker is in, 0 for the others",
            ["provider", "state"],
            registry=registry,
        )
        self.shared = Gauge(
            "convoy_shared_limits",
            "1 while circuit breakers and rate limits are shared through Redis, 0 while they are local",
            registry=registry,
        )
        self.shared.set(1)
        self.moved = MovedCalls(registry)

    def count_left_out(self, prompt: Prompt) -> None:
        self.left_out.labels("shown").inc(prompt.files_left_out)
        self.left_out.labels("mapped").inc(prompt.unmapped)
