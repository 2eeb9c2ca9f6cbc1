"""Formats patches and files for a terminal."""

from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import plain

_HUNK_STYLES = {"+": "green", "-": "red", "@": "cyan"}


def escaped(content: bytes) -> Text:
    return Text(plain(content.decode(errors="replace").replace("\r\n", "\n")))


def coloured(patch: bytes) -> Text:
    text = Text()
    is_header = True
    for line in escaped(patch).plain.splitlines(keepends=True):
        is_header = line.startswith("diff --git ") or (is_header and not line.startswith("@@"))
        text.append(line, "bold" if is_header else _HUNK_STYLES.get(line[0], ""))
    return text
