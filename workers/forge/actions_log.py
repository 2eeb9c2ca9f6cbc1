"""Finds the failing part of a job's log, for the Actions of GitHub and Gitea."""

import re

from codeconvoy.schemas.text.excerpts import last_lines, without_colours
from codeconvoy.workers.forge.api import LOG_CHARS
from codeconvoy.workers.forge.protocol import CheckOutput

_TIMESTAMP = re.compile(r"(?m)^\ufeff?\d{4}-\d\d-\d\dT[\d:.]+Z ")
_ERROR = re.compile(r"(?:##\[error\]|\N{CROSS MARK} +Failure - Main ).*")


def job_output(log: str) -> CheckOutput:
    """Return the log of a GitHub or Gitea Actions job, with an excerpt that ends at its last error.

    Timestamps and colours are removed. The lines after the last error are only the job's clean-up.
    """
    log = without_colours(_TIMESTAMP.sub("", log))
    end = max((error.end() for error in _ERROR.finditer(log)), default=len(log))
    return CheckOutput(last_lines(log[:end], LOG_CHARS), log)
