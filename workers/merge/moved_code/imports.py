"""Adapts imports when a merge carries one side's edit to code that the other side has moved to another file.

The *editor* is the side with the edit, and the *mover* is the other. A name that the edit uses, and that
can't be imported at the new place, is reported as a flaw of the merge.
"""

import ast
import re
from collections.abc import Collection, Sequence, Set

from codeconvoy.workers.merge.edits.balance import TextChange
from codeconvoy.workers.merge.edits.moves import Files
from codeconvoy.workers.merge.edits.renames import find_renamed_names, rename
from codeconvoy.workers.merge.languages import detect_language, is_data, load_syntax
from codeconvoy.workers.merge.lines.kinds import Lines, split_lines, strip_lines
from codeconvoy.workers.merge.moved_code.import_lines import Import, add_import, read_imports, remove_import
from codeconvoy.workers.merge.validation.code_names import read_uses
from codeconvoy.workers.merge.validation.missing_names import outermost_names
from codeconvoy.workers.source_code.python_tree import NOT_PYTHON, python_tree

_MODULE = re.compile(rb"(\bfrom \S+|\brequire\(.*)")
"""Matches the module of an import, which may be named after the renamed definition."""
_TYPE = re.compile(r"Literal\[.*?\]|(?<![\w.])(\w+)")
"""Captures the names in an annotation, which may be between quotes."""


def follow_renames(
    source: str, paths: Collection[str], sides: Sequence[dict[str, Lines]], uncut: tuple[Lines, Lines]
) -> None:
    """Apply one side's renames of top-level names to the imports and exports that a move has added.

    Suppose that one side moves `Cart` out of `source` and imports it there, while the other renames it to
    `Basket`. The new import then names `Basket`. The `paths` in all three `sides` are changed in place.
    `uncut` has the base's and the renaming side's version of `source` before the move.
    """
    language = detect_language(source)
    if not _has_imports(language):
        return
    change = TextChange(source, *map(b"".join, uncut))
    before, after = (outermost_names(language, text) for text in (change.before, change.after))
    if before <= after:
        return
    older = set(strip_lines(change.before))
    renames = {
        old: new
        for old, new in find_renamed_names([change], older, is_own=True).items()
        if _decode([old]) in before - after and _decode([new]) in after - before
    }
    known = older.union(strip_lines(change.after))

    def adapt(line: bytes) -> bytes:
        parts = _MODULE.split(line)
        parts[::2] = (rename(part, renames) for part in parts[::2])
        return b"".join(parts)

    for side in sides:
        for path in side.keys() & paths:
            side[path] = [line if line.strip() in known else adapt(line) for line in side[path]]


def follow_imports(
    source: str,
    targets: Collection[str],
    base: Files,
    mover: dict[str, Lines],
    editor: dict[str, Lines],
    uncut: tuple[Lines, Lines],
) -> dict[str, str]:
    """Add the imports that one side's edits need to the files to which the other side has moved the code.

    Imports that are no longer needed are removed. Return, by path, a description of the names that a file
    still lacks.

    Args:
        source: the file that the code has left.
        targets: the other files, which have got it.
        base: the files with the moves.
        mover: the files of the mover. They get back the imports that only the edits need.
        editor: the files with the moves and the edits. They are updated.
        uncut: the base's and the editor's version of `source` before the moves.
    """
    if not _has_imports(detect_language(source)) or not targets:
        return {}
    before, after = (read_imports(_decode(lines)).keys() for lines in uncut)
    followed = set[Import]()
    flaws = {}
    for path in (*sorted(targets), source):
        if path not in mover or not _has_imports(detect_language(path)):
            continue
        used = find_uses(path, editor[path])
        pruned = find_bound(path, uncut[0] if path == source else base[path]) - find_bound(path, mover[path])
        if newly_used := pruned & (used - find_uses(path, base[path])):
            # In the editor's version, such an import is unchanged, so its removal would win.
            restored = {one.relocate(source, path) for one in before & after if one.name in newly_used}
            mover[path] = _edit(mover[path], set(), restored)
        missing = find_missing(path, uncut[1], editor[path], mover[path], base[path])
        if path != source:
            held = read_imports(_decode(editor[path]))
            outdated = {one for one in before - after if one.relocate(source, path) in held}
            needed = missing | {one.name for one in outdated}
            added = {one for one in after if one.name in needed}
            still_needed = used - {one.name for one in added}
            removed = {one.relocate(source, path) for one in outdated if one.name not in still_needed}
            editor[path] = _edit(editor[path], removed, {one.relocate(source, path) for one in added})
            missing -= {one.name for one in added}
            followed |= {one for one in after - before if one.name in used}
        if missing:
            flaws[path] = describe_missing(source, missing, editor)
    used = find_uses(source, editor[source])
    editor[source] = _edit(editor[source], {one for one in followed if one.name not in used})
    # If only blank lines and imports that the mover lacks as well differ now, they are not worth a conflict.
    dropped = before - after - read_imports(_decode(mover.get(source, ()))).keys()
    if before != after and _filled(editor[source]) == _filled(_edit(base[source], dropped)):
        editor[source] = base[source]
    return flaws


def find_missing(path: str, source: Lines, edited: Lines, moved: Lines = (), base: Lines = ()) -> set[str]:
    """Return the names that an edit uses after it was carried to the file `path`, and that this file lacks.

    Only names count that the edit's original file, `source`, defines or imports. `edited`, `moved` and `base`
    are the versions of `path` with the edit, on the side that moved the code, and in the base.
    """
    if not _has_imports(detect_language(path)) or edited == moved:
        return set()
    bound = find_bound(path, edited) | find_bound(path, moved)
    used = find_uses(path, edited) - find_uses(path, moved) - find_uses(path, base)
    return set() if "*" in bound else used & find_bound(path, source) - bound


def describe_missing(source: str, names: Set[str], files: Files) -> str:
    """Return a conflict's reason that lists the `names` that code lacks after it left `source`.

    If one of `files` defines a name, the reason names that file. Otherwise it reports a missing import.
    """
    to_parse = [path for path, lines in files.items() if any(name in _decode(lines) for name in names)]
    homes = {name: path for path in to_parse for name in names & find_defined(path, files[path])}
    flaws = [f"{name} is used here, but defined in {path}" for name, path in sorted(homes.items())]
    if imported := sorted(names - homes.keys()):
        flaws.append(f"the import of {', '.join(imported)} is missing")
    return f"code has moved out of {source}, and {'; '.join(flaws)}"


def _has_imports(language: str) -> bool:
    """Return whether the names that a file binds and uses can be read reliably."""
    return bool(language) and not is_data(language) and not load_syntax(language).is_approximate


def _edit(lines: Lines, removed: Set[Import], added: Set[Import] = frozenset()) -> Lines:
    text = _decode(lines)
    for one in sorted(added):
        text = add_import(text, one)
    for one in removed:
        text = remove_import(text, one)
    return split_lines(text.encode(errors="surrogateescape"))


def _decode(lines: Lines) -> str:
    return b"".join(lines).decode(errors="surrogateescape")


def _filled(lines: Lines) -> Lines:
    return [line for line in lines if not line.isspace()]


def find_bound(path: str, lines: Lines) -> set[str]:
    """Return the top-level names that a file defines or imports, which other files must import to use."""
    if not _has_imports(language := detect_language(path)):
        return set()
    return outermost_names(language, b"".join(lines)) | {one.name for one in read_imports(_decode(lines))}


def find_defined(path: str, lines: Lines) -> set[str]:
    return find_bound(path, lines) - {one.name for one in read_imports(_decode(lines))}


def find_uses(path: str, lines: Lines, span: range | None = None) -> set[str]:
    """Return the names that a file or a span uses. In Python, tree-sitter would count members, too."""
    language = detect_language(path)
    span = range(len(lines)) if span is None else span
    try:
        tree = python_tree(b"".join(lines)) if language == "python" else None
    except NOT_PYTHON:
        tree = None
    if tree is None:
        return set(read_uses(language, b"".join(lines[span.start : span.stop])))
    nodes = [node for node in ast.walk(tree) if getattr(node, "lineno", 0) - 1 in span]
    names = [node for node in nodes if isinstance(node, ast.Name)]
    variables = {name.id for name in names if isinstance(name.ctx, ast.Store)}
    hints = (getattr(node, field, None) for node in nodes for field in ("annotation", "returns"))
    quoted = {name for hint in hints if hint for name in _TYPE.findall(ast.unparse(hint)) if name}
    used = quoted.union(name.id for name in names)
    return used - variables - {node.arg for node in nodes if isinstance(node, ast.arg)}
