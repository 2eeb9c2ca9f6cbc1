"""Parses a submission: one command, or one job with the fields of a job file, as JSON."""

import json
from typing import Any

from codeconvoy.orchestrator.job_file.job_yaml import MAX_BYTES, unique_fields
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_decoding import as_spec
from codeconvoy.schemas.job_spec import JobSpec

_ONE_JOB = "Submit one job a record, on one line if your tool cuts at line ends: `jq -c . job.json`"


def parse_json(text: bytes) -> JobSpec:
    """The job that JSON text asks for. Its values are not checked, only their types.

    Raises:
        BadInput: it is not JSON or not a job; the field is the part that is wrong.
    """
    return as_spec(decode_submission(text))


def decode_submission(text: bytes) -> object:
    """Return the JSON value of a submission.

    Raises:
        BadInput: it is too large, or not one JSON value.
    """
    if len(text) > MAX_BYTES:
        reason = f"it has {len(text):,} bytes, more than {MAX_BYTES:,}"
        raise BadInput("job", reason, "Use globs instead of long lists")
    if not text.strip():
        raise BadInput("job", "the record is empty", "Submit a job; `convoy cancel` ends one")
    raw = _decoded(text)
    if isinstance(raw, list):
        raise BadInput("job", "it is an array", "Submit each job as a record of its own: `jq -c '.[]'`")
    return raw


def _decoded(text: bytes) -> Any:
    try:
        return json.loads(text.decode("utf-8-sig"), object_pairs_hook=unique_fields)
    except UnicodeDecodeError as error:
        raise BadInput("job", f"it is not UTF-8 (byte {error.start})", "Encode it as UTF-8") from error
    except RecursionError as error:
        raise BadInput("job", "it nests too deeply", "Use the fields of a job file") from error
    except ValueError as error:
        raise BadInput("job", f"it is not JSON: {error}", _ONE_JOB) from error
