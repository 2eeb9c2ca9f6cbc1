"""Highlighted diffs and rendered Markdown, read back by an HTML parser."""

from html.parser import HTMLParser

import pytest

from codeconvoy.orchestrator.ui.board.diffs import file_diff, fold_diffs
from codeconvoy.orchestrator.ui.board.rendering import MAX_RENDERED_CHARS, render_markdown
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR


class Parsed(HTMLParser):
    def __init__(self, html):
        super().__init__()
        self.elements = []
        self.texts = []
        self._open = []
        self.feed(html)
        self.close()

    def handle_starttag(self, tag, attrs):
        self.elements.append((tag, dict(attrs)))
        self._open.append(dict(attrs).get("class", tag))

    def handle_endtag(self, tag):
        self._open.pop()

    def handle_data(self, data):
        self.texts.append((tuple(self._open), data))

    def text(self, inside=None):
        return "".join(text for around, text in self.texts if inside is None or inside in around)


def rows(path, *lines):
    hunks = "".join(f"{line}\n" for line in ("@@ -1 +1 @@", *lines))
    (shown,) = fold_diffs([file_diff(path, hunks)], PATTERN_REDACTOR)
    return [Parsed(row.html) for row in shown.rows[1:]]


def test_the_changed_words_of_similar_lines_are_marked():
    found = rows(
        "a.py",
        "-    return amount * TAX",
        "\\ No newline at end of file",
        "+    import logging",
        "+    return round(amount * VAT)",
        " pass",
        "-x = 1",
        "+raise Error",
    )
    assert [row.text("mark") for row in found] == ["TAX", "", "", "round(VAT)", "", "", ""]
    assert (found[0].text("t-keyword"), found[3].text("t-literal")) == ("return", "round")


def test_each_version_of_a_hunk_is_lexed_as_a_whole():
    found = rows("a.py", '-x = """', "+x = (", "-if a", "+if b", '-"""', "+)")
    assert (found[2].text("t-string"), found[3].text("t-keyword")) == ("if a", "if")


@pytest.mark.parametrize(
    "path", ["a.py", "a.html", "a.md", "a.yaml", "a.json", "a.rs", "Makefile", "a.unknown"]
)
def test_highlighting_never_changes_the_code(path):
    lines = ("<script>a && b</script>", '\t"open', "a\rb", "", "\ufeffü 😀 &amp;", "x = 1; " * 200, "```py")
    found = rows(path, *(sign + line + sign for sign in "-+" for line in lines))
    assert [row.text() for row in found] == [line + sign for sign in "-+" for line in lines]
    assert {tag for row in found for tag, _ in row.elements} <= {"span", "mark"}
    assert rows(path, "+a\u202eb")[0].text() == "a\\u202eb"


def test_markdown_is_rendered():
    found = Parsed(
        render_markdown(
            "# Done\n- **a** `b`\n\n```python\nif a < b: pass\n```\n\n|c|\n|-:|\n|[d](https://e.org)|"
        )
    )
    assert (found.text("strong"), found.text("t-keyword"), found.text("td")) == ("Donea", "ifpass", "d")
    assert found.text("pre") == "if a < b: pass"
    assert [attrs["href"] for tag, attrs in found.elements if tag == "a"] == ["https://e.org"]
    assert Parsed(render_markdown("See __init__.py")).text().strip() == "See __init__.py"
    assert not any("style" in attrs or tag == "h1" for tag, attrs in found.elements)


@pytest.mark.parametrize(
    "text",
    [
        "<img src=x onerror=alert(1)> <script>alert(1)</script>",
        "![a <b>](https://e.org/a.png)",
        "![a][b]\n\n[b]: https://e.org/a.png",
        "[a](javascript:alert(1)) [b](JaVaScRiPt&#58;alert(1)) <javascript:alert(1)>",
        "[a](data:image/png;base64,AA) [b](//e.org) [c](/jobs) [d](file:///etc/passwd)",
        '```"><img src=x>\n<img src=x>\n```',
        "&#x202e;",
        "<img src=x>" + "a" * MAX_RENDERED_CHARS,
    ],
    ids=range(8),
)
def test_markdown_loads_and_runs_nothing(text):
    found = Parsed(render_markdown(text))
    assert {tag for tag, _ in found.elements} <= {"p", "span", "code", "pre"}
    assert {name for _, attrs in found.elements for name in attrs} <= {"class", "title"}
    assert found.text().strip()
    assert "\u202e" not in found.text()
