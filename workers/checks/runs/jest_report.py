"""Parses the report of `jest --json`. Its tests get the names that jest-junit gives them."""

import json
import posixpath

import msgspec

from codeconvoy.schemas.errors import InvalidReport
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.checks.runs.junit import FailedCase, JunitReport, ReportedTest, Result, shorten_name
from codeconvoy.workers.sandbox.bubblewrap import CHECKOUT_PATH

_RESULTS: dict[str, Result] = {"passed": "passed", "failed": "failed"}
"""All other states, such as `pending` and `todo`, count as skipped."""


class _Test(msgspec.Struct, rename="camel"):
    full_name: str
    status: str
    failure_messages: list[str] | None = None


class _File(msgspec.Struct, rename="camel"):
    name: str
    status: str
    assertion_results: list[_Test]
    message: str = ""


class _Run(msgspec.Struct, rename="camel"):
    test_results: list[_File]


def parse_jest_report(content: bytes, path: str = "", project: str = "") -> JunitReport:
    """Parse the report of `jest --json` at `path`. Test files are named relative to the report's folder.

    Raises:
        InvalidReport: with the reason.
    """
    try:
        # JavaScript allows half a surrogate pair in a test's name, which UTF-8 and msgspec don't.
        valid = json.dumps(json.loads(content), ensure_ascii=False).encode(errors="replace")
        run = decoding.from_json(valid, type=_Run)
    except (ValueError, RecursionError) as error:
        raise InvalidReport(f"it is not the JSON of Jest: {error!s:.200}") from error
    folder = posixpath.join(CHECKOUT_PATH, posixpath.dirname(path), "")
    results = []
    cases = []
    for file in run.test_results:
        group = shorten_name(file.name.removeprefix(folder).removeprefix(f"{CHECKOUT_PATH}/"))
        listed = file.assertion_results
        if file.status == "failed" and all(one.status != "failed" for one in listed):
            listed = [*listed, _Test(group, "failed", [file.message])]  # it does not load, or a hook fails
        for one in listed:
            test = ReportedTest(group, shorten_name(one.full_name), "jest", path, project)
            results.append((test, _RESULTS.get(one.status, "skipped")))
            if one.status == "failed":
                cases.append(FailedCase(test, group, group, 0, "", one.failure_messages or []))
    return JunitReport.of(results, cases)
