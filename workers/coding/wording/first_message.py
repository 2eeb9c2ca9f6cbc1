"""What a coding agent gets at its start: the standing rules, its task, and facts about the project."""

from collections.abc import Callable, Iterable
from enum import StrEnum

import msgspec

from codeconvoy.schemas.parts.gate_records import DirectoryCheck
from codeconvoy.schemas.parts.project_setup import CheckWrites
from codeconvoy.schemas.tasks import EditWork, Task
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.agents.prompt_parts import KEEP_TESTS
from codeconvoy.workers.coding.wording.message_form import describe_form
from codeconvoy.workers.coding.wording.messages import listed, scope_of
from codeconvoy.workers.coding.wording.pull_request_form import description_request
from codeconvoy.workers.coding.wording.step_message import step_rules
from codeconvoy.workers.git.trailers import one_line
from codeconvoy.workers.git.writing.commit_text import purpose_of, subject_from
from codeconvoy.workers.sandbox.services.ready_made import variables_of
from codeconvoy.workers.sandbox.toolchains.browsers import PLAYWRIGHT_FOLDER

FEW_SECONDS = 5
"""A quicker check is cheaper to run whole than to explain how to run a part."""
MAX_OTHER_GOALS = 10
MAX_OTHER_GOAL_CHARS = 4_000
OTHER_GOALS = "Other agents have these tasks, so leave that work to them:"
OTHER_GOALS_FILE = "convoy-other-tasks.txt"
PLAN_FILE = "convoy-plan.txt"
_PLAN_IN_FILE = f"Your task is a step of the plan in ~/{PLAN_FILE}."
"""A script would take the plan's goal for its own."""
KEEPS_REWRITES = "Includes the edits of the check"
_WRITES_SHOWN = 10

RULES = (
    "Change nothing that the task doesn't need, and leave no stray files.",
    "Files that git ignores are left out, unless you `git add --force` them.",
    KEEP_TESTS,
)
_FAILED_EARLIER = "Mend only failures that belong to your task. Before an earlier task, the check has failed:"
_REVIEWED = "Your change is reviewed before it is merged. After a rejection you can revise it."


class Network(StrEnum):
    """The network that an agent's sandbox can reach: the internet, only package registries, or none."""

    INTERNET = "internet"
    REGISTRIES = "registries"
    NONE = "none"


class Briefing(msgspec.Struct, frozen=True, kw_only=True):
    """Facts for an agent's first message that its task lacks, such as the check and the other goals."""

    checks: dict[str, str] = {}
    """The commands of the check by name, which is empty if there is only one."""
    check_seconds: float = 0.0
    """The measured time of the slowest command; 0: unknown."""
    durations: dict[str, float] = {}
    """The preflight's `Checked.durations`."""
    scratch_seconds: float = 0.0
    some_tests: tuple[str, ...] = ()
    """Commands that run only some tests, with placeholders in capitals."""
    network: Network = Network.INTERNET
    other_goals: tuple[str, ...] = ()
    """The other goals in progress."""
    more_goals: int = 0
    """The number of those that `other_goals` leaves out."""
    has_ci: bool = False
    """CI is the job's last check."""
    has_pull_request: bool = False
    templates: tuple[str, ...] = ()
    """The paths of the repository's templates for pull requests."""
    began_green: bool = False
    """The check has passed in the preflight of the task's own job."""
    borrowed_check: DirectoryCheck | None = None
    """The settings of the workspace's check, if the task's job has no check and other settings."""
    chromium: str = ""
    """The command for Chromium, if the sandbox has it."""
    has_playwright_browsers: bool = False
    has_web_pages: bool = False
    """The project or the goal has to do with web pages."""
    check_writes: CheckWrites = CheckWrites()
    """The preflight's `Checked.writes`."""
    keeps_rewrites: bool = False
    """That check has failed, and its rewrites may repair it, as with `generate && git diff --exit-code`."""
    prepare_failure: str = ""
    """A sentence with the output of `prepare`, if the agent starts without an install."""
    earlier_failure: str = ""
    """The cause of the check's failure in an earlier preflight, while the job's own has not ended."""


def _as_line(goal: str) -> str:
    return one_line(goal, MAX_OTHER_GOAL_CHARS)


def standing_rules(may_ask: bool) -> str:
    """Return the rules for an agent that edits. They apply to the whole conversation."""
    introduction = (
        "You work unattended in your own copy of the repository, so you need no further worktree. When you "
        "end, the edits in this copy are committed, and merged with those of other agents."
    )
    return f"{introduction}\n{_bullets(RULES)}\n\n{describe_form(may_ask)}"


def other_goals_note(briefing: Briefing, describe: Callable[[str], str] = _as_line) -> str:
    more = [f"and {briefing.more_goals} more"] if briefing.more_goals else []
    if briefing.other_goals:
        return f"{OTHER_GOALS}\n{_bullets((*map(describe, briefing.other_goals), *more))}"
    return ""


def _introduce_other_goals(briefing: Briefing, *, calls_model: bool) -> str:
    if briefing.other_goals and not calls_model:  # a script would take another goal for its own
        return f"The tasks of other agents are listed in ~/{OTHER_GOALS_FILE}. Leave that work to them."
    # A model is not pointed to that file. It would open it, and pay for the text in each later call.
    return other_goals_note(briefing, _outline)


def _outline(goal: str) -> str:
    title = subject_from(goal)
    purpose = purpose_of(goal)
    if not purpose or purpose.startswith(title.removesuffix("…")):  # the title is cut from that sentence
        return _as_line(purpose or title)
    return _as_line(f"{title}: {purpose}")


def plan_note(task: Task, briefing: Briefing, *, gets_notes: bool = False) -> str:
    """Return the plan that a task is a step of, with the rules for steps; empty without a plan."""
    is_checked = task.terms.is_gated and bool(briefing.checks)
    return task.plan and paragraphs(task.plan, step_rules(is_checked=is_checked, gets_notes=gets_notes))


def first_message(
    task: Task, work: EditWork, briefing: Briefing, calls_model: bool = True, *, gets_notes: bool = False
) -> str:
    """Return the task of an agent that edits. It begins with the goal, which may be a slash command."""
    check_notice = "When you end, the check is run without a network, and you get its output if it fails."
    review_notice = _REVIEWED if task.terms.hold else ""
    # The agents of a campaign each see only a small part of its pull request.
    describes = briefing.has_pull_request and calls_model and not task.terms.quota
    return paragraphs(
        task.goal,
        plan_note(task, briefing, gets_notes=gets_notes) if calls_model else work.plan and _PLAN_IN_FILE,
        *map(str, task.answers),
        scope_of(task, work),
        protection_notice(task),
        campaign_notice(task),
        review_notice,
        project_notes(task, briefing, check_notice),
        "" if briefing.keeps_rewrites else _rewrites_note(briefing.check_writes),
        _browser_note(briefing) if calls_model and briefing.has_web_pages else "",
        description_request(briefing.templates) if describes else "",
        _introduce_other_goals(briefing, calls_model=calls_model),
    )


def project_notes(task: Task, briefing: Briefing, check_notice: str = "") -> str:
    """Return the part of an agent's first message on how to run the project's tests, and what is installed.

    `check_notice` is added only if the project has a check.
    """
    some_tests = () if 0 < briefing.check_seconds < FEW_SECONDS else briefing.some_tests
    notes = [
        _directory_note(task.directory),
        _check_note(briefing),
        briefing.earlier_failure and f"{_FAILED_EARLIER} {briefing.earlier_failure}",
        *(f"To run only some tests: {_code(command)}" for command in some_tests),
        check_notice if briefing.checks else "",
        _created_note(briefing.check_writes),
        _CI_NOTE if briefing.has_ci else "",
        _installation_note(task.prepare, briefing.prepare_failure),
        _services_note(task),
        _NETWORK_NOTES.get(briefing.network, ""),
    ]
    return f"About your copy of the project:\n{_bullets(filter(None, notes))}"


_CI_NOTE = (
    "CI judges the work later, in a pull request, and whoever has written it gets the log of a failure. Some "
    "tests may not run in this sandbox, such as those that need a server. Run those that you can, and don't "
    "skip or change the others to make them pass here."
)
_NETWORK_NOTES = {
    Network.REGISTRIES: "You can download from package registries, but reach nothing else on the internet.",
    Network.NONE: "You have no internet access, so you can't download packages.",
}


def _browser_note(briefing: Briefing) -> str:
    ways = []
    if briefing.chromium:
        options = "--headless --no-sandbox --log-level=3 --window-size=1280,800"
        ways.append(f"`{briefing.chromium} {options} --screenshot=$HOME/page.png URL`")
    if briefing.has_playwright_browsers:
        ways.append(f"Playwright's browsers in ~/{PLAYWRIGHT_FOLDER}")
    if not ways:
        return ""
    return (
        f"If your task concerns a web page, you can look at it with {' or '.join(ways)}. To show the user a "
        "screenshot, save it outside the project, and write `![what it shows](~/page.png)` in your report."
    )


def _directory_note(directory: str) -> str:
    if not directory:
        return ""
    return (
        f"You start in the folder {directory} of the repository, and the commands below run there. Lists of "
        "files in these messages name them from the top of the repository."
    )


def _check_note(briefing: Briefing) -> str:
    checks = briefing.checks
    seconds = briefing.check_seconds
    if not checks:
        return "No command is set up to test the project."
    if len(checks) == 1:
        (command,) = checks.values()
        return f"The project's check{f' takes {_duration(seconds)}' if seconds else ''}: {_code(command)}"
    time = f", of which the slowest takes {_duration(seconds)}" if seconds else ""
    commands = "".join(f"\n  {name}: {_code(command)}" for name, command in checks.items())
    return f"The project's check has these commands{time}:{commands}"


def _created_note(writes: CheckWrites) -> str:
    if not writes.created:
        return ""
    paths = first_names(writes.created, _WRITES_SHOWN)
    return f"Git ignores what the check creates: {paths}. `git add --force` any file that your task needs."


def _rewrites_note(writes: CheckWrites) -> str:
    if not writes.rewritten:
        return ""
    paths = first_names(sorted(writes.rewritten), _WRITES_SHOWN)
    return (
        f"Even without your edits, the check rewrites {paths}. A file that has only that rewrite is left out "
        f'of your change. If your task needs it, add exactly this caveat: "{KEEPS_REWRITES}"'
    )


def _duration(seconds: float) -> str:
    """Format a duration, rounded coarsely: a recorded reply is found only for an identical message."""
    if seconds < FEW_SECONDS:
        return "a few seconds"
    if seconds >= 90:
        return f"about {round(seconds / 60)} minutes"
    return f"about {round(seconds, -1) or 5:.0f} s"


def _installation_note(prepare: str, failure: str) -> str:
    if failure:
        return (
            "Nothing is installed, because the install command fails so far. A change is accepted only if "
            f"this command works with it: {_code(prepare)}\n  {failure}"
        )
    if not prepare:
        return "No install command was run: you have the repository's files and the machine's own tools."
    return f"The dependencies are installed. This has already run in your starting folder: {_code(prepare)}"


def _services_note(task: Task) -> str:
    if not task.services:
        return ""
    names = ", ".join(variables_of(task.services))
    variables_note = f"Your environment has: {names}." if names else ""
    return (
        f"These services already run on localhost, for you alone: {', '.join(task.services)}. "
        f"The check gets fresh ones. {variables_note}"
    ).strip()


def protection_notice(task: Task) -> str:
    globs = task.terms.protect
    notice = f"Don't create, change or delete files that match {listed(globs)} (patterns as in .gitignore)."
    if globs:
        return notice
    return ""


def campaign_notice(task: Task) -> str:
    if (quota := task.terms.quota) is None or quota.is_groundwork:
        return ""
    consequence = "is refused" if quota.forbids_silencing else "is sent back, and reported to the user"
    condition = (
        "it fixes at least one of yours, and more than it causes. A right fix may reveal problems in other "
        "lines, such as callers. Fix those too if they are few; the rest become new tasks"
        if quota.claims
        else "the total does not rise"
    )
    return (
        "Other agents fix the other existing problems, so leave those alone. Line numbers may have moved. "
        f"Your change is accepted only if {condition}. Correct the code: a change that hides problems with "
        f"comments, casts or a type such as `Any`, edits the tool's settings or deletes files {consequence}."
    )


def paragraphs(*texts: str) -> str:
    return "\n\n".join(filter(None, texts))


def _bullets(items: Iterable[str]) -> str:
    # Scripts take the lines that begin with a hyphen for a campaign's problems.
    return "\n".join(f"* {item}" for item in items)


def _code(command: str) -> str:
    command = command.strip()
    if "\n" in command or "`" in command:
        return f"\n```sh\n{command}\n```"
    return f"`{command}`"
