"""Parses a submission: one command, or one job with the fields of a job file, as JSON."""

import json
from functools import partial

from codeconvoy.orchestrator.job_file.job_yaml import SMALLER_JOB, refuse_markup, unique_fields
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text.file_limits import MAX_JOB_BYTES, check_size, parse_limited

_ONE_JOB = "Submit one job a record, on one line if your tool cuts at line ends: `jq -c . job.json`"


def decode_submission(text: bytes) -> object:
    """Return the JSON value of a submission.

    Raises:
        BadInput: it is too large, or not one JSON value.
    """
    if not text.strip():
        raise BadInput("job", "the record is empty", "Submit a job; `convoy cancel` ends one")
    if text.startswith(b"\0"):
        reason = "it begins with a zero byte, like the prefix that a schema registry's serializer adds"
        raise BadInput("job", reason, "Send plain JSON in UTF-8, with a serializer for strings or bytes")
    try:
        decoded = check_size(text, MAX_JOB_BYTES).decode("utf-8-sig")
        raw = parse_limited(partial(json.loads, object_pairs_hook=unique_fields), decoded)
    except UnicodeDecodeError as error:
        raise BadInput("job", f"it is not UTF-8 (byte {error.start})", "Encode it as UTF-8") from error
    except json.JSONDecodeError as error:
        refuse_markup(error.doc)
        raise BadInput("job", f"it is not JSON: {error}", _ONE_JOB) from error
    except ValueError as error:
        raise BadInput("job", str(error), SMALLER_JOB) from error
    if isinstance(raw, list):
        raise BadInput("job", "it is an array", "Submit each job as a record of its own: `jq -c '.[]'`")
    return raw
