"""The page of a file: each line with the change that wrote it, as `convoy why` finds it."""

from collections.abc import Sequence
from functools import lru_cache, partial
from itertools import groupby

from markupsafe import Markup

from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.orchestrator.ui.board.display_text import redacted_lines, spelled_out
from codeconvoy.orchestrator.ui.board.highlighting import as_html, language_of, lex
from codeconvoy.orchestrator.ui.board.visit import NotFound, Paged, PageView, Visit
from codeconvoy.orchestrator.views.history.history import (
    causes_of,
    change_at,
    locate,
    versions_of,
    with_contents,
    writers_of,
)
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.merge.lines.regions import BINARY_PROBE
from codeconvoy.workers.runtime.projection.protocol import SeenFile
from codeconvoy.workers.source_code.charset import as_utf_8, is_binary

LINES_PER_PAGE = 1_000


async def show(visit: Visit) -> PageView:
    fleet = visit.fleet
    workspaces = visit.fleet.workspaces()
    try:
        workspace, path = await locate(workspaces, visit.given["workspace"], visit.given["path"])
        versions = await versions_of(
            fleet, workspace, path, await change_at(workspaces, workspace, visit.given.get("at"))
        )
    except BadInput as error:
        raise NotFound("file", error.reason, "The page of a change lists its files") from error
    last = versions[-1].change
    chosen = visit.number("line")
    lines = await visit.from_log(
        ("file", workspace, path), last, partial(_read_lines, visit, workspace, versions)
    )
    default_page = 1 + (chosen - 1) // LINES_PER_PAGE if chosen else 1
    paged = Paged.of(len(lines), LINES_PER_PAGE, visit.number("page", default_page))
    shown = lines[paged.first : paged.end]
    numbers = {change for _, change, _ in shown if change}
    changes = await workspaces.changes(workspace, min(numbers) - 1, max(numbers)) if numbers else ()
    causes = None
    if 0 < chosen <= len(lines) and lines[chosen - 1][1]:
        read = partial(causes_of, fleet, reader_of(fleet), workspace, path, chosen, last)
        causes = await visit.from_log(("causes", workspace, path), (last, chosen), read)
    values = {
        "workspace": workspace,
        "path": path,
        "last": last,
        "is_deleted": versions[-1].entry is None,
        "blocks": [(change, list(block)) for change, block in groupby(shown, key=lambda line: line[1])],
        "changes": {change.number: change for change in changes},
        "paged": paged,
        "query": visit.query,
        "html": dict(zip((line for line, _, _ in shown), _highlighted(path, tuple(shown)), strict=True)),
        "chosen": chosen,
        "causes": causes,
    }
    return PageView("file.html", path, values)


@lru_cache(8)
def _highlighted(path: str, lines: tuple[tuple[int, int, str], ...]) -> Sequence[Markup]:
    return [as_html(tokens) for tokens in lex([spelled_out(text) for _, _, text in lines], language_of(path))]


async def _read_lines(
    visit: Visit, workspace: str, versions: Sequence[SeenFile]
) -> list[tuple[int, int, str]]:
    """Return each line's number, the change that wrote it, and its text. A binary file has no lines."""
    files = await with_contents(visit.fleet, workspace, versions)
    if is_binary(files[-1].content or b"", BINARY_PROBE):
        return []
    contents = [as_utf_8(file.content or b"") for file in files]
    lines = zip(
        writers_of(contents),
        redacted_lines(contents[-1].decode(errors="replace"), visit.fleet.redact),
        strict=True,
    )
    return [(number, files[writer].change, text) for number, (writer, text) in enumerate(lines, 1)]
