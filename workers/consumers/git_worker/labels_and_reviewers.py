"""Sets the labels and reviewers of a pull request, one request each, so that a refusal affects only one."""

from collections.abc import AsyncIterator

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.results import PullRequestLink
from codeconvoy.workers.forge.protocol import Forge, PullRequest


def with_note(link: PullRequestLink, note: str) -> PullRequestLink:
    return replace(link, note="; ".join(filter(None, (link.note, note))))


async def apply_names(
    forge: Forge, pull: PullRequest, link: PullRequestLink
) -> AsyncIterator[PullRequestLink]:
    """Add and remove labels and reviewers until a pull request has those that `link.settings` ask for.

    `link` also records which ones codeconvoy has set before, and only those are ever removed. Yield the
    updated link after each request. A refusal by the forge becomes a note in the link.

    Raises:
        Unavailable: the forge does not answer.
    """
    for noun, field, add, remove in (
        ("label", "labels", forge.add_label, forge.remove_label),
        ("reviewer", "reviewers", forge.add_reviewer, forge.remove_reviewer),
    ):
        wanted = dict.fromkeys(getattr(link.settings, field))
        applied = list(getattr(link, field))
        outdated = [name for name in applied if name not in wanted]
        missing = [name for name in wanted if name not in applied]
        for name in (*outdated, *missing):
            reason = ""
            try:
                if name in outdated:
                    await remove(pull, name)
                    applied.remove(name)
                elif await add(pull, name):
                    applied.append(name)
                else:
                    reason = "the forge has ignored it. Check that it exists, and that the token may set it"
            except BadInput as error:
                reason = error.reason
            if reason:
                verb = "removed" if name in outdated else "added"
                link = with_note(link, f"the {noun} {name!r} was not {verb}: {reason}")
            link = replace(link, **{field: tuple(applied)})
            yield link
