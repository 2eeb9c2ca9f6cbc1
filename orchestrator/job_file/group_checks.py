"""Validates a job's group."""

from collections.abc import Iterable, Iterator

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.record import NAME, TICKET
from codeconvoy.schemas.job.user_rules import check_rules
from codeconvoy.schemas.job_spec import GroupSpec, JobSpec
from codeconvoy.schemas.parts.messages import new_rule

_MAX_NUMBER = 1_000_000


def group_problems(group: GroupSpec) -> Iterator[BadInput]:
    if not NAME.fullmatch(group.name):
        remedy = (
            "Use up to 40 letters, digits, - and _. A name of only 0-9 and a-f would look like a job's id"
        )
        yield BadInput("group.name", f"{group.name[:100]!r} is not a group's name", remedy)
    for name, least in (("usd", 0), ("max_targets", 1), ("max_pull_requests", 0), ("pilot", 0)):
        if not least <= (value := getattr(group, name)) <= _MAX_NUMBER:
            yield BadInput(f"group.{name}", f"{value} is out of range", f"Use {least} to {_MAX_NUMBER:,}")
    if group.asked_usd is not None and not 0 <= group.asked_usd <= _MAX_NUMBER:
        yield BadInput("group.asked_usd", f"{group.asked_usd} is out of range", "Leave it out")
    if any(not rule.strip() or "\0" in rule for rule in group.rules):
        yield BadInput("group.rules", "a rule is empty, or has a NUL character", "Correct it")
    try:
        check_rules(map(new_rule, group.rules))
    except BadInput as error:
        yield BadInput("group.rules", error.reason, error.remedy)


def ticket_problems(spec: JobSpec) -> Iterator[BadInput]:
    if not spec.ticket:
        return
    if not TICKET.fullmatch(spec.ticket):
        remedy = "Use up to 60 letters, digits, - and _, as in SHOP-12"
        yield BadInput("ticket", f"{spec.ticket[:100]!r} is not a ticket's key", remedy)
    if spec.group is None:
        yield BadInput("ticket", "it needs a group", 'Add one, such as "group": {"name": "backlog"}')


def check_group(group: GroupSpec) -> None:
    for problem in group_problems(group):
        raise problem


def lock_file_problems(paths: Iterable[str]) -> Iterator[BadInput]:
    for path in paths:
        if not path.isprintable() or {"", ".", ".."}.intersection(path.split("/")):
            reason = f"{path[:100]!r} is not a path from the top of the repository"
            yield BadInput("lock_files", reason, "For example: web/package-lock.json")
