"""Checks a job's attachments, and that its roles can take them."""

import re
from collections.abc import Iterator, Mapping, Sequence

from codeconvoy.orchestrator.job_file.catching import caught
from codeconvoy.orchestrator.job_file.model_checks import preset_of_role
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.command import goal_of
from codeconvoy.schemas.job_settings import listed_tasks
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.attachments import Attachment, check_attachments, joined
from codeconvoy.schemas.roles import CODING_AGENT, Role
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.source import Source, ref_tip

_PULL_REQUEST = re.compile(r"(?i)http\S+/(?:pulls?|merge_requests)/\d+|\b(?:[PM]R|pull request) ?[#!]?\d+")


def attachment_problems(spec: JobSpec, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    if not spec.all_attachments:
        return
    generators = spec.pipeline.generate if spec.files or spec.planner or spec.until else ()
    given = [(name, spec.attachments) for name in (spec.planner, *generators)]
    given += [(task.role, joined(spec.attachments, task.attachments)) for task in listed_tasks(spec)]
    for name, attachments in dict.fromkeys(given):
        yield from caught(check_recipient, roles.get(name), attachments)


def check_recipient(role: Role | None, attachments: Sequence[Attachment]) -> None:
    """Raise `BadInput` if attachments exceed the limits, or if `role` is no coding agent and can't open them.

    Optional attachments need no coding agent. A role that is unknown here (None) is accepted.
    """
    check_attachments(attachments)
    needed = [file for file in attachments if not file.is_optional]
    if needed and role is not None and role.provider != CODING_AGENT:
        reason = f"role {role.name} can't open attached files, such as {needed[0].name!r}"
        raise BadInput(
            "attachments", reason, "Use an agent such as claude-code, or describe the file in words"
        )


def attachment_warning(role: Role, attachments: Sequence[Attachment]) -> str:
    """Return a warning if a role of a job, such as a reviewer, may miss some of these files; else empty."""
    if attachments and not opens_files(role):
        return f"Warning: role {role.name} can't open attached files, and works without them"
    preset = preset_of_role(role)
    shows_pictures = preset is not None and preset.shows_pictures
    if any(file.picture_format for file in attachments) and not shows_pictures:
        return f"Note: role {role.name} gets a picture only as a file, and has to open it by itself"
    return ""


def unseen_work_warnings(spec: JobSpec, source: Source | None) -> Iterator[str]:
    """Yield a warning for each pull request or unmerged branch that a goal names: agents won't get it."""
    goal = "" if spec.all_attachments or spec.purpose.is_continuation else goal_of(spec)
    for name in dict.fromkeys((*_PULL_REQUEST.findall(goal), *find_unseen_branches(goal, source))):
        yield f"agents don't get {name!r}. If they need it, check it out, or give its diff with --attach"


def find_unseen_branches(goal: str, source: Source | None) -> Iterator[str]:
    for word in dict.fromkeys(re.findall(r"\w[\w./-]{0,200}\w", goal, re.ASCII)):
        # A plain word such as "docs" is rarely meant as a branch, and a job sees its own result.
        if source and (not word.isalpha() or "branch" in goal.lower()) and not word.startswith("convoy/"):
            tip = ref_tip(source, word) or ref_tip(source, f"origin/{word}")
            if tip and not contains(source.repo, source.commit, tip):
                yield word


def opens_files(role: Role) -> bool:
    preset = preset_of_role(role)
    if preset is None:
        return role.provider == CODING_AGENT
    return preset.opens_files
