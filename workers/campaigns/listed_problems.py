"""Decides what one run of a finder has listed.

An exit status alone means nothing: mypy exits with 1 if it finds problems, and grep if it finds none. So the
problems are read from the output, and an empty list counts only if the run shows that it was complete.
"""

import posixpath
import re
import shlex
from collections.abc import Collection, Container, Mapping, Sequence
from dataclasses import dataclass, field, replace
from textwrap import dedent

from codeconvoy.schemas.errors import UnreadableFinder
from codeconvoy.schemas.parts.problems import MAX_NOTES_CHARS, MAX_PROBLEM_CHARS, Problem
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS, without_colours
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.campaigns.dropped_problems import Dropped, read_dropped
from codeconvoy.workers.campaigns.piped_tools import PipedTool, has_text_command, is_compound
from codeconvoy.workers.campaigns.printed_paths import PrintedPaths, Resolve
from codeconvoy.workers.campaigns.pytest_output import pytest_span
from codeconvoy.workers.campaigns.report_formats import read_report
from codeconvoy.workers.campaigns.sections import PackageOutput, joined, split_output
from codeconvoy.workers.campaigns.shell import has_pipe, without_quotes, without_shell_call
from codeconvoy.workers.campaigns.text_formats import read_text
from codeconvoy.workers.checks.runs.causes import find_failed_tests
from codeconvoy.workers.ecosystems import node_output

_FIRST_SHELL_STATUS = 124
"""A status of at least this means a timeout, a program that could not start, or a signal."""
_BROKEN_PIPE = 141
"""The status of a command whose reader has not taken all of its output."""
_REWRITTEN = "the finder rewrites this file; run it, and keep what it writes"
_FORMATS = "Make it print 'path:line: text', paths, SARIF or JUnit, and nothing if no problem is left"
_NO_MATCH = (1, 123)
"""The status of a search without a match, and that of xargs after one."""
_SEARCH = re.compile(r"(?:^|[\s|;&(/])(?:[efzu]?grep|rg|ag|ack|ast-grep)\s[^;&]*$")
_LAST_SEARCH = re.compile(r"^[^!]*(?<!\|)\|&?\s*(?:[ef]?grep|rg)(\s[^|;&)\n]*)$")
_INVERTED = re.compile(r"\s(?:-[a-zA-Z]*v|--invert-match)")
_TASK_RUNNER = re.compile(
    rf"(?:cd \S+ && )?(?:make|{node_output.SCRIPT_RUNNERS}|just|task|tox|nox|mvn|\S*gradlew?)\b[^|;]*"
)
"""Matches a call of a task runner, which prints output of its own but passes on its tool's failure."""
_CHAIN = re.compile(r"&&|^(?:\./|(?:ba)?sh )|\.sh\b")
_ENTER_FOLDER = re.compile(r"\bcd \S+ *&& *")
_HIGH_STATUS_TOOL = re.compile(
    r"\b(?:tsc|tsgo|tslint|stylelint|pylint|vulture|ansible-lint|tflint|phpcs|psalm|swiftlint|detekt|pmd|dart"
    rf"|cargo|make|{node_output.SCRIPT_RUNNERS}|xargs|yes)\b"
)
"""Matches the tools that may report problems with an exit status above 1. For others, that is a failure."""
_RUNNER_LOG = re.compile(
    rf"^(?:{node_output.SCRIPT_FAILED}|\w*make\S*: \*\*\* \[|\$ ).*",
    re.MULTILINE,
)
"""Matches a task runner's error line, which only repeats the exit status of its tool."""
_HARMLESS_LOG = re.compile(
    rf"^(?:\W*(?:warn|notice)|level=(?:warn|info)|{node_output.WARNING}"
    r"|\S+:\d+: \w*Warning: .*(?:\n  )?"
    r"| *(?:Building|Built|Installed|Uninstalled|Resolved|Audited|Bytecode compiled) ).*",  # uv run
    re.IGNORECASE | re.MULTILINE,
)
_OWN_PIPE = (
    "If that is how its tool reports the problems that the filter drops, write `(TOOL 2>&1 || true) | …`"
)
_CUT_OFF = re.compile(r"\|&?\s*(?:head|tail)\b")
_FILTER_AFTER_CUT = re.compile(r"\|&?\s*(?:head|tail)\b(?!\s*-n\s*\+)[^|;&]*\|\s*(?:[ef]?grep|rg|awk|sed)\b")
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
    rf"^(?:\S+: )?(?:error|usage|{node_output.ERROR}|No Python files found)\b.*", re.IGNORECASE | re.MULTILINE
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
    r"|^vet: |: too many errors$|^compilation terminated|too many errors emitted"
    rf"|{node_output.STOPPED_EARLY}|\[build failed\]$|^error: test failed, to rerun",
    re.MULTILINE,
)
_TSC_SYNTAX_ERROR = (
    r"error TS1[01]\d\d: .*(?:expected|Unterminated|Invalid character)"
    r"|error TS(?:143[4-9]|138[12]|1700[28]): "
)
_TSC_STOPPED = re.compile(
    rf"{_TSC_SYNTAX_ERROR}|^error TS\d+: |config[\w.-]*\.json\S+ (?:- )?error TS"
    r"|^tsc: The TypeScript Compiler"  # its help, if there is no tsconfig.json
)
"""Matches an error in the syntax or the configuration. After one, tsc skips all types without saying so."""
_ANY_PLACE = re.compile(r"\w\.[A-Za-z]\w*(?::\d|\(\d+,\d+\))|^\s+\d+:\d+\s")
"""Matches a line with a problem, which may be in a file that the repository does not have."""
_WORDED_PLACE = re.compile(r'\w\.[A-Za-z]\w*"?,? line \d|^ERROR:? \S+\.pyi?\b')
"""Matches a problem of a tool such as Terraform, unittest or isort."""
_SCRIPT_BANNER = re.compile(r"^> .*", re.MULTILINE)
_NOT_RUN = re.compile(r"^(?:[Uu]sage: |\w*make\S*: \*\*\* .* Error 12[67]$)", re.MULTILINE)
_OWN_SCRIPT = re.compile(
    r"(?:sh|bash|case|for|while|until) |\S+\.sh\b|(?:\./)?(?:bin|scripts?|tools)/|\./[\w.-]+(?:\s|$)"
)
"""Matches a script or a loop. It may end with a search, which fails silently if it finds nothing."""
_DENIED_WARNINGS = re.compile(r"(?:-D ?|--deny[ =])warnings\b")
_SYNTAX_ERROR = re.compile(
    r"(?:error )?Parsing error|invalid-syntax|E999 |E0001: "
    rf"|{_TSC_SYNTAX_ERROR}"
    r"|pytest can't collect |error: .* \[syntax\]$"
    r"|error: (?:expected (?:one of|item|expression|identifier|`)|this file contains an unclosed delimiter"
    r"|(?:unexpected|mismatched) closing delimiter)|syntax error: |expected .*, found '"
)

_TOTAL = re.compile(
    r"^Found (\d+) errors?(?:\.$| in )"  # mypy, ruff, tsc
    r"|^[✖⚠] (\d+) problems? \("  # ESLint, stylelint
    r"|^(\d+) errors?, (\d+) warnings?, \d+ (?:informations?|notes?)"  # pyright
    r"|^(\d+) (?:warnings?|errors?)(?: and (\d+) errors?)? generated\.$"  # clang
    r"|^warning: `.*\) generated (\d+) warnings?(?: \((?P<repeated>\d+) duplicates?\))?"  # cargo
    r"|^error: could not compile .* due to (\d+) previous errors?"
    r"|^(?:=+ )?(?=\d+ (?:failed|passed|error|skipped|deselected).* in \d+\.\d+s\b)"  # pytest
    r"(?:(\d+) failed)?(?:.*?\b(\d+) errors?\b)?",
    re.MULTILINE,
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
    pipes: Sequence[Sequence[int]] = ()
    """The statuses of the commands of each pipe, as far as the shell has reported them."""
    lacks_program: bool = False
    """A program could not start, and the finder has ignored that."""
    packages: Mapping[str, str] = field(default_factory=dict)
    """The name of the npm package in each folder that has one."""
    tools: Sequence[PipedTool] = ()


@dataclass(frozen=True, slots=True)
class ProblemList:
    problems: Sequence[Problem]
    is_partial: bool = False
    """The finder has stopped early or skipped a file, as after a syntax error. It may hide others."""
    may_be_chain: bool = False
    """The finder may run several tools, of which the first with a problem hides the others."""
    own_total: int | None = None
    """The total that the finder has printed, if it differs from the number of problems."""
    command: str = ""
    """Lists the problems again, from the top of the repository."""
    has_failed: bool = False
    """The finder's exit status was not 0."""
    failed_tests: Collection[str] = ()
    """The tests that its output names as failed. Some runners print their failures like diagnostics."""
    dropped: Dropped = field(default_factory=dict)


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
    written = run.command
    run = _inside_shell_call(run, files)
    paths = PrintedPaths(files, run.command, run.directory, run.root, run.packages)
    sections = split_output(run.stdout, paths)
    logged = split_output(run.stderr, paths)
    stdout = joined(sections)
    stderr = joined(logged)
    if not 0 <= run.status < _FIRST_SHELL_STATUS:
        raise UnreadableFinder(f"it ended with {describe_status(run.status)}{_quote(stderr, stdout)}")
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

    has_stopped = _has_stopped(f"{stdout}\n{stderr}")
    _require_no_crash_in_pipe(run, stderr)
    if not problems:
        _require_whole_pipe(run, stderr, has_stopped)
        for tool in run.tools:
            _require_finished_tool(tool, _highest_status(run.command), files, paths)
        # The total of a tool also counts the problems that a filter drops.
        if not (total and _excludes(run)) or _first_place(stdout, paths.resolver()):
            complaints = _RUNNER_LOG.sub("", stderr) if run.pipes else stderr
            _require_clean_run(run, sections if reported is None else [], complaints, paths)
            if total:
                raise UnreadableFinder(f"its own total is {total:,}, but it named no problem", _FORMATS)
    problems.sort(key=lambda problem: (problem.path, problem.line))
    command = _ENTER_FOLDER.sub("", without_quotes(written))
    has_stopped = has_stopped or bool(_CUT_OFF.search(command))
    is_partial = bool(problems) and (has_stopped or any(map(is_syntax_error, problems)))
    if problems and not is_partial:
        _require_provable_end(run, paths)
    change_directory = f"cd {shlex.quote(run.directory)}\n" if run.directory else ""
    return ProblemList(
        problems,
        is_partial=is_partial,
        may_be_chain=bool(_CHAIN.search(command) or _TASK_RUNNER.fullmatch(command)),
        own_total=own_total,
        has_failed=bool(run.status),
        failed_tests=find_failed_tests(f"{stdout}\n{stderr}"),
        command=change_directory + written,
        dropped=read_dropped(run.tools, problems, paths),
    )


def confine_listing(listing: ProblemList, folder: str) -> ProblemList:
    """Drop the problems of the files outside a folder. Those without a file stay.

    Raises:
        UnreadableFinder: the dropped problems may hide some in the folder.
    """
    paths = {problem.path for problem in listing.problems if problem.path}
    outside = {path for path in paths if not f"{path}/".startswith(f"{folder.rstrip('/')}/")}
    if not outside:
        return listing
    if listing.is_partial or (listing.may_be_chain and listing.has_failed):
        reason = f"it may have stopped early at {min(outside)!r}, which is outside the folder {folder!r}"
        raise UnreadableFinder(reason, "Fix that file first, or narrow --until to the folder")
    return replace(listing, problems=[problem for problem in listing.problems if problem.path not in outside])


def _read_sections(
    sections: list[PackageOutput], paths: PrintedPaths, *, is_stderr: bool = False
) -> list[Problem]:
    return [
        problem
        for folder, lines in sections
        for problem in read_text(lines, paths.resolver(folder), is_stderr=is_stderr)
    ]


def _read_reports(contents: Sequence[bytes], resolve: Resolve) -> list[Problem] | None:
    reports = [parsed for content in contents if (parsed := read_report(content, resolve)) is not None]
    if reports:
        return [problem for report in reports for problem in report]
    return None


def _encode(output: str) -> bytes:
    return without_colours(output).encode(errors="replace")


def _without_pytest(sections: list[PackageOutput]) -> str:
    """Return the output without pytest's sections, whose tracebacks and warnings would be misread."""
    return joined([section for section in sections if pytest_span(section.lines) is None])


def _has_stopped(output: str) -> bool:
    has_turbo_stopped = " ERROR  run failed" in output and "but continuing" not in output
    return has_turbo_stopped or bool(_STOPPED_EARLY.search(output))


# Pipes ----------------------------------------------------------------------------------------------


def _inside_shell_call(run: FinderRun, files: Collection[str]) -> FinderRun:
    """Return a run of `bash -c SCRIPT` as a run of that script."""
    script = without_shell_call(run.command)
    if script == run.command or run.status or _LAST_SEARCH.search(without_quotes(script)):
        return replace(run, command=script)
    # As in a script file, a tool may list problems with any status. That counts as 1, not as 0, because a
    # crash can name a file too, and is looked for only after a failure.
    usual = {
        tool.status: 1
        for tool in run.tools
        if 1 < tool.status < _FIRST_SHELL_STATUS and _names_problem(tool.output, files)
    }
    tools = [tool._replace(status=usual.get(tool.status, tool.status)) for tool in run.tools]
    pipes = [tuple(usual.get(status, status) for status in statuses) for statuses in run.pipes]
    return replace(run, command=script, tools=tools, pipes=pipes)


def _require_no_crash_in_pipe(run: FinderRun, stderr: str) -> None:
    if run.lacks_program:
        reason = f"a program before `|| true` could not start{_quote(stderr)}"
        raise UnreadableFinder(reason, "Install it with `prepare`, or remove it from the finder")
    for statuses in run.pipes:
        if any(status >= _FIRST_SHELL_STATUS and status != _BROKEN_PIPE for status in statuses):
            raise UnreadableFinder(_describe_pipe(statuses, stderr))


def _require_whole_pipe(run: FinderRun, stderr: str, has_stopped: bool) -> None:
    """Refuse an empty list if a command of a pipe may have given up."""
    command = without_quotes(run.command)
    highest = _highest_status(run.command)
    has_complained = bool(_HARMLESS_LOG.sub("", _RUNNER_LOG.sub("", stderr)).strip())
    for statuses in run.pipes:
        *tools, last = statuses
        if last == _BROKEN_PIPE:  # it writes into an enclosing pipe, whose statuses show why
            continue
        is_broken = _BROKEN_PIPE in tools and last <= 1 and "yes" not in command.split()
        failures = [status for status in tools if status not in (0, _BROKEN_PIPE)]
        # A faulty filter also breaks the pipe, since it ends before it has read anything.
        if is_broken and (has_complained or max(failures, default=0) > highest):
            raise UnreadableFinder(_describe_pipe(statuses, stderr))
        if is_broken or (any(tools) and _FILTER_AFTER_CUT.search(command)):
            raise UnreadableFinder("a command in its pipe cuts off its list", "Remove that from the pipe")
        if last not in (0, *_NO_MATCH) or (failures and (has_complained or max(failures) > highest)):
            raise UnreadableFinder(_describe_pipe(statuses, stderr), _OWN_PIPE)
    if has_stopped and has_pipe(run.command):
        raise UnreadableFinder("a tool in its pipe has stopped early")
    if not (run.status or run.stdout or run.reports) and _LAST_SEARCH.search(command):
        raise UnreadableFinder("its last search has matched, but printed nothing", _FORMATS)


def _highest_status(command: str) -> int:
    """Return the highest exit status with which a command may report problems."""
    return max(_NO_MATCH) if _HIGH_STATUS_TOOL.search(without_quotes(command)) else 1


def _require_finished_tool(
    tool: PipedTool, highest: int, files: Collection[str], paths: PrintedPaths
) -> None:
    """Refuse an empty list if a tool has failed, and the dropped problems do not explain that."""
    output = joined(split_output(tool.output, paths))
    may_have_failed = tool.status or is_compound(tool.command)
    if may_have_failed and not find_failed_tests(output):  # their tracebacks are no crash
        _require_no_crash(output)
    for line in output.split("\n"):  # whatever the status, since a wrapper such as `find -exec` hides it
        if _TSC_STOPPED.search(line) or _STOPPED_EARLY.search(line):
            reason = f"`{tool.command}` has stopped early{_quote(line)}"
            raise UnreadableFinder(reason, "Correct that error first: the filter hides it")
    if tool.status in (0, _BROKEN_PIPE) or has_text_command(tool.command):
        return
    reason = f"`{tool.command}` failed with {describe_status(tool.status)}"
    if tool.status > highest:
        raise UnreadableFinder(reason + _quote(output), _OWN_PIPE)
    is_empty_search = tool.status == 1 and not output.strip() and _OWN_SCRIPT.match(tool.command)
    if not (is_empty_search or _names_problem(output, files)):
        remedy = "Correct it. If that is how it reports no match, write `(TOOL || true) | …`"
        raise UnreadableFinder(f"{reason} and named no problem{_quote(output)}", remedy)


def _names_problem(output: str, files: Collection[str]) -> bool:
    """Return whether a tool's output names a problem. A task runner's lines name files, too."""
    own = _SCRIPT_BANNER.sub("", _RUNNER_LOG.sub("", output))
    if any(_ANY_PLACE.search(line) or _WORDED_PLACE.search(line) for line in own.split("\n")):
        return True
    if _NOT_RUN.search(output):
        return False
    # The filter may translate an unknown format, so any name of a file counts, unless it explains an error.
    words = set(re.findall(r"[\w.-]+", _FAILURE.split(own, maxsplit=1)[0]))
    return not words.isdisjoint(map(posixpath.basename, files))


def _require_provable_end(run: FinderRun, paths: PrintedPaths) -> None:
    """Refuse a finder whose empty list would be refused, before agents are paid to get there."""

    def count_places(output: str) -> int:
        lines = joined(split_output(output, paths)).split("\n")
        return len([line for line in lines if _ANY_PLACE.search(line) and ": note: " not in line])

    for tool in run.tools if _LAST_SEARCH.search(without_quotes(run.command)) else ():
        # No agent fixes the problems that the filter drops, so the tool will keep its status.
        has_failed = tool.status not in (0, _BROKEN_PIPE)
        if not (has_failed and count_places(tool.output) > count_places(run.stdout) > 0):
            continue
        has_stopped = _has_stopped(tool.output)
        if has_stopped and _DENIED_WARNINGS.search(tool.command):
            reason = f"`{tool.command}` stops early at problems that the filter drops"
            raise UnreadableFinder(reason, "Leave out `-D warnings`")
        if not has_stopped and tool.status > _highest_status(run.command):
            raise UnreadableFinder(f"`{tool.command}` failed with {describe_status(tool.status)}", _OWN_PIPE)


def _describe_pipe(statuses: Sequence[int], stderr: str) -> str:
    return (
        f"the commands of its pipe ended with the statuses {' | '.join(map(str, statuses))}{_quote(stderr)}"
    )


def _excludes(run: FinderRun) -> bool:
    """Return whether the last filter names what it drops, as `grep -v` does."""
    search = _LAST_SEARCH.search(without_quotes(run.command))
    return bool(search and _INVERTED.search(search[1]))


# Proof of an empty list -----------------------------------------------------------------------------


def _require_no_crash(output: str) -> None:
    if crash := _CRASH.search(output):
        traceback_text = output if crash[0].startswith("Traceback") else ""
        raise UnreadableFinder(f"it crashed{_quote(traceback_text, crash[0])}")


def _require_clean_run(
    run: FinderRun, sections: list[PackageOutput], stderr: str, paths: PrintedPaths
) -> None:
    stdout = joined(sections)
    is_search = run.status in _NO_MATCH and _SEARCH.search(without_quotes(run.command))
    # The commands of a pipe have shown by their own statuses that what they logged is harmless.
    if run.status and not (is_search and not stdout.strip() and (run.pipes or not stderr.strip())):
        reason = f"it failed with {describe_status(run.status)} and named no problem{_quote(stderr, stdout)}"
        is_silent = not (stdout + stderr).strip() or any(map(_SEARCH.search, stdout.split("\n")[-3:]))
        hint = ". If a search in it has found nothing, put `|| true` after that search"
        raise UnreadableFinder(reason + hint if is_silent else reason)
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
    if last:
        return f" ({last[:MAX_CAUSE_CHARS]!r})"
    return ""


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


def printed_total(output: str) -> int | None:
    """Return the sum of the totals in a finder's output, such as "Found 3 errors"; None without any."""
    totals = [
        sum(map(int, match.groups("0"))) - 2 * int(match["repeated"] or 0)  # the sum includes that group
        for match in _TOTAL.finditer(output)
    ]
    if totals:
        return sum(totals)
    return None
