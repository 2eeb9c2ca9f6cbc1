"""Builds the proposal that resolves a conflict, from one of its sides or from new contents."""

from collections.abc import Callable, Mapping

import msgspec

from codeconvoy.orchestrator.views.needs_person.conflict_sides import LoadedConflict
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Entry, Strategy
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.parts.votes import PERSON
from codeconvoy.schemas.proposals import Proposed, Terms
from codeconvoy.workers.consumers.merge_worker.executor import merged_edits
from codeconvoy.workers.merge.lines.text_merge import merge_text
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.three_way import Clash, MergedTree
from codeconvoy.workers.merge.validation.validate import objections, unreadable

type Choice = Callable[[Clash], bytes]
"""Returns the content of a file that clashes."""


def take(opened: LoadedConflict, *, ours: bool) -> Proposed:
    """Return a proposal that resolves a conflict in favour of one side, on the lines that both have changed.

    With `ours`, the workspace's version wins. Otherwise the version of the task's author wins.

    If a file can't be merged line by line, that side's whole file wins.
    """
    side = opened.sides.ours if ours else opened.sides.theirs
    chosen: dict[str, Entry | None] = {}
    contents: dict[str, bytes] = {}
    for clash in opened.merged.clashes:
        content = None if clash.sides is None else _favored(clash.path, clash.sides, ours=ours)
        if content is None:
            chosen[clash.path] = side.get(clash.path)
        else:
            entry = Entry(blob=blob_id(content), mode=clash.mode)
            chosen[clash.path] = entry
            contents[entry.blob] = content
    return _proposal(opened, chosen, contents)


def _favored(path: str, sides: Sides, *, ours: bool) -> bytes | None:
    """Return the merge in which one side wins, or that side's file if the merge is impossible or refused."""
    whole = sides.ours if ours else sides.theirs
    if sides.ours is None or sides.theirs is None:
        return whole
    merged = merge_text(sides, "ours" if ours else "theirs")
    if merged is None or objections(path, merged, sides):
        return whole
    return merged


def choose(opened: LoadedConflict, choice: Choice, *, force: bool = False) -> Proposed:
    """Return a proposal that resolves a conflict with the content from `choice` for each conflicting file.

    With `force`, a content is taken even if it does not parse.

    Raises:
        BadInput: a content does not parse, or has markers of a conflict in it; or a file was deleted; or no
            file clashes.
    """
    if not opened.merged.clashes:
        remedy = "Land the merge of both sides: --take theirs"
        raise BadInput("CONFLICT", "no file conflicts, so no content is needed", remedy)
    chosen: dict[str, Entry | None] = {}
    contents: dict[str, bytes] = {}
    for clash in opened.merged.clashes:
        if clash.sides is None:
            raise BadInput(
                clash.path,
                clash.reason,
                "Take one side: --take ours or --take theirs",
                on_board="Take one side",
            )
        content = choice(clash)
        held = [side for side in (clash.sides.ours, clash.sides.theirs) if side is not None]
        against = () if force else unreadable(clash.path, content, held)
        if against:
            raise BadInput(
                clash.path,
                "; ".join(against),
                "Correct it, or take it as it is with --force",
                on_board="Correct it, or choose “Accept it even if it does not parse”",
            )
        entry = Entry(blob=blob_id(content), mode=clash.mode)
        chosen[clash.path] = entry
        contents[entry.blob] = content
    return _proposal(opened, chosen, contents)


def _proposal(
    opened: LoadedConflict, chosen: Mapping[str, Entry | None], contents: Mapping[str, bytes]
) -> Proposed:
    files = dict(opened.merged.files) | {path: entry for path, entry in chosen.items() if entry is not None}
    merged = MergedTree(files, opened.merged.merged, ())
    needs_review = opened.proposed.terms.hold or opened.proposed.approval is not None
    known = {**opened.sides.contents, **contents}
    return msgspec.structs.replace(
        opened.proposed,
        snapshot=opened.sides.now.number,
        began=opened.sides.now.number,
        edits=merged_edits(opened.proposed, opened.sides.now, merged, known),
        carried=(),
        reads=(),
        terms=Terms(
            strategies=(Strategy.THREE_WAY,),
            goal=opened.proposed.terms.goal,
            is_gated=opened.proposed.terms.is_gated,
            may_be_slow=True,
            hold=needs_review,
            protect=opened.proposed.terms.protect,
        ),
        approval=None,
        stacked_on=(),
        merge=None,
        role=PERSON,
        usage=None,
    )
