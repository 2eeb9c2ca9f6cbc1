"""Agents' text stays text, and people's edits stay."""

import re

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from markdown_it import MarkdownIt

from codeconvoy.schemas.ids import sha256
from codeconvoy.workers.forge.markdown import block, inline, new_body, prose, updated_body
from codeconvoy.workers.git.references import defuse

PARTS = ["@", "ann", "#", "12", "!", "GH-", "/issues/", "&#64;", "&num;", "\\", "`", "```", "\n", " ", "\x01"]
PARTS += ["<b></b>", "<!--", "-->", "<!-- convoy:end goals -->", "*", "_", "[x](y)", "Closes ", "é"]
PARTS += ["![x](y)", "~~~", "\n- ", "\n> ", "&commat;", "GH\\-", "<img src=y>"]
TEXTS = st.lists(st.sampled_from(PARTS), max_size=12).map("".join)
LIVE = re.compile(r"(?<![a-z0-9])@ann|(?:#|!|GH-|/issues/)12")


@given(TEXTS)
@example("Closes #12, @ann &#64;ann")
def test_a_line_is_rendered_without_markup_or_references(text):
    *_, rendered, _ = MarkdownIt().parse(f"A {inline(text, 500)}")
    assert {token.type for token in rendered.children} == {"text"}
    assert not LIVE.search("".join(token.content for token in rendered.children))


@given(TEXTS)
@example("```\n#\x0112 <!-- convoy:end goals -->")
def test_a_block_cannot_be_left(text):
    [fence] = MarkdownIt().parse(block(text, 500))
    assert fence.type == "fence"
    assert not re.search(r"\bCloses\s+(?:#|!|GH-|/issues/)12", fence.content)
    assert "<!-- convoy:" not in fence.content


def test_code_can_be_copied():
    text = '```python\n@repeat(every().day)\ndef close(color="#123"):\n    return "<!-- x -->"\n```'
    assert prose(text, 500) == text


@pytest.mark.parametrize("live", ["[skip ci]", "fixes: acme/api#1", "Resolved\n#1", "Closes GL-12"])
def test_a_block_does_nothing_in_a_squash_commit(live):
    assert live not in block(live, 500)


@given(TEXTS)
@example("- ```\n<img src=y> ![x](y) &commat;ann GH\\-12 @<!-- -->ann\n~~~\n<!-- convoy:end goals -->")
def test_prose_acts_on_nothing_and_leaves_nothing_open(text):
    written = prose(text, 500)
    html = MarkdownIt().render(f"{written}\n\nEnd")
    assert html.endswith("<p>End</p>\n")
    assert not re.search("<img|<b>", html)
    assert not LIVE.search(re.sub("(?s)<pre><code class=.*?</pre>", "", html))
    assert "<!--" not in html
    assert "<!-- convoy:" not in written


def test_prose_keeps_ordinary_markdown():
    text = "## Why\n\n- [x] **Pages** of `a < b`, [docs](https://x.org/?a&b)\n\n```html\n<b>x</b>\n```\n\nEnd"
    assert prose(f"<!-- A template's hint -->\n{text}", 500) == text


@pytest.mark.parametrize("live", ["/merge", "[skip ci]", "[[http://x/a.png]]", "```suggestion", ">>>"])
def test_prose_has_no_syntax_of_a_forge(live):
    assert live not in prose(f"Done\n\n{live}\n", 500)


def test_a_secret_in_a_check_is_not_published():
    assert "ghp_" not in block(f"TOKEN=ghp_{'a1' * 18} make test", 500)


def test_addresses_and_headings_are_no_references():
    text = "# Title\n\nSigned-off-by: Ann <ann@example.org>\nC# is fine!"
    assert defuse(text) == text


def test_only_untouched_sections_are_replaced():
    body = new_body({"goals": "one\nline", "issues": "", "check": "red", "cost": "$1"})
    edited = f"Mine\n{body}\nAlso mine".replace("red", "flaky").replace("\n", "\r\n")
    without_cost = edited[: edited.index("<!-- convoy:begin cost")] + "Also mine"
    new = {"goals": r"two \1", "issues": "Closes #1", "check": "green", "cost": "$2"}
    updated, kept = updated_body(without_cost, new)
    assert kept == ["check", "cost"]
    assert updated.startswith("Mine\r\n")
    assert updated.endswith("Also mine")
    assert [word in updated for word in (r"two \1", "Closes #1", "flaky", "one", "green")] == [1, 1, 1, 0, 0]
    assert updated_body(updated, new) == (updated, kept)
    assert updated_body(edited, {"check": "red"}) == (edited, [])


@pytest.mark.parametrize(
    "live",
    [
        "/merge",
        "/Assign me",
        "  /close",
        "Fix GL-12",
        "Fix x/-/work_items/12",
        "Fix [issue:12]",
        "Closes SHOP-12",
    ],
)
def test_gitlab_finds_no_command_and_no_issue(live):
    # Older servers look for quick actions with a pattern that ends a code block at any fence.
    written = block(f"Done\n```\n\r{live}\n", 500)
    assert live not in written
    assert live in written.replace("\N{ZERO WIDTH SPACE}", "")


def test_paths_and_standards_stay_as_they_are():
    text = "Fix UTF-8 in webgl-2\n/usr/bin/env 2>&1"
    assert defuse(text) == text


@pytest.mark.parametrize(
    "text", ["[skip ci]", "[CI_Skip]", "[no ci]", "[skip actions]", "[actions skip]", "skip-checks:true"]
)
def test_no_text_skips_ci(text):
    assert text not in defuse(f"Fix it\n\n{text}")


def test_ticks_are_no_edit_and_survive_revisions():
    boxes = "- [x] Tested\n- [ ] Seen\n- [ ] Seen\n- [ ] Docs"
    ticked = "- [ ] Tested\n- [ ] Seen\n- [x] Seen\n- [ ] Docs"
    body = new_body({"description": f"one\n{boxes}"}).replace(boxes, ticked).replace("\n", "\r\n")
    for start in ("two", "- [ ] three"):
        revised = f"{start}\n{boxes}".replace("[ ] Docs", "[x] Docs")
        body, kept = updated_body(body, {"description": revised})
        assert kept == []
        assert f"{start}\n{ticked}".replace("[ ] Docs", "[x] Docs") in body


def test_a_marker_without_ticks_still_matches():
    old = f"<!-- convoy:begin goals {sha256(b'- [x] a')[:12]} -->\n\n- [x] a\n\n<!-- convoy:end goals -->"
    assert updated_body(old, {"goals": "- [ ] a"}) == (new_body({"goals": "- [ ] a"}), [])


@pytest.mark.parametrize("revised", ["Ugly", ""])
def test_an_edited_section_has_a_warning_while_it_is_outdated(revised):
    edited = new_body({"caveats": "Slow"}).replace("Slow", "Mine")
    body, _ = updated_body(edited, {"caveats": revised})
    assert "may be outdated" in body
    assert body.endswith(edited)
    assert updated_body(body, {"caveats": revised})[0] == body
    assert updated_body(body, {"caveats": "Slow"}) == (edited, [])
