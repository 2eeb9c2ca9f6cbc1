"""The first message to a coding agent that edits files."""

from codeconvoy.schemas.findings import REASON
from codeconvoy.schemas.tasks import EditWork, Task
from codeconvoy.workers.agents.prompt_parts import KEEP_TESTS
from codeconvoy.workers.coding.wording.messages import (
    ANSWER,
    COMMIT_REQUEST,
    NOTHING_TO_DO,
    QUESTION,
    listed,
    scope_of,
)
from codeconvoy.workers.isolation.services.ready_made import variables_of

QUESTIONS = (
    "If you can't go on without a decision that only the user can make, begin your final message with "
    f"'{QUESTION}:'. Your edits are kept, and you continue with the answer. Decide all else yourself."
)


def first_message(task: Task, work: EditWork, instructions: str) -> str:
    parts = [instructions, task.goal, *map(str, task.answers), scope_of(task, work), protection_notice(task)]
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
        "unless you add them with `git add --force`.\n"
        f"{COMMIT_REQUEST}\n"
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
    if (quota := task.terms.quota) is None:
        return ""
    consequence = "never lands" if quota.forbids_silencing else "is sent back, and reported to the user"
    owed = "it fixes at least one of yours, and " if quota.claims else ""
    return (
        "Other agents fix the other problems, so leave those alone. Line numbers may have moved. Your change "
        f"lands only if {owed}the total does not rise. Correct the code: a "
        "change that adds comments which suppress problems, edits the tool's settings or deletes files "
        f"{consequence}."
    )


def services_message(task: Task) -> str:
    if not task.services:
        return ""
    names = ", ".join(variables_of(task.services))
    return (
        f"These services already run on localhost, for you alone: {', '.join(task.services)}. "
        f"The check gets fresh ones. {f'Your environment has: {names}.' if names else ''}"
    ).strip()
