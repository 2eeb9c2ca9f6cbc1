"""Reads and edits the plain imports of Python, JavaScript and TypeScript, one name at a time."""

import posixpath
import re
from collections.abc import Iterator
from typing import NamedTuple

_NAME = r"(?:type )?[\w$.*]+(?: as [\w$]+)?"
_NAMES = rf"(?P<names>{_NAME}(?:,\s*{_NAME})*)"
_STATEMENTS = (
    re.compile(
        rf"^(?P<head>from [\w.]+ import |import )(?:\(\s*)?{_NAMES}(?:,?\s*\))?(?P<tail>\r?\n)", re.MULTILINE
    ),
    re.compile(rf"^(?P<head>import (?:type )?\{{)\s*{_NAMES},?\s*(?P<tail>\}} from \S+\r?\n)", re.MULTILINE),
    re.compile(rf"^(?P<head>import )(?P<names>{_NAME})(?P<tail> from \S+\r?\n)", re.MULTILINE),
)
_PREAMBLE = re.compile(r"""(?:\s*(?:#.*|/// .*|"{3}(?s:.*?)"{3}|['"]use \w+['"];?)\r?\n)*""")
"""Matches what has to stay above the imports, such as a docstring."""
_RELATIVE_PATH = re.compile(r"""(?<=['"])\.[^'"]*""")


class Import(NamedTuple):
    """The import of one name, such as `import {`, `sum as total` and `} from "./math";`."""

    head: str
    item: str
    tail: str

    @property
    def name(self) -> str:
        return self.item.split()[-1].partition(".")[0]

    def relocate(self, source: str, target: str) -> Import:
        """Return this import of the file `source` with its relative path adapted to the file `target`."""

        def resolve(path: str) -> str:
            return posixpath.relpath(f"/{source}/../{path}", f"/{target}/..")

        def adapt(path: re.Match[str]) -> str:
            resolved = resolve(path[0])
            return resolved if resolved.startswith(".") else f"./{resolved}"

        if relative := re.fullmatch(r"from \.(\.*)(\S*) import ", self.head):
            parts = resolve("../" * len(relative[1]) + relative[2].replace(".", "/")).split("/")
            module = "." * parts.count("..") + ".".join(part for part in parts if part.strip("."))
            return self._replace(head=f"from .{module} import ")
        return self._replace(tail=_RELATIVE_PATH.sub(adapt, self.tail))


def read_imports(text: str) -> dict[Import, re.Match[str]]:
    """Map each imported name of a file to the regex match of its import statement, in text order."""
    statements = sorted((found for form in _STATEMENTS for found in form.finditer(text)), key=re.Match.start)
    return {
        Import(one["head"], item, one["tail"].rstrip()): one for one in statements for item in _items(one)
    }


def add_import(text: str, new: Import) -> str:
    """Add a name to the statement for its module, or else a statement in the usual order."""
    imports = read_imports(text)
    for known, statement in imports.items():
        if known._replace(item=new.item) == new and new.head != "import ":
            return _with_items(statement, sorted([*_items(statement), new.item]))
    newline = "\r\n" if "\r\n" in text else "\n"
    space = " " if new.head.endswith("{") else ""
    line = space.join(new) + newline
    if imports:
        earlier = (statement.end() for known, statement in imports.items() if _rank(known) < _rank(new))
        position = max(earlier, default=next(iter(imports.values())).start())
        return text[:position] + line + text[position:]
    rest = _PREAMBLE.sub("", text, count=1)
    gap = "" if rest.startswith(newline) else newline
    if not new.tail and rest.startswith(("def ", "async def ", "class ", "@")):
        gap += newline  # as Python's formatters want it
    return newline.join(filter(None, (text.removesuffix(rest), line + gap + rest)))


def remove_import(text: str, old: Import) -> str:
    statement = read_imports(text).get(old)
    return (
        _with_items(statement, [item for item in _items(statement) if item != old.item])
        if statement
        else text
    )


def _rank(one: Import) -> tuple[bool, bool, bool, str]:
    module = one.tail.partition(" from ")[2][1:] or (one.head + one.item).split()[1]
    return module != "__future__", module.startswith("."), one.head.startswith("from"), module


def _items(statement: re.Match[str]) -> Iterator[str]:
    return (item.strip() for item in statement["names"].split(","))


def _with_items(statement: re.Match[str], items: list[str]) -> str:
    """Return the whole text with other names in a statement. If there are none, the statement is removed."""
    start, end = statement.span("names" if items else 0)
    separator = re.search(r",\s*", statement["names"])
    return (
        statement.string[:start] + (separator[0] if separator else ", ").join(items) + statement.string[end:]
    )
