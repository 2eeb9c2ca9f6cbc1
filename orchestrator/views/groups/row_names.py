"""Resolves `GROUP:ROW`, which names the current job of a group's target."""

import re
from collections.abc import Mapping, Sequence
from difflib import get_close_matches

from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.job_projection.protocol import Jobs
lazy from codeconvoy.orchestrator.views.groups.group import short_names  # that module needs `lookup`

_GROUP_ROW = re.compile(r"(?P<group>(?:(?P<owner>[^:]*)/)?(?P<name>[\w-]+)):(?!//)(?P<row>.*)")
_SHOWN = 10


async def resolve_row(jobs: Jobs, wanted: str) -> str:
    """Return the id of the current job of the target that `[OWNER/]GROUP:ROW` names.

    If `wanted` has another form, or the group is unknown, `wanted` is returned unchanged.

    Raises:
        BadInput: the group has no such row or several, or the target has no job.
    """
    if (parts := _GROUP_ROW.fullmatch(wanted)) is None:
        return wanted
    owner = current_owner() if parts["owner"] is None else parts["owner"]
    key = parts["row"].rpartition("#")[2]
    if (group := await jobs.group(owner, parts["name"], tickets=[key])) is None:
        return wanted
    target = choose_target(short_names({*group.targets, *group.unusable}), parts["group"], parts["row"])
    if target not in group.targets:
        reason = f"{wanted!r} has no job: {group.unusable[target]}"
        raise BadInput("job", reason, "Correct that, and repeat `convoy run --each`")
    return group.targets[target].current.job_id


def choose_target(names: Mapping[str, str], group: str, row: str) -> str:
    """Return the target of a group that the user means by `row`, or raise `BadInput`.

    `names` maps each target to its name in the table. If none is called `row`, the only target whose path,
    URL or key ends with `row` is chosen. So `shop-a` keeps working after another target has joined, and the
    table shows `src/shop-a`.
    """
    end = row.rstrip("/").removesuffix(".git")
    matches = [target for target, name in names.items() if end in (name, target)]
    endings = (f"/{end}", f":{end}", f"#{end.removeprefix('#')}")
    matches = matches or [target for target in names if target.endswith(endings)]
    if len(matches) == 1:
        return matches[0]
    if matches:
        reason = f"{len(matches)} targets of group {group!r} end with {row!r}"
        raise BadInput("job", reason, f"Give one of these in full: {_listed(sorted(matches), group)}")
    nearest = get_close_matches(end, list(names.values()), n=len(names), cutoff=0)
    raise BadInput("job", f"group {group!r} has no target {row!r}", f"Give one of: {_listed(nearest, group)}")


def _listed(candidates: Sequence[str], group: str) -> str:
    rest = f", or another from `convoy status {group}`" if len(candidates) > _SHOWN else ""
    return ", ".join(candidates[:_SHOWN]) + rest
