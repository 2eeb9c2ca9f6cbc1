"""Decides what one run of a finder has listed.

An exit status alone means nothing: mypy exits with 1 if it finds problems, and grep if it finds none. So the
problems are read from the output, and an empty list counts only if the run shows that it was complete.
"""

import posixpath
import re
from collections.abc import Collection, Container, Mapping, Sequence
from dataclasses import dataclass, field

from codeconvoy.schemas.errors import UnreadableFinder
from codeconvoy.schemas.excerpts import MAX_CAUSE_CHARS, without_colours
from codeconvoy.schemas.problems import MAX_PROBLEM_CHARS, Problem
from codeconvoy.workers.tasks.checks.finder.printed_paths import PrintedPaths
from codeconvoy.workers.tasks.checks.finder.report_formats import read_report
from codeconvoy.workers.tasks.checks.finder.text_formats import MAX_LINE_CHARS, Resolve, is_pytest, read_text

_FIRST_SHELL_STATUS = 124
"""A status of at least this means a timeout, a program that could not start, or a signal."""
_REWRITTEN = "the finder rewrites this file; run it, and keep what it writes"
_NO_MATCH = (1, 123)
"""The status of a search without a match, and that of xargs after one."""
_SEARCH = re.compile(r"(?:^|[\s|;&(/])(?:[efzu]?grep|rg|ag|ack|ast-grep)\s[^;&]*$")
_QUOTED = re.compile(r"""'[^']*'|"(?:[^"\\]|\\.)*"|\\.|\d?>&\d""")
_TASK_RUNNER = re.compile(
    r"(?:cd \S+ && )?(?:make|npm|pnpm|yarn|bun|just|task|tox|nox|mvn|\S*gradlew?)\b[^|;]*"
)
"""These print much, but pass on the failure of what they run."""
_CHAIN = re.compile(r"&&|^(?:\./|(?:ba)?sh )|\.sh\b")
_ENTER_FOLDER = re.compile(r"\bcd \S+ *&& *")
_CUT_OFF = re.compile(r"\|\s*(?:head|tail)\b")
_PLACE = re.compile(r"""(?<![^\s"'=(\[,:])([^\s"'=(\[,:]+)(?::\d+\b(?!.*\bnote: )|\(\d+,\d+\)|",)""")
"""A path with a line number, or as a value in JSON."""
_REPORT_NAME = re.compile(r"[\w./-]+\.(?:sarif|xml|json)\b")

_CRASH = re.compile(
    r"^(?:Traceback \(most recent call last\):|INTERNALERROR>.*|Oops! Something went wrong!.*|panic: .*"
    r"|thread '.*' .*panicked at .*|error: internal compiler error.*|fatal: .*|FATAL ERROR: .*|Node\.js v\d.*"
    r"|Killed|Segmentation fault.*|Exception in thread .*|\S+: error: INTERNAL ERROR.*"
    r"|\S+: No module named .*"
    r"|\S*sh: (?:line )?(?:\d+: )?\S+: (?:(?:command )?not found|Permission denied|No such file.*)"
    r"|(?:grep|rg|find|xargs): (?!warning|.*binary file matches).*)$",
    re.MULTILINE,
)
_FAILURE = re.compile(
    r"^(?:\S+: )?(?:error|usage|npm (?:error|ERR!)|ruff failed)\b.*", re.IGNORECASE | re.MULTILINE
)
_COUNTED_FAILURES = re.compile(
    r"\b[1-9]\d* (?:errors?|problems?|issues?|failed|failures?|findings?|violations?)\b", re.IGNORECASE
)
_SUCCESS = re.compile(
    r"^\W*(?:success|ok|done|clean|all (?:\w+ ){0,2}(?:passed|good|done|clean|use Prettier)|finished"
    r"|(?:checked|scanned) \d)|\b(?:no|0) (?:\w+ )?(?:issue|error|problem|finding|violation)s?\b"
    r"|\d passed\b|already formatted|left unchanged|rated at 10\.00/10|\.\.\.Passed$|BUILD SUCCESS",
    re.IGNORECASE | re.MULTILINE,
)
_STOPPED_EARLY = re.compile(
    r"\(errors prevented further checking\)$|^!+ (?:Interrupted|stopping after)|^error: could not compile "
    r"|^vet: |: too many errors$",
    re.MULTILINE,
)
_SYNTAX_ERROR = re.compile(
    r"(?:error )?Parsing error|invalid-syntax|E999 |error TS1[01]\d\d: .*(?:expected|Unterminated)"
    r"|pytest can't collect |error: .* \[syntax\]$"
    r"|error: (?:expected (?:one of|item|expression|identifier|`)|this file contains an unclosed delimiter"
    r"|(?:unexpected|mismatched) closing delimiter)|syntax error: |expected .*, found '"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class FinderRun:
    """A finder that has run to its end, with its whole output."""

    command: str
    status: int
    stdout: str
    stderr: str = ""
    directory: str = ""
    """The folder in which it started, from the top of the repository."""
    root: str = ""
    """The absolute path of the repository, as the finder saw it."""
    reports: Mapping[str, bytes] = field(default_factory=dict)
    """The files of `named_reports` that the finder has written."""
    rewritten: Sequence[str] = ()
    """The files of the repository that it has changed in its copy."""


@dataclass(frozen=True, slots=True)
class ProblemList:
    """The problems of one tree."""

    problems: Sequence[Problem]
    is_partial: bool = False
    """The finder has stopped early or skipped a file, as after a syntax error. It may hide others."""
    may_be_chain: bool = False
    """The finder may run several tools, of which the first with a problem hides the others."""


def is_syntax_error(problem: Problem) -> bool:
    """Return whether a problem keeps the finder from reading its file."""
    return _SYNTAX_ERROR.match(problem.text) is not None


def named_reports(command: str, directory: str, files: Container[str]) -> list[str]:
    """Return the files to which a finder's command may write a report, from the top of the repository."""
    paths = (posixpath.normpath(posixpath.join(directory, name)) for name in _REPORT_NAME.findall(command))
    return [path for path in dict.fromkeys(paths) if path not in files and not path.startswith(("/", ".."))]


def read_listing(run: FinderRun, files: Collection[str]) -> ProblemList:
    """Return the problems that a finder has listed in a tree with these files, ordered by path and line.

    Raises:
        UnreadableFinder: it has crashed, or its output can't be read.
    """
    stdout, stderr = without_colours(run.stdout), without_colours(run.stderr)
    if not 0 <= run.status < _FIRST_SHELL_STATUS:
        raise UnreadableFinder(f"it ended with status {run.status}{_quote(stderr, stdout)}")
    resolve = PrintedPaths(files, run.command, run.directory, run.root).resolve
    reported = _read_reports([*run.reports.values()], resolve)
    if reported is None:
        reported = _read_reports([stdout.encode(errors="replace")], resolve)
    # Failing tests print tracebacks, and a report may quote anything.
    is_quoting = reported is not None or is_pytest(stdout)
    if crash := _CRASH.search(stderr) or (not is_quoting and _CRASH.search(stdout)):
        raise UnreadableFinder(
            f"it crashed{_quote(stderr if crash[0].startswith('Traceback') else '', crash[0])}"
        )
    if reported is None:
        problems = read_text(stdout, resolve) + read_text(stderr, resolve, is_stderr=True)
    else:
        problems = reported
    problems += [Problem(path, 0, _REWRITTEN) for path in run.rewritten]
    if not problems:
        _require_clean_run(run, stdout if reported is None else "", stderr, resolve)
    problems = sorted(map(_shorten, problems), key=lambda problem: (problem.path, problem.line))
    command = _ENTER_FOLDER.sub("", _QUOTED.sub("x", run.command))
    has_stopped = bool(_CUT_OFF.search(command)) or any(map(_STOPPED_EARLY.search, (stdout, stderr)))
    return ProblemList(
        problems,
        is_partial=bool(problems) and (has_stopped or any(map(is_syntax_error, problems))),
        may_be_chain=bool(_CHAIN.search(command) or _TASK_RUNNER.fullmatch(command)),
    )


def _read_reports(contents: Sequence[bytes], resolve: Resolve) -> list[Problem] | None:
    reports = [parsed for content in contents if (parsed := read_report(content, resolve)) is not None]
    return [problem for report in reports for problem in report] if reports else None


def _require_clean_run(run: FinderRun, stdout: str, stderr: str, resolve: Resolve) -> None:
    if (
        run.status in _NO_MATCH
        and _SEARCH.search(_QUOTED.sub("x", run.command))
        and not (stdout + stderr).strip()
    ):
        return
    if run.status:
        reason = f"it failed with status {run.status} and named no problem{_quote(stderr, stdout)}"
        is_silent = not (stdout + stderr).strip() or any(map(_SEARCH.search, stdout.split("\n")[-3:]))
        hint = ". If a search in it has found nothing, put `|| true` after that search"
        raise UnreadableFinder(reason + hint * is_silent)
    # The status of a pipeline is that of its last command, so 0 is no proof.
    for output in (stderr, stdout):
        if failure := _FAILURE.search(output) or _COUNTED_FAILURES.search(output):
            line = output[output.rfind("\n", 0, failure.start()) + 1 :].partition("\n")[0]
            raise UnreadableFinder(f"it reported a failure but named no problem{_quote(line)}")
    if is_pytest(stdout):  # its warnings name places
        return
    remedy = "Make it print 'path:line: text', paths, SARIF or JUnit, and nothing if no problem is left"
    # Warnings in an unknown format leave the status at 0, and a wrapper may still print "Done".
    for line in stdout.split("\n"):
        if any(resolve(match[1]) for match in _PLACE.finditer(line[:MAX_LINE_CHARS])):
            raise UnreadableFinder(f"it names a place in a form that can't be read{_quote(line)}", remedy)
    if stdout.strip() and not (_SUCCESS.search(stdout) or _TASK_RUNNER.fullmatch(run.command)):
        raise UnreadableFinder(f"its output names no file of the repository{_quote(stdout)}", remedy)


def _quote(*outputs: str) -> str:
    last = next((text.strip().rpartition("\n")[2] for text in outputs if text.strip()), "")
    return f" ({last[:MAX_CAUSE_CHARS]!r})" if last else ""


def _shorten(problem: Problem) -> Problem:
    text, detail = (" ".join(words.split())[:MAX_PROBLEM_CHARS] for words in (problem.text, problem.detail))
    return Problem(problem.path, max(0, min(problem.line, 2**31)), text, detail)
