"""What agents drop when they reconcile two sides."""

import pytest

from codeconvoy.workers.merge.validation.losses import find_loss

PAGE = "# Tool\n\nText.\n"
INSTALL = "\n## Install\n\npip install tool\n\nThen run it.\n"
LICENCE = "\n## Licence\n\nMIT\n"
CODE = "import os\n\n\ndef one():\n    return os.sep\n"
SIZE = "\n\ndef size(box):\n    total = box.width\n    return total * box.height\n"
AREA = "\n\ndef size(box):\n    return 1\n"
LOG = "# Changes\n\n- Fix a leak in the lexer\n"
CRASH = "- Fix a crash in the parser\n"
LEAK = "- Fix a crash in the printer\n"


@pytest.mark.parametrize(
    ("path", "base", "side", "other", "result", "lost"),
    [
        # Its own text, nothing, one half.
        ("a.md", PAGE, PAGE + INSTALL, PAGE + LICENCE, PAGE + LICENCE, "## Install"),
        ("a.md", PAGE, PAGE + INSTALL, PAGE + LICENCE, PAGE, "## Install"),
        ("a.md", PAGE, PAGE + INSTALL, PAGE + LICENCE, PAGE + LICENCE + INSTALL[:-14], "Then run it."),
        ("a.md", PAGE, PAGE + INSTALL + "\n## Use\n", PAGE, PAGE + INSTALL, "## Use"),
        ("a.txt", "a\n", "a\none\ntwo\n", "a\nthree\n", "a\nthree\none\n", "two"),
        ("a.md", LOG, LOG + CRASH, LOG + LEAK, LOG + LEAK, CRASH.strip()),
        ("a.csv", "a,b\n", "a,b\n1,2\n", "a,b\n3,4\n", "a,b\n3,4\n", "1,2"),
        ("a.json", '{"a": 1\n}', '{"a": 1,\n"b": 2\n}', "{}", '{"a": 1,\n"c": 3\n}', '"b": 2'),
        # In a comment.
        ("a.py", CODE, CODE + SIZE, CODE, CODE + SIZE.replace("\n", "\n# "), "def size(box):"),
        ("a.py", CODE, CODE + SIZE, CODE, f'{CODE}\n"""{SIZE}"""\n', "def size(box):"),
        ("a.ts", "a;\n", "a;\nfunction f() {}\n", "a;\n", "a;\n/*\nfunction f() {}\n*/\n", "function f() {}"),
        ("a.md", PAGE, PAGE + INSTALL, PAGE, f"{PAGE}<!--{INSTALL}-->\n", "## Install"),
        ("a.yaml", "a: 1\n", "a: 1\nb: 2\n", "a: 1\n", "a: 1\n# b: 2\n", "b: 2"),
        # A change taken back, a removal undone.
        ("a.py", "x = 1\ny = 1\n", "x = 2\ny = 1\n", "x = 1\ny = 3\n", "x = 1\ny = 3\n", "x = 2"),
        ("a.txt", "one\ntwo\n", "two\n", "one\ntwo\nthree\n", "one\ntwo\nthree\n", "the removal of one"),
        ("a.png", "\0a", "\0b", "\0c", "\0c", "its binary content"),
        # A line that stood there before is no proof.
        ("a.txt", "MIT\n\nx\n", "MIT\n\nx\nMIT\n", "MIT\n\nx\ny\n", "MIT\n\nx\ny\n", "MIT"),
    ],
)  # fmt: skip
def test_what_is_lost(path: str, base: str, side: str, other: str, result: str, lost: str) -> None:
    assert find_loss(path, *(text.encode() for text in (base, side, other, result))) == lost


@pytest.mark.parametrize(
    ("path", "base", "side", "other", "result"),
    [
        ("a.md", PAGE, PAGE + INSTALL, PAGE + LICENCE, PAGE + LICENCE + INSTALL),
        ("a.md", PAGE, PAGE + INSTALL, PAGE + LICENCE, PAGE + INSTALL.replace("run", "start") + LICENCE),
        ("a.py", CODE, CODE + SIZE, CODE, CODE + SIZE.replace("box", "crate").replace("\n", "\r\n")),
        ("a.py", CODE, CODE + "# Note\n", CODE, CODE + "# Note\n"),
        ("a.json", '{"a": 1\n}', '{"a": 1,\n"b": 2\n}', "", '{"a": 1,\n  "b": 2,\n"c": 3\n}'),
        # Both changed one line, or added one name: one of them may win.
        ("a.py", "x = 1\n", "x = 2\n", "x = 3\n", "x = 3\n"),
        ("a.py", CODE, CODE + SIZE, CODE + AREA, CODE + AREA),
        ("a.txt", "a\n", "a\n", "b\n", "b\n"),
    ],
)  # fmt: skip
def test_what_is_kept(path: str, base: str, side: str, other: str, result: str) -> None:
    assert find_loss(path, *(text.encode() for text in (base, side, other, result))) == ""


def test_an_agent_may_do_its_own_work_differently_but_not_leave_it_out() -> None:
    base = b"x = 1\n"
    own = b"x = 2\n"
    theirs = b"x = 3\n"
    assert find_loss("a.py", base, own, theirs, theirs, is_own=True) == "x = 2"
    assert find_loss("a.py", base, own, theirs, b"x = 3 + 1\n", is_own=True) == ""
    half = PAGE + INSTALL[:-14]
    assert find_loss("a.md", PAGE.encode(), (PAGE + INSTALL).encode(), None, half.encode(), is_own=True) == ""
