"""The messages to a coding agent: its task, changes of others, and what keeps its edits from landing."""

from collections.abc import Mapping, Sequence

from codeconvoy.schemas.excerpts import first_names, last_lines
from codeconvoy.schemas.findings import REASON
from codeconvoy.schemas.messages import UserMessage
from codeconvoy.schemas.proposals import LeftOut
from codeconvoy.schemas.tasks import EditWork, Task
from codeconvoy.workers.agents.prompt_parts import INTENDED, KEEP_TESTS
from codeconvoy.workers.isolation.services.ready_made import variables_of
from codeconvoy.workers.merge.lock_files import REGENERATE, is_lock_file

NOTHING_TO_DO = "NOTHING TO DO"
ANSWER = "ANSWER"
QUESTION = "QUESTION"
MAX_LISTED = 50
"""Files that a message names."""
MAX_FILES_OF_CHANGE = 10
MAX_OUTPUT_CHARS = 8_000
"""The length of a check's output that a message quotes."""
NUDGE = "You have been silent for a while. Go on with the task, or say what keeps you from it."

INTERRUPTED = (
    "You were interrupted. Your copy of the project still holds your edits. "
    "Your last steps may have run in part or unseen, so check their effect before you repeat them. "
    "Go on with the task where you have stopped."
)
QUESTIONS = (
    "If you can't go on without a decision that only the user can make, begin your final message with "
    f"'{QUESTION}:'. Your edits are kept, and you continue with the answer. Decide all else yourself."
)
NO_MORE_QUESTIONS = "You can't ask the user any more. Decide yourself, and finish the task."
CONTINUED = "You have worked on this task before, and your copy of the project holds your edits."


def first_message(task: Task, work: EditWork, instructions: str) -> str:
    parts = [instructions, task.goal, *map(str, task.answers), _scope(task, work), protection_notice(task)]
    parts += [services_message(task), campaign_notice(task)]
    if task.directory:
        parts.append(
            f"You start in the folder {task.directory} of the repository, where the task was given. "
            "Lists of files in these messages name them from the top of the repository."
        )
    parts.append(
        "You work in a copy of the project. Others work on it at the same time, and your edits are merged "
        "with theirs when you have ended. So edit the files in place, change nothing that the task doesn't "
        "need, and leave no files that don't belong to the project. Files that git ignores are not taken, "
        "unless you add them with `git add --force`. Your edits become one commit; if you commit them, it "
        "gets your message.\n"
        f"{KEEP_TESTS} If the task itself needs such an edit, end with a line that begins with '{REASON}:'.\n"
        f"If the task asks a question or asks for a report, begin your final message with '{ANSWER}:'. The "
        "user gets that whole message, and so do the tasks that build on yours.\n"
        f"If the task needs no change, end with a line that says {NOTHING_TO_DO}, and why."
    )
    return "\n\n".join(filter(None, parts))


def protection_notice(task: Task) -> str:
    globs = task.terms.protect
    return f"Don't create, change or delete files that match {listed(globs)}." if globs else ""


def campaign_notice(task: Task) -> str:
    if (quota := task.terms.quota) is None or quota.is_groundwork:
        return ""
    consequence = "never lands" if quota.forbids_silencing else "is sent back, and reported to the user"
    condition = (
        "it fixes at least one of yours, and more than it causes. A right fix may reveal problems in other "
        "lines, such as callers. That is welcome, and does not count against it"
        if quota.claims
        else "the total does not rise"
    )
    return (
        "Other agents fix the other problems, so leave those alone. Line numbers may have moved. Your change "
        f"lands only if {condition}. Correct the code: a change that hides problems with comments, casts or "
        f"a type such as `Any`, edits the tool's settings or deletes files {consequence}."
    )


def services_message(task: Task) -> str:
    if not task.services:
        return ""
    names = ", ".join(variables_of(task.services))
    return (
        f"These services already run on localhost, for you alone: {', '.join(task.services)}. "
        f"The check gets fresh ones. {f'Your environment has: {names}.' if names else ''}"
    ).strip()


def _scope(task: Task, work: EditWork) -> str:
    if task.path:
        return f"Work on {listed((task.path, *work.also))}, and edit no other files."
    return f"Edit only files that match {listed(work.writes)}." if work.writes else ""


def interrupted_message(conflicts: Mapping[str, str], changes: Mapping[str, str]) -> str:
    """Ask the agent to continue an interrupted round. `changes` are as for `moved_message`."""
    return "\n\n".join((INTERRUPTED, *_describe_changes(conflicts, changes)))


def follow_up_message(conflicts: Mapping[str, str], changes: Mapping[str, str]) -> str:
    return "\n\n".join(
        (
            "The user has written to you. Your copy of the project is up to date.",
            *_describe_changes(conflicts, changes),
        )
    )


def user_messages(sent: Sequence[UserMessage]) -> str:
    advice = f"Act on this, and finish the task. To reply, begin your final message with '{ANSWER}:'."
    return "\n\n".join((*map(str, sent), advice)) if sent else ""


def again_message(task: Task, conflicts: Mapping[str, str], changes: Mapping[str, str]) -> str:
    """Ask the agent to act on its feedback in a further round. `changes` are as for `moved_message`."""
    parts = ["Your work has not been accepted yet.", *task.feedback[-1:]]
    parts.append("Your copy of the project now holds what others have changed since, with your edits on top.")
    if task.terms.hold:
        parts.append("Reviewers will read your final message. If you disagree with one, explain why there.")
    return "\n\n".join((*parts, *_describe_changes(conflicts, changes)))


def start_over_message(task: Task) -> str:
    return "".join(f"An earlier try was not accepted: {why}" for why in task.feedback[-1:])


def lost_message(files: Sequence[LeftOut]) -> str:
    named = listed(with_reasons({file.path: file.reason for file in files}))
    return f"Your edits of these files could not be taken, and are gone: {named}" if files else ""


def rebased_message(conflicts: Mapping[str, str], changed: Sequence[str]) -> str:
    """Name the files that are different in the workspace to which a draft has moved; empty if none is."""
    changes = {**conflicts, **{path: "the branch has changed" for path in changed if path not in conflicts}}
    return moved_message(changes) if changes else ""


def _describe_changes(conflicts: Mapping[str, str], changes: Mapping[str, str]) -> Sequence[str]:
    moved = [moved_message(changes)] if changes else []
    return [*moved, conflict_message(conflicts)] if conflicts else moved


def conflict_message(conflicts: Mapping[str, str]) -> str:
    locks = tuple(filter(is_lock_file, conflicts))
    advice = f" Don't merge {listed(locks)} by hand: {REGENERATE}." if locks else ""
    return (
        f"These files hold conflicts, marked as git does: {listed(tuple(conflicts))}. Resolve them so that "
        "the intent of both sides is kept, and leave no marker. A file without markers is binary, or one "
        "side has deleted it. It is as the others have left it, and your version, if any, is beside it as "
        f"NAME~yours: move that back, or delete it.{advice}"
    )


def moved_message(changes: Mapping[str, str]) -> str:
    """List the files that others have changed since the agent read them, with the purpose of each change."""
    lines = [f"- {path}: {what}" for path, what in list(changes.items())[:MAX_LISTED]]
    return (
        "Others have changed files that you have read. Your copy has been brought up to date; read them "
        "again before you go on, and make sure that your work fits them:\n" + "\n".join(lines)
    )


def landed_message(changes: Sequence[tuple[str, Sequence[str]]]) -> str:
    lines = [
        f"- {title} ({first_names(paths, MAX_FILES_OF_CHANGE)})" for title, paths in changes[-MAX_LISTED:]
    ]
    return "\n".join(("These changes have landed since you last worked on it:", *lines)) if lines else ""


def red_head_message(command: str, output: str, cause: str) -> str:
    return (
        f"The project's check has failed without your edits: {command}\n"
        f"Mend only the failures that belong to your task, and add no new one.\n\n{_failure(output, cause)}"
    )


def loop_message(repeated: str) -> str:
    return (
        f"You have repeated {repeated}\nThat is no progress, and you will be stopped if you go on. Try "
        "another way, or end and say what keeps you from the task. If you are waiting for something, put a "
        "`sleep` into the command. To repeat a command on purpose, run it in one shell loop."
    )


def denied_message(denied: Sequence[str]) -> str:
    return f"The settings do not allow you to use {listed(denied)}. Do the task in another way."


def outside_message(paths: Sequence[str], task: Task, work: EditWork) -> str:
    return f"The task does not allow to change {listed(paths)}. {_scope(task, work)} Take these edits back."


def protected_message(named: str) -> str:
    return (
        f"The user has protected these paths, so no change of them can land: {named}. Put them back as they "
        "were, and do the task without changing them."
    )


def markers_message(named: str) -> str:
    return (
        f"These files hold a conflict marker: {named}. Resolve the conflicts, and leave no marker. If the "
        f"lines belong there, as in a fixture, end with a line that begins with '{INTENDED}'."
    )


def set_aside_message(paths: Sequence[str]) -> str:
    return (
        f"These are your versions of files that conflict with the work of others: {listed(paths)}. Move each "
        "to the place where it belongs, or delete it."
    )


def too_large_message(excess: str) -> str:
    return (
        f"Your edits are too large to be taken: {excess}. Remove or ignore the files that the task doesn't "
        "need, such as what a program has generated or downloaded. If the task needs all of them, leave "
        "them as they are: the user then gets them as a patch."
    )


def left_out_message(named: str) -> str:
    return (
        f"These files can't be taken: {named}. If the task can be done without these edits, undo them, and "
        "put back what you have moved there. If the task needs them, change nothing more and end: the user "
        "then gets all of your edits as a patch."
    )


def secret_message(named: str) -> str:
    """Name the files that no proposal can hold, if some contain a secret. No draft keeps those."""
    return (
        f"These files can't be taken: {named}. Take the secret out of each file that holds one, and keep "
        "your other edits in it. All edits of a file that still holds a secret when you end are lost."
    )


def side_work_message(named: str) -> str:
    return (
        f"Only the files of your working tree are taken, and they lack these edits: {named}. Apply those "
        "that the task needs. Then remove each of these stashes and branches, with `git stash drop` or "
        "`git branch -D`. If git can't read the repository, repair or delete `.git`."
    )


def unseen_files_message(ignored: Sequence[str], untracked: Sequence[str]) -> str:
    """Name the files that may be dropped or added by mistake; empty if there are none."""
    dropped = (
        f"git ignores these files, so they will not be part of your change: {listed(ignored)}. Add those "
        "that the project needs with `git add --force`, and leave the others as they are."
    )
    added = (
        f"You left these new files out of your commit, but they will be part of your change: "
        f"{listed(untracked)}. To leave one out, delete it, or list it in .gitignore if it is to be kept."
    )
    return "\n\n".join(message for message, paths in ((dropped, ignored), (added, untracked)) if paths)


def no_change_message() -> str:
    return (
        "You have changed no file; those that git ignores don't count, unless you add them with `git add "
        "--force`. Do the task; if it needs no change, end with a line that says "
        f"{NOTHING_TO_DO}, and why."
    )


def check_message(command: str, output: str, cause: str) -> str:
    failure = _failure(output, cause)
    return f"With your changes this check fails, and without them it passes: {command}\n\n{failure}"


def _failure(output: str, cause: str) -> str:
    """Quote the end of an output. The cause may have been printed long before."""
    output = last_lines(output, MAX_OUTPUT_CHARS)
    return output if cause in output else f"{output}\n\nCause: {cause}".lstrip()


def hook_message(output: str, edited: Sequence[str]) -> str:
    """Return the refusal of the project's hooks, which have edited these files themselves."""
    note = f" It has already edited {listed(edited)}: read them again first." if edited else ""
    output = last_lines(output, MAX_OUTPUT_CHARS)
    return (
        f"The project's pre-commit hook refuses your changes. Correct them, not the hook.{note}\n\n{output}"
    )


def with_reasons(files: Mapping[str, str]) -> Sequence[str]:
    return tuple(f"{path} ({why})" for path, why in files.items())


def listed(paths: Sequence[str]) -> str:
    more = f" and {len(paths) - MAX_LISTED} more" if len(paths) > MAX_LISTED else ""
    return ", ".join(paths[:MAX_LISTED]) + more
