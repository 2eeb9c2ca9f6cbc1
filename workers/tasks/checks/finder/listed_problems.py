"""Decides what one run of a finder has listed.

An exit status alone means nothing: mypy exits with 1 if it finds problems, and grep if it finds none. So the
problems are read from the output, and an empty list counts only if the run shows that it was complete.
"""

import posixpath
import re
import shlex
from collections.abc import Collection, Container, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import pairwise
from textwrap import dedent

from msgspec.structs import replace

from codeconvoy.schemas.errors import UnreadableFinder
from codeconvoy.schemas.excerpts import MAX_CAUSE_CHARS, without_colours
from codeconvoy.schemas.problems import MAX_NOTES_CHARS, MAX_PROBLEM_CHARS, Problem
from codeconvoy.workers.tasks.checks.finder.pipes import BROKEN_PIPE, PipeStage, without_quotes
from codeconvoy.workers.tasks.checks.finder.printed_paths import FILE_NAME, PrintedPaths, Resolve
from codeconvoy.workers.tasks.checks.finder.pytest_output import pytest_span
from codeconvoy.workers.tasks.checks.finder.report_formats import read_report
from codeconvoy.workers.tasks.checks.finder.sections import Section, joined, split_output
from codeconvoy.workers.tasks.checks.finder.text_formats import read_text
from codeconvoy.workers.tasks.checks.finder.totals import printed_total

_FIRST_SHELL_STATUS = 124
"""A status of at least this means a timeout, a program that could not start, or a signal."""
_NOT_STARTED = (126, 127)
_TERMINATED = 143
_FILTERED = "The finder's filter drops this problem, but it keeps the tool from checking everything."
_REWRITTEN = "the finder rewrites this file; run it, and keep what it writes"
_FORMATS = "Make it print 'path:line: text', paths, SARIF or JUnit, and nothing if no problem is left"
_NO_MATCH = (1, 123)
"""The status of a search without a match, and that of xargs after one."""
_SEARCH = re.compile(r"(?:^|[\s|;&(/])(?:[efzu]?grep|rg|ag|ack|ast-grep)\s[^;&]*$")
_LAST_SEARCH = re.compile(r"^[^!]*(?<!\|)\|\s*(?:[ef]?grep|rg)(\s[^|;&)\n]*)$")
_INVERTED = re.compile(r"\s(?:-[a-zA-Z]*v|--invert-match)")
_TASK_RUNNER = re.compile(
    r"(?:cd \S+ && )?(?:make|npm|pnpm|yarn|bun|(?:npx )?turbo|just|task|tox|nox|mvn|\S*gradlew?)\b[^|;]*"
)
"""These print much, but pass on the failure of what they run."""
_CHAIN = re.compile(r"&&|^(?:\./|(?:ba)?sh )|\.sh\b")
_ENTER_FOLDER = re.compile(r"\bcd \S+ *&& *")
_WRITES_FILE = re.compile(r">(?!>|\s*/dev/null)|\s(?:-o|--output(?:-file)?)[ =]")
_LAST_FILTER = re.compile(r"(?:^|\|)\s*(?:git grep|[ef]?grep|rg|[gm]?awk|sed|sort|cut|jq)\s[^|]*$")
_CUT_OFF = re.compile(r"\|\s*(?:head|tail)\b")
_CONFIGURATION = re.compile(r"(?:\.(?:ini|cfg)|pyproject\.toml|Cargo\.toml|go\.mod|tsconfig[\w.]*\.json)$")
_PLACE = re.compile(
    r"""(?<![^\s"'=(\[,:])([^\s"'=(\[,:]+)(?::\d+\b(?!.*\b(?:note|information): )|\(\d+,\d+\)|",)"""
)
"""A path with a line number, or as a value in JSON."""
_REPORT_NAME = re.compile(r"[\w./-]+\.(?:sarif|xml|json)\b")

_CRASH = re.compile(
    r"^(?:Traceback \(most recent call last\):|INTERNALERROR>.*|Oops! Something went wrong!.*|panic: .*"
    r"|thread '.*' .*panicked at .*|error: internal compiler error.*|fatal: .*|FATAL ERROR: .*|Node\.js v\d.*"
    r"|Killed|Segmentation fault.*|Exception in thread .*|\S+: error: INTERNAL ERROR.*"
    r"|\S+: No module named .*|ruff failed"
    r"|\S*sh: (?:line )?(?:\d+: )?\S+: (?:(?:command )?not found|Permission denied|No such file.*)"
    r"|\S*sh: (?:line )?(?:\d+: )?cd: .*|g?make\S*: .* Error 12[67] \(ignored\)"
    r"|(?:grep|rg|find|xargs): (?!warning|.*binary file matches).*)$",
    re.MULTILINE,
)
_FAILURE = re.compile(
    r"^(?:\S+: )?(?:error|usage|npm (?:error|ERR!)|No Python files found)\b.*", re.IGNORECASE | re.MULTILINE
)
_RUNNER_LOG = re.compile(
    r"^(?:npm \w|Error: ERR_PNPM_RECURSIVE|\W*\"pnpm recursive|\W*ELIFECYCLE|\$ |\w*make\S*: \*\*\*"
    r"|(?:\S+#\S+:)? +(?:ERROR|WARNING)  ).*",
    re.MULTILINE,
)
"""A task runner only repeats the status of its tool."""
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
    r"|^vet: |: too many errors$|^compilation terminated|too many errors emitted"
    r"|ERR_PNPM_RECURSIVE_\w+_FIRST_FAIL",
    re.MULTILINE,
)
_SKIPS_FILE = re.compile(r"(?:error )?Parsing error|invalid-syntax|E999 |E0001: ")
"""The syntax errors of tools that still check all other files."""
_SYNTAX_ERROR = re.compile(
    rf"{_SKIPS_FILE.pattern}|error TS1[01]\d\d: .*(?:expected|Unterminated|Invalid character)"
    r"|error TS(?:143[4-9]|138[12]|1700[28]): "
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
    stages: Sequence[PipeStage] = ()
    ignored: Sequence[tuple[str, int]] = ()
    """Each command before `;` or `|| true`, with its highest status."""
    packages: Mapping[str, str] = field(default_factory=dict)
    """The name of the npm package in each folder that has one."""


@dataclass(frozen=True, slots=True)
class ProblemList:
    """The problems of one tree."""

    problems: Sequence[Problem]
    is_partial: bool = False
    """The finder has stopped early or skipped a file, as after a syntax error. It may hide others."""
    may_be_chain: bool = False
    """The finder may run several tools, of which the first with a problem hides the others."""
    own_total: int | None = None
    """The total that the finder has printed, if it differs from the number of problems."""
    unfiltered: Sequence[Problem] = ()
    """What the tools in its pipes have listed."""
    command: str = ""
    """Lists the problems again, from the top of the repository."""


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
    paths = PrintedPaths(files, run.command, run.directory, run.root, run.packages)
    sections, logged = split_output(run.stdout, paths), split_output(run.stderr, paths)
    stdout, stderr = joined(sections), joined(logged)
    if not 0 <= run.status < _FIRST_SHELL_STATUS:
        raise UnreadableFinder(f"it ended with status {run.status}{_quote(stderr, stdout)}")
    reported = _read_reports([*run.reports.values()], paths.resolver())
    if reported is None:
        reported = _read_reports([_encode(run.stdout)], paths.resolver())
    _require_no_crash(stderr)
    if reported is None:
        _require_no_crash(_without_pytest(sections))
        problems = _read_sections(sections, paths) + _read_sections(logged, paths, is_stderr=True)
    else:
        problems = reported
    problems = [*map(_shorten, problems), *(Problem(path, 0, _REWRITTEN) for path in run.rewritten)]
    total = printed_total(f"{stdout}\n{stderr}")
    own_total = None if total == len(problems) else total

    tools = [_read_stage(stage, paths, stderr, has_result=bool(problems)) for stage in run.stages]
    unfiltered = [problem for listed, _ in tools for problem in listed]
    has_stopped = _has_stopped("\n".join((stdout, stderr, *(output for _, output in tools))))
    problems += (stops := _filtered_stops(run, problems, unfiltered, has_stopped))
    _require_no_ignored_failure(run, stderr, has_result=bool(problems or unfiltered))
    if not problems and not (total and total == len(unfiltered) and _excludes(run)):
        _require_whole_pipe(run, unfiltered, has_stopped)
        stderr = _RUNNER_LOG.sub("", stderr) if unfiltered else stderr
        _require_clean_run(run, sections if reported is None else [], stderr, paths)
        if total:
            raise UnreadableFinder(f"its own total is {total:,}, but it named no problem", _FORMATS)
    if not problems:
        _require_no_broken_pipe(run)  # last, since a reader that has failed breaks its pipe too
    problems.sort(key=lambda problem: (problem.path, problem.line))
    command = _ENTER_FOLDER.sub("", without_quotes(run.command))
    has_stopped = has_stopped or bool(stops or _CUT_OFF.search(command))
    return ProblemList(
        problems,
        is_partial=bool(problems) and (has_stopped or any(map(is_syntax_error, problems))),
        may_be_chain=bool(_CHAIN.search(command) or _TASK_RUNNER.fullmatch(command)),
        own_total=own_total,
        unfiltered=unfiltered,
        command=f"cd {shlex.quote(run.directory)}\n" * bool(run.directory) + run.command,
    )


def _read_sections(sections: list[Section], paths: PrintedPaths, *, is_stderr: bool = False) -> list[Problem]:
    return [
        problem
        for folder, lines in sections
        for problem in read_text(lines, paths.resolver(folder), is_stderr=is_stderr)
    ]


def _read_reports(contents: Sequence[bytes], resolve: Resolve) -> list[Problem] | None:
    reports = [parsed for content in contents if (parsed := read_report(content, resolve)) is not None]
    return [problem for report in reports for problem in report] if reports else None


def _encode(output: str) -> bytes:
    return without_colours(output).encode(errors="replace")


def _without_pytest(sections: list[Section]) -> str:
    """Failing tests print tracebacks, and pytest's warnings name places."""
    return joined([section for section in sections if pytest_span(section.lines) is None])


def _has_stopped(output: str) -> bool:
    has_turbo_stopped = " ERROR  run failed" in output and "but continuing" not in output
    return has_turbo_stopped or bool(_STOPPED_EARLY.search(output))


# Pipes ----------------------------------------------------------------------------------------------


def _read_stage(
    stage: PipeStage, paths: PrintedPaths, stderr: str, *, has_result: bool
) -> tuple[list[Problem], str]:
    """Return the problems and the text that a tool has written into a pipe, if they explain its status."""
    is_search = bool(_SEARCH.search(without_quotes(stage.command)))
    if stage.status == BROKEN_PIPE or (is_search and stage.status in (0, *_NO_MATCH)):
        return [], ""
    sections, resolve = split_output(stage.output, paths), _lenient(paths.resolver())
    output, problems = joined(sections), _read_reports([_encode(stage.output)], resolve)
    if problems is None:
        _require_no_crash(_without_pytest(sections))
        problems = []
        for folder, lines in sections:
            with suppress(UnreadableFinder):  # the next stage may make it readable
                problems += read_text(lines, _lenient(paths.resolver(folder)))
    if has_result:
        is_explained = not stage.status or bool(output.strip() or stderr.strip())
    elif stage.status:
        # Beyond 1, some tools report problems (tsc, pylint), and others that they have given up.
        has_given_up = stage.status > 1 and bool(_RUNNER_LOG.sub("", stderr).strip())
        is_explained = not has_given_up and bool(problems or _first_place(output, paths.resolver()))
    else:
        is_explained = bool(problems) or not _FAILURE.search(_without_pytest(sections))
    if not is_explained or stage.status >= _FIRST_SHELL_STATUS:
        ending = f"failed with status {stage.status}" if stage.status else "reported a failure"
        raise UnreadableFinder(f"`{stage.command[:200]}` in its pipe {ending}{_quote(stderr, output)}")
    return [_shorten(problem) for problem in problems if problem.text], output


def _lenient(resolve: Resolve) -> Resolve:
    """A filter may be there to drop the problems of files that can't be resolved."""

    def resolve_or_keep(printed: str) -> str:
        with suppress(UnreadableFinder):
            return resolve(printed) or (printed if "/" in printed and FILE_NAME.fullmatch(printed) else "")
        return printed

    return resolve_or_keep


def _filtered_stops(
    run: FinderRun, problems: Sequence[Problem], unfiltered: Sequence[Problem], has_stopped: bool
) -> list[Problem]:
    """Return the problems that a filter has dropped, although they hide others."""
    places = {(problem.path, problem.line) for problem in problems}
    dropped = [problem for problem in unfiltered if (problem.path, problem.line) not in places]
    stops = [
        problem
        for problem in dropped
        if is_syntax_error(problem) and not (_excludes(run) and _SKIPS_FILE.match(problem.text))
    ]
    is_misconfigured = any(stage.status for stage in run.stages) and all(
        _CONFIGURATION.search(problem.path) for problem in dropped
    )
    if not problems and not stops and (has_stopped or is_misconfigured):
        stops = dropped
    unique = {(stop.path, stop.line, stop.column, stop.text): stop for stop in stops}
    return [replace(stop, notes=f"{stop.notes}\n{_FILTERED}".lstrip("\n")) for stop in unique.values()]


def _excludes(run: FinderRun) -> bool:
    """Return whether the last filter names what it drops, as `grep -v` does."""
    search = _LAST_SEARCH.search(without_quotes(run.command))
    return bool(search and _INVERTED.search(search[1]))


def _require_whole_pipe(run: FinderRun, unfiltered: Sequence[Problem], has_stopped: bool) -> None:
    if has_stopped and run.stages:
        raise UnreadableFinder("a tool in its pipe has stopped early")
    for before, stage in pairwise(run.stages):
        if unfiltered and _CUT_OFF.match(f"|{stage.command}") and stage.output != before.output:
            raise UnreadableFinder(f"`{stage.command[:200]}` cuts off its list", "Remove that from the pipe")
    if not (run.status or run.stdout or run.reports) and _LAST_SEARCH.search(without_quotes(run.command)):
        raise UnreadableFinder("its last search has matched, but printed nothing", _FORMATS)


def _require_no_broken_pipe(run: FinderRun) -> None:
    for stage in run.stages:
        if stage.status == BROKEN_PIPE and stage.command != "yes":
            reason = f"the command after `{stage.command[:200]}` cuts off its list"
            raise UnreadableFinder(reason, "Remove that from the pipe")


# Proof of an empty list -----------------------------------------------------------------------------


def _require_no_crash(output: str) -> None:
    if crash := _CRASH.search(output):
        raise UnreadableFinder(
            f"it crashed{_quote(output if crash[0].startswith('Traceback') else '', crash[0])}"
        )


def _require_no_ignored_failure(run: FinderRun, stderr: str, *, has_result: bool) -> None:
    """Status 1 may mean no match. What is sure to be a failure is refused before any agent is paid."""
    for command, status in run.ignored:
        words = _ENTER_FOLDER.sub("", without_quotes(command))
        if status in (0, 1, BROKEN_PIPE, _TERMINATED) or (status in _NO_MATCH and _SEARCH.search(words)):
            continue
        is_of_filter = _LAST_FILTER.search(words) and "&&" not in words and "pipefail" not in run.command
        if status in _NOT_STARTED or is_of_filter or not (has_result or _WRITES_FILE.search(words)):
            raise UnreadableFinder(f"`{command[:200]}` in it failed with status {status}{_quote(stderr)}")


def _require_clean_run(run: FinderRun, sections: list[Section], stderr: str, paths: PrintedPaths) -> None:
    stdout = joined(sections)
    is_search = run.status in _NO_MATCH and _SEARCH.search(without_quotes(run.command))
    # The tools of a pipe have shown by their own statuses that what they logged is harmless.
    if run.status and not (is_search and not stdout.strip() and (run.stages or not stderr.strip())):
        reason = f"it failed with status {run.status} and named no problem{_quote(stderr, stdout)}"
        is_silent = not (stdout + stderr).strip() or any(map(_SEARCH.search, stdout.split("\n")[-3:]))
        hint = ". If a search in it has found nothing, put `|| true` after that search"
        raise UnreadableFinder(reason + hint * is_silent)
    # A script may ignore the statuses of its commands, so 0 is no proof.
    for output in (stderr, stdout):
        if failure := _FAILURE.search(output) or _COUNTED_FAILURES.search(output):
            line = output[output.rfind("\n", 0, failure.start()) + 1 :].partition("\n")[0]
            raise UnreadableFinder(f"it reported a failure but named no problem{_quote(line)}")
    others = _without_pytest(sections)
    # Warnings in an unknown format leave the status at 0, and a wrapper may still print "Done".
    if line := _first_place(others, paths.resolver()):
        raise UnreadableFinder(f"it names a place in a form that can't be read{_quote(line)}", _FORMATS)
    if others.strip() and not (_SUCCESS.search(stdout) or _TASK_RUNNER.fullmatch(run.command)):
        raise UnreadableFinder(f"its output names no file of the repository{_quote(stdout)}", _FORMATS)


def _first_place(output: str, resolve: Resolve) -> str:
    """Return the first line that names a place in the repository, in whatever form."""
    return next((line for line in output.split("\n") if any(map(resolve, _PLACE.findall(line)))), "")


def _quote(*outputs: str) -> str:
    last = next((text.strip().rpartition("\n")[2] for text in outputs if text.strip()), "")
    return f" ({last[:MAX_CAUSE_CHARS]!r})" if last else ""


def _shorten(problem: Problem) -> Problem:
    """Make a problem fit into a record. A long message is repeated whole in the notes."""
    text, detail = (" ".join(words.split()) for words in (problem.text, problem.detail))
    cut = (words for words in (text, detail) if len(words) > MAX_PROBLEM_CHARS)
    notes = "\n".join((*cut, dedent(problem.notes.replace("\xa0", " ")).strip("\n"))).rstrip()
    if len(notes) > MAX_NOTES_CHARS:  # a traceback ends with its cause
        gap = "\n[…]\n"
        half = (MAX_NOTES_CHARS - len(gap)) // 2
        notes = notes[:half] + gap + notes[-half:]
    line, column = (max(0, min(number, 2**31)) for number in (problem.line, problem.column))
    return Problem(problem.path, line, text[:MAX_PROBLEM_CHARS], detail[:MAX_PROBLEM_CHARS], column, notes)
