"""Validates a job's owner and labels, which go into metrics, lists and every update."""

import re
from collections.abc import Iterator

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.record import LABEL
from codeconvoy.schemas.job_spec import JobSpec

MAX_LABELS = 10
MAX_CHARS = 100
_LABEL_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/-]{0,62}")


def owner_problems(spec: JobSpec) -> Iterator[BadInput]:
    yield from _text_problems("owner", spec.owner)
    if spec.owner.startswith("("):
        yield BadInput("owner", "names in parentheses are reserved for metrics", "Leave the parentheses out")
    own = [name for name in spec.labels if not (spec.group and name == LABEL)]
    if len(own) > MAX_LABELS:
        yield BadInput("labels", f"{len(own)} are more than {MAX_LABELS}", "Use fewer")
    for name, value in spec.labels.items():
        if _LABEL_NAME.fullmatch(name):
            yield from _text_problems(f"labels[{name!r}]", value)
        else:
            remedy = "Use 1 to 63 letters, digits and . _ / -, a letter or digit first"
            yield BadInput("labels", f"{name[:MAX_CHARS]!r} is not a label's name", remedy)


def _text_problems(field: str, text: str) -> Iterator[BadInput]:
    if len(text) > MAX_CHARS:
        yield BadInput(field, f"it has {len(text):,} characters, more than {MAX_CHARS}", "Shorten it")
    elif not text.isprintable() or text != text.strip():
        yield BadInput(field, f"{text!r} has an unprintable character, or a space at an end", "Remove that")
