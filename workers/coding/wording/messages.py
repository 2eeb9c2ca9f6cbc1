"""The later messages to a coding agent: changes of others, and what keeps its edits from landing."""

import re
from collections.abc import Mapping, Sequence

from codeconvoy.schemas.parts.gate_records import OVERDUE_ADVICE
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.parts.reasons import BranchMoved, FailsAtGate, as_feedback
from codeconvoy.schemas.parts.reports import AgentReport, Section
from codeconvoy.schemas.proposals import LeftOut
from codeconvoy.schemas.tasks import EditWork, Task
from codeconvoy.schemas.text.excerpts import last_lines
from codeconvoy.workers.agents.prompt_parts import INTENDED
from codeconvoy.workers.checks.runs.causes import describe_failed, digest_of, find_cause
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.coding.wording.other_changes import OtherChanges, list_changes
from codeconvoy.workers.merge.languages.lock_files import REGENERATE, is_lock_file
from codeconvoy.workers.merge.lines.markers import aside_of

MAX_LISTED = 50
"""The most files that a message names."""
MAX_MOVES = 10
MAX_OUTPUT_CHARS = 8_000
"""The length of a check's output that a message quotes."""
MAX_CONFLICT_CHARS = 6_000
"""The total length of the conflicts that a message quotes."""
NUDGE = "Go on with the task, or say what keeps you from it. You have been silent for a while."

INTERRUPTED = (
    "Go on with the task where you have stopped. You were interrupted. Your checkout holds your last saved "
    "edits, but files outside it, such as a worktree or a clone, are gone. Your last steps may have run in "
    "part or unseen, so check their effect, and redo what is missing."
)
BOTH_SIDES = (
    "Make the changes work together: a case, a call or a signature that one side has added must also handle "
    "what the other has added. You may edit their lines for that."
)
OVERTAKEN = "Others have changed files that your work relies on. Adapt it to their changes, if it needs that."
OUTDATED_FAULT = (
    "The following fault was found before the changes of others below came into your files. Check first "
    "whether it is still there."
)
INTERRUPTED_BY_USER = (
    "The user has interrupted you. Your edits are kept, but any running command was stopped, and your "
    "last step may have run in part. Follow the user's message below."
)
FOLLOW_UP = "Go on with the task, and follow the user's message below."
_FROM_OTHERS = "Go on with the task, and follow the message below as far as it concerns your step."
_AFTER_REVIEW = "Go on with the task, and address the comments below."
NO_MORE_QUESTIONS = "You can't ask the user any more. Decide yourself, and finish the task."
CONTINUED = "You have worked on this task before, and your copy of the project holds your edits."
_AT_GATE = str(FailsAtGate("", None, "")).strip()
_FAILED_AT_GATE = re.compile(rf"{re.escape(_AT_GATE)} (?P<first>.+?)(?:, .+| and \d+ more)? failed")


def scope_of(task: Task, work: EditWork) -> str:
    if task.path:
        return f"Work on {listed((task.path, *work.also))}, and edit no other files."
    if work.writes:
        scope = f"Edit only files that match {listed(work.writes)}."
        if any(pattern.startswith("/") for pattern in work.writes):
            scope += " A leading / is the top of the repository."
        if locks := tuple(filter(is_lock_file, work.writes)):
            return f"{scope} If you change dependencies, update {listed(locks)} with the package manager."
        return scope
    return ""


def user_messages(sent: Sequence[UserMessage], *, is_resumed: bool) -> str:
    """Format the messages that the user has sent to a task as one text for its agent.

    If the conversation `is_resumed`, it holds the agent's own questions already, so they are not repeated.
    """
    texts = [_labelled(message, is_resumed) for message in sent]
    if not all(one.question or one.comments or one.is_relayed or one.is_from_planner for one in sent):
        texts.append(f"If the user expects a reply, write it under '{Section.ANSWER}'.")
    return "\n\n".join(texts)


def _labelled(message: UserMessage, is_resumed: bool) -> str:
    if is_resumed and message.question:
        return f"The user's answer:\n{message.text}"
    return str(message)


def last_report_message(report: AgentReport | None) -> str:
    """Quote the report on a goal for an agent that lacks the conversation."""
    return f"The last report on this task:\n{report}" if report and report.rows else ""


def continuation_message(unread: Sequence[UserMessage]) -> str:
    """Return the request with which an agent's conversation is resumed if no work of it was sent back.

    It asks the agent to follow the `unread` messages or, without any, to go on where it was interrupted.
    """
    if not unread:
        return INTERRUPTED
    request = _AFTER_REVIEW if all(message.comments for message in unread) else FOLLOW_UP
    if all(message.is_relayed or message.is_from_planner for message in unread):
        request = _FROM_OTHERS
    if any(message.is_follow_up for message in unread):
        return (
            f"{request} Any earlier edits are committed. Further edits become a new commit, so write a new "
            f"message under '{Section.COMMIT}' that describes only those."
        )
    return request


def again_message(task: Task, checks: Mapping[str, str]) -> str:
    """Return the message for an agent whose work was sent back: the task's last feedback, and advice.

    `checks` are the commands of the project's check, by name.
    """
    request = "Act on the following, and finish the task. Your edits are kept, but not merged yet:"
    feedback = task.feedback[-1]
    if task.carried and task.carried.cause and feedback.startswith(cause := task.carried.cause):
        request = cause
        feedback = feedback.removeprefix(as_feedback(BranchMoved(cause, ""))).removeprefix(cause)
        if feedback:
            request += "\n\nYour change can't be merged yet:"
    parts = [f"{request}\n{_without_repeated_cause(feedback)}".rstrip()]
    # The job's own text is not reworded, since old logs must fold to the same tasks.
    if task.terms.was_questioned and not task.terms.quota and Section.JUSTIFICATION in parts[-1]:
        parts.append(
            "If you have only adapted a test to what your task asks for, such as a new name, and it checks "
            f"as much as before, don't restore it. One sentence under '{Section.JUSTIFICATION}' is enough."
        )
    if task.terms.has_failed_check and checks:  # the gate's feedback does not name the commands
        parts.append(f"The project's check runs {listed([f'`{command}`' for command in checks.values()])}.")
    if task.terms.hold:
        parts.append("Reviewers will read your final message. If you disagree with one, explain why there.")
    return "\n\n".join(parts)


def _without_repeated_cause(feedback: str) -> str:
    """Cut the end of the first line if it only repeats the text below. The job keeps it for its views."""
    first, _, rest = feedback.partition("\n")
    if (tests := _FAILED_AT_GATE.fullmatch(first)) and tests["first"] in rest:
        return f"{_AT_GATE}\n{rest}"
    for colon in re.finditer(": ", first):
        if re.search(rf"(?m)(?:^\s*|: ){re.escape(first[colon.end() :])}\s*$", rest):
            return f"{first[: colon.start()]}:\n{rest}"
    return feedback


def new_rules_message(rules: str) -> str:
    if rules:
        return f"These standing instructions are new, and replace earlier ones that differ:\n{rules}"
    return ""


def start_over_message(task: Task) -> str:
    return "".join(f"An earlier try was not accepted: {why}" for why in task.feedback[-1:])


def lost_message(files: Sequence[LeftOut], command: str) -> str:
    """Return a message that lists the agent's earlier edits which its new checkout lacks; empty if none.

    If their patches were stored, `command` tells the agent how to apply them.
    """
    named = listed(with_reasons({file.path: file.reason for file in files}))
    if command:
        return f"Your checkout is new, and lacks your edits of these files: {named}.\n{command}"
    if files:
        return f"Your edits of these files could not be stored, and are gone: {named}"
    return ""


def stacked_message(titles: Sequence[str]) -> str:
    """Return a message that the agent's checkout includes changes still at the gate; empty if none."""
    if not titles:
        return ""
    return (
        f"Build on these changes in your copy, although their check is still running: {_quote_titles(titles)}"
    )


def unstacked_message(titles: Sequence[str]) -> str:
    """Return a warning that the queued changes on which the agent has built did not land; or empty."""
    if not titles:
        return ""
    return (
        f"Check that your work does not rely on these changes as you saw them: {_quote_titles(titles)}. "
        "They have not landed in that form. Your copy now builds only on what has landed, which may include "
        "corrected versions. Don't bring their old lines back, even if they are on your side of a conflict."
    )


def _quote_titles(titles: Sequence[str]) -> str:
    return ", ".join(f"“{title}”" for title in titles)


def rebased_message(conflicts: Mapping[str, str], changed: Sequence[str]) -> str:
    """Return a request to reread the files that differ after the agent's draft was rebased; empty if none."""
    paths = [*with_reasons(conflicts), *(path for path in changed if path not in conflicts)]
    if paths:
        return f"Read these files again, since they have changed on the branch: {listed(paths)}"
    return ""


def conflict_message(marked: Sequence[str], aside: Mapping[str, str], back: Sequence[str]) -> str:
    """Ask the agent to resolve conflicts; empty if there are none.

    Args:
        marked: the files with conflict markers.
        aside: the files whose version by the agent is set aside, with the reason.
        back: the other files.
    """
    parts = []
    if marked:
        parts.append(
            f"Resolve the merge conflicts in {listed(marked)}. Keep the intent of both sides, and leave no "
            f"conflict marker. Outside the markers, both sides are merged already. {BOTH_SIDES}"
        )
    if locks := tuple(filter(is_lock_file, marked)):
        parts.append(f"Don't merge {listed(locks)} by hand: {REGENERATE}.")
    if aside:
        parts.append(
            f"These files could not be merged: {listed(with_reasons(aside))}. Your version of each is set "
            f"aside under another name, such as {aside_of(next(iter(aside)))}. Put what the task needs from "
            "it where that belongs now, and then delete it."
        )
    if back:
        parts.append(
            f"You have deleted or moved {listed(back)}, but others have changed the same, so their version "
            "is back. Keep their change where it belongs now, and delete what is no longer needed."
        )
    return "\n".join(parts)


def refusal_message(refusals: Mapping[str, str]) -> str:
    if refusals:
        return f"Simply keeping both sides would break {listed(with_reasons(refusals))}."
    return ""


def unfinished_merge_message(flaws: Mapping[str, str]) -> str:
    """Return a request to correct files that were merged without conflict markers, but have a flaw.

    `flaws` has the reason for each path. The result is empty if there are none.
    """
    if not flaws:
        return ""
    return f"Correct {listed(with_reasons(flaws))}. Apart from that, both sides are merged there."


def changes_message(changes: OtherChanges, *, must_read: bool = False) -> str:
    """List the changes of others that are new to the agent; empty if there are none."""
    if not changes:
        return ""
    heading = "These changes of others are new to you, and are in your files already."
    if must_read:
        heading += " Read again those of their files that you have read before."
    return f"{heading}\n{list_changes(changes)}"


def moved_code_message(successors: Mapping[str, Sequence[str]], *, has_conflicts: bool) -> str:
    """Return a message about code that has moved between files; empty if none has.

    `successors` maps each old path to the files that have its code now.
    """
    moves = [f"from {path} to {listed(targets)}" for path, targets in sorted(successors.items())]
    if not moves:
        return ""
    more = f"; and from {len(moves) - MAX_MOVES} more files" if len(moves) > MAX_MOVES else ""
    edits = "Except as stated above, the edits" if has_conflicts else "The edits"
    return (
        f"Code has moved {'; '.join(moves[:MAX_MOVES])}{more}. {edits} of both sides have moved with it, "
        "so don't apply them again."
    )


_MEND_OWN = (
    "Mend only those failures of the project's check that belong to your task, and break no test that passes."
)


def red_head_message(command: str, output: str, cause: str, told: str = "") -> str:
    """Return a message that the committed work fails the check, with a request to mend only the task's part.

    That work may include the agent's own. `told` is the text that this message follows: if it has the check's
    output already, the output is not repeated.
    """
    failure = _failure(output, cause)
    if output.strip() and _without_numbers(last_lines(output, MAX_OUTPUT_CHARS)) in _without_numbers(told):
        failure = "Its output is above."
    return f"{_MEND_OWN} It has failed with the work that is committed so far: {command}\n\n{failure}"


def outdated_red_message(command: str) -> str:
    """Return a message that the check failed before the latest commits, and has not run since.

    The failure is not quoted, since those commits may have mended it.
    """
    return f"{_MEND_OWN} It failed before the latest commits, and has not run since: {command}"


def _without_numbers(output: str) -> str:
    """Two runs with the same failure differ in their durations."""
    return re.sub(r"[\d\s]+", "", output)


def still_red_message(command: str, outcome: CommandOutcome) -> str:
    return (
        "Fix those failures of the project's check that belong to your task. It fails after the script: "
        f"{command}\n\n{_explain(outcome)}"
    )


def loop_message(repeated: str) -> str:
    return (
        "Try another way, or end and say what keeps you from the task. You will be stopped if you go on "
        f"like this.\nYou have repeated {repeated}\nIf you are waiting for something, put a `sleep` into the "
        "command. To repeat a command on purpose, run it in one shell loop."
    )


def background_message(commands: Sequence[str]) -> str:
    named = listed([" ".join(command.split())[:100] for command in commands])
    return (
        f"If you need the result of one of these background commands, wait for it now with a command in the "
        f"foreground, and finish the task: {named}. They will be stopped after your next final message. If "
        "you need none, repeat that message, and correct it if it says that they still run."
    )


def denied_message(denied: Sequence[str]) -> str:
    return f"Do the task in another way. The settings do not allow you to use {listed(denied)}."


def outside_message(paths: Sequence[str], task: Task, work: EditWork) -> str:
    return f"Take back your edits of {listed(paths)}, which the task does not allow. {scope_of(task, work)}"


def protected_message(named: str) -> str:
    return (
        f"Put these paths back as they were, and do the task without changing them: {named}. The user has "
        "protected them."
    )


def markers_message(named: str, *, is_conflict: bool) -> str:
    """Return a request to remove the conflict markers from the `named` files.

    With `is_conflict`, a merge has written the markers. Otherwise the agent may reply that they belong there,
    as in a fixture.
    """
    request = f"Resolve the conflicts in {named}, and leave no conflict marker."
    if is_conflict:
        return request
    exception = f"If the lines belong there, as in a fixture, end with a line that begins with '{INTENDED}'."
    return f"{request} {exception}"


def set_aside_message(paths: Sequence[str]) -> str:
    return (
        f"Move each of these files to the place where it belongs, or delete it: {listed(paths)}. They are "
        "your versions of files that conflict with the work of others."
    )


def too_large_message(excess: str) -> str:
    return (
        "Remove or ignore the files that the task doesn't need, such as what a program has generated or "
        f"downloaded. Your edits are too large to be merged: {excess}. If the task needs all of them, leave "
        "them as they are: the user then gets them as a patch."
    )


def left_out_message(named: str) -> str:
    return (
        f"Undo your edits of these files, which can't be merged, and put back what you have moved there: "
        f"{named}. If the task needs them, change nothing more and end: the user then gets all of your edits "
        "as a patch."
    )


def secret_message(named: str) -> str:
    """Return a request to take secrets out of the `named` files, which can't be merged as they are.

    It warns that all edits of a file with a secret are lost, since no draft stores such a file.
    """
    return (
        "Take the secret out of each file that holds one, and keep your other edits in it. These files can't "
        f"be merged: {named}. All edits of a file that still holds a secret when you end are lost."
    )


def side_work_message(named: str, command: str) -> str:
    return (
        f"Bring over those of these edits that the task needs, since only the files of your checkout are "
        f"merged: {named}.\n{command}\nThen remove each of these places: `git worktree remove --force` and "
        "`git branch -D`, `git stash drop`, or `rm -rf` for a clone. If git can't read one, copy its edits "
        "by hand, and repair or delete its `.git`. The task fails if you leave one of these places as it is, "
        "even if you need nothing from it."
    )


def unseen_files_message(ignored: Sequence[str], untracked: Sequence[str]) -> str:
    """Name the files that may be dropped or added by mistake; empty if there are none."""
    dropped = (
        "Run `git add --force` on those of these files that the project needs, and leave the others as they "
        f"are: {listed(ignored)}. git ignores them, so they are not part of your change."
    )
    added = (
        f"Delete these new files, or list them in .gitignore, unless they belong to your change: "
        f"{listed(untracked)}. You left them out of your commit, but they will be merged with it."
    )
    return "\n\n".join(message for message, paths in ((dropped, ignored), (added, untracked)) if paths)


def no_change_message() -> str:
    return (
        "Do the task. You have changed no file; those that git ignores don't count, unless you add them with "
        f"`git add --force`. If the task needs no change, say why under '{Section.ANSWER}'. If you can't "
        f"do it, say why under '{Section.BLOCKED}'."
    )


def check_message(command: str, outcome: CommandOutcome) -> str:
    failure = _explain(outcome)
    verdict = f"With your changes this check fails, and without them it passes: {command}"
    return f"Fix the failure below. {verdict}\n\n{failure}"


def overdue_message(command: str, output: str, comparison: str) -> str:
    question = f"Find out why your change delays the project's check: {command}\n{comparison.capitalize()}."
    return f"{question}\n{OVERDUE_ADVICE}\n\n{last_lines(output, MAX_OUTPUT_CHARS)}"


def _explain(outcome: CommandOutcome) -> str:
    tests = outcome.name_failed_tests()
    if outcome.failures and tests and outcome.cause == describe_failed(tests):
        return outcome.explain()  # it names these tests already
    return _failure(outcome.explain(), outcome.cause)


def _failure(output: str, cause: str) -> str:
    """Quote an output. Its cause may have been printed long before, or be known only from a report."""
    output = last_lines(output, MAX_OUTPUT_CHARS)
    if cause.removeprefix("prepare failed: ") in output or cause == find_cause(output):
        return output
    return f"{output}\n\nCause: {cause}".lstrip()


def hook_message(output: str, edited: Sequence[str]) -> str:
    """Return a request to correct edits that the pre-commit hook has refused, with the hook's `output`.

    `edited` are the files that the hook has changed itself, which the agent must read again.
    """
    note = f" It has already edited {listed(edited)}: read them again first." if edited else ""
    output = output if len(output) <= MAX_OUTPUT_CHARS else digest_of(output)
    request = "Correct your changes, which the pre-commit hook refuses. Don't change the hook."
    return f"{request}{note} Its output:\n\n{output}"


def with_reasons(files: Mapping[str, str]) -> Sequence[str]:
    return tuple(f"{path} ({why})" for path, why in files.items())


def listed(paths: Sequence[str]) -> str:
    more = f" and {len(paths) - MAX_LISTED} more" if len(paths) > MAX_LISTED else ""
    return ", ".join(paths[:MAX_LISTED]) + more
