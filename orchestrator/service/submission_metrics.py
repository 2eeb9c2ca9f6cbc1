"""The Prometheus counter of accepted and refused submissions.

It counts the answers, since both the consumer of `submissions` and the job's fold can refuse one.
"""

from collections.abc import Sequence

from prometheus_client import CollectorRegistry, Counter

from codeconvoy.schemas.submissions import SubmissionAnswer
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.protocol import Outgoing


class SubmissionMetrics:
    """Counts submissions as accepted or refused, from the answers that this process writes.

    Each answer is written by one process, so the sum over all processes is right.
    """

    def __init__(self, registry: CollectorRegistry, topics: Topics) -> None:
        self._topic = topics.submission_answers
        text = "Submitted jobs and commands, by their answer"
        submissions = Counter("convoy_submissions", text, ["outcome"], registry=registry)
        self._accepted = submissions.labels("accepted")
        self._refused = submissions.labels("refused")

    def count(self, outputs: Sequence[Outgoing]) -> None:
        for output in outputs:
            if output.topic == self._topic:
                answer = decoding.from_json(output.value, type=SubmissionAnswer)
                counter = self._accepted if answer.job_id else self._refused
                counter.inc()
