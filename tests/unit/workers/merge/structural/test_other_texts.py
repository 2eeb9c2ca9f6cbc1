"""Texts without a grammar, changelogs of any format, and data. `merge_examples` explains the notation."""

import random

import pytest

from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.standalone import merge_files
from codeconvoy.workers.merge.structural.files import merge_structure
from tests.support.samples.merge_examples import examples, versions

DEPENDENCY = (
    "  <dependency>\n    <artifactId>{}</artifactId>\n    <scope>test</scope>\n  </dependency>\n".format
)
RESOURCE = '  <data name="{}">\n    <value>{}</value>\n  </data>\n'.format
MESSAGE = '\n#: shop.py\nmsgid "{}"\nmsgstr "{}"\n'.format

INSERTIONS = [
    ("a.css", "a {\n  top: 0;\n}\n«¦\n.b {\n  color: red;\n}\n¦\n.c {\n  color: red;\n}\n»"),
    ("a.css", "«¦a:hover {\n  top: 0;\n}\n¦a:focus {\n  top: 1px;\n}\n»b {}\n"),
    ("Makefile", "a:\n\ta\n«¦\n.PHONY: b\nb:\n\trun\n¦\n.PHONY: c\nc:\n\trun\n»"),
    ("Makefile", "a:\n\ta\n«¦\tb\n¦c:\n\tc\n»"),
    ("Makefile", "A = 1\n«¦FILES += b\n¦FILES += c\n»"),
    ("a.ini", "[a]\n«¦[b]\non = 1\n¦[c]\non = 1\n»"),
    ("de.po", f"{MESSAGE('a', 'A')}«¦{MESSAGE('sum', 'Betrag')}¦{MESSAGE('amount', 'Betrag')}»"),
    ("a.resx", f"<root>\n«¦{RESOURCE('b', 'Sum')}¦{RESOURCE('c', 'Sum')}»</root>\n"),
    ("de.properties", "a=A\n«¦b=Summe\n¦c=Summe\n»"),
    ("pom.xml", f"<a>\n«¦{DEPENDENCY('b')}¦{DEPENDENCY('c')}»{DEPENDENCY('a')}</a>\n"),
    ("pom.xml", "<module>a</module>\n«¦<module>b</module>\n¦<module>c</module>\n»"),
    ("a.html", '<ul>\n«¦  <li><a href="/b">B</a></li>\n¦  <li><a href="/c">C</a></li>\n»</ul>\n'),
    ("a.html", "<ul>\n«¦  <li>\n    B\n  </li>\n¦  <li>\n    C\n  </li>\n»</ul>\n"),
    ("a.html", "<p>\n«¦{% if b %}\n  B\n{% endif %}\n¦{% if c %}\n  C\n{% endif %}\n»"),
    ("a.sh", "a\n«¦if b; then\n  b\nfi\n¦if c; then\n  c\nfi\n»"),
    ("a.html", '<p>\n«¦<div class="row">\n  B\n</div>\n¦<div class="row">\n  C\n</div>\n»'),
    ("router.ex", "scope do\n«¦  plug :b\n¦  plug :c\n»end\n"),
    ("robots.txt", "Disallow: /a\n«¦Disallow: /b\n¦Disallow: /c\n»"),
    ("requirements.txt", "a==1.0«¦\nb==1.0¦\nc==1.0»"),
    ("bin/changelog", "#!/bin/sh\n«¦b\n¦c\n»"),
    ("exchange.txt", "a\n«¦b\n¦c\n»"),
    ("a.css", "a {\n}\n«\nb {\n}\n¦¦\nb {\n}\n\nc {\n}\n¦\nc {\n}\n»"),
    ("list", "«b\n¦c\nb\n¦¦c\n»a\n"),
]
CHANGELOGS = [
    ("CHANGELOG.md", "«¦*   B.\n\n    *Bob*\n\n¦*   C.\n\n    *Cy*\n\n»*   A.\n\n    *Ann*\n"),
    ("CHANGELOG.md", "«¦## 8.1\n\n¦*   C.\n\n¦*   C.\n\n## 8.1\n\n»*   A.\n"),
    ("CHANGES", "Unreleased\n\n«¦- b\n¦- c\n»- a\n"),
    ("doc/NEWS", "shop 1.1 (unreleased)\n«¦* Support Python 3.14\n  too\n¦* Drop Python 3.9\n»\nshop 1.0\n"),
    (
        "HISTORY.txt",
        "«¦Unreleased\n\n* b\n\n¦Unreleased\n\n* c\n\n¦Unreleased\n\n* b\n* c\n\n»Version 1.0\n\n* a\n",
    ),
    (
        "CHANGES.txt",
        "«¦Version 1.1\n\n* b\n\n¦Version 1.1\n\n* c\n\n¦Version 1.1\n\n* b\n* c\n\n»Version 1.0\n",
    ),
    ("ChangeLog", "«¦2027-01-02  B\n\n\t* b.c: New.\n\n¦2027-01-03  C\n\n\t* c.c: New.\n\n»2026-01-01  A\n"),
    ("debian/changelog", "shop (1.1) UNRELEASED; urgency=low\n\n  * a\n«¦  * b\n¦  * c\n»\n -- A\n"),
    ("VERSIONS.adoc", "== Unreleased\n\n* a\n«¦* b\n¦* c\n»"),
]
DATA = [
    ("de.json", '{\n  "z": "Z",\n  "a": "A"«¦,\n  "b": "Summe"¦,\n  "c": "Summe"»\n}\n'),
    ("de.yml", "de:\n  a: A\n«¦  b:\n    title: Summe\n¦  c:\n    title: Summe\n»"),
    ("rules.php", "<?php\nreturn [\n«¦  'b' => 'required',\n¦  'c' => 'required',\n»];\n"),
    ("de.ts", "export default {\n  a: 'A',\n«¦  b: 'Summe',\n¦  c: 'Summe',\n»};\n"),
]
TRAPS = [
    ("seem to add 'do x'", "a.sh", "a\n«¦do x\ndo y\n¦do x\ndo y\nb\nc\nd\n»"),
    ("annotates the line", "a.dart", "«¦@override\n¦void b() {}\n»void a() {}\n"),
    ("wraps existing", "Makefile", "A=1\n«¦ifdef DEBUG\n¦C=1\n»B=1\n«¦endif\n¦»"),
    ("wraps existing", "a.erb", "«¦¦<% if admin %>\n»<p>a</p>\n«¦<p>b</p>\n¦<% end %>\n»"),
    ("annotates the line", "a.css", "«¦.b,\n¦.c {}\n».a {}\n"),
    ("g:b", "build.gradle.kts", 'a()\n«¦api("g:b:1.0")\n¦api("g:b:2.1")\n»'),
    ("seem to add 'pay'", "a.sh", "a\n«¦pay\n¦log\npay\n»"),
    ("seem to add 'pay now'", "a.sh", "pay now\na\n«¦pay now\n¦log\npay now\n»"),
    ("seem to add", "a.css", "a {}\n«¦.b {\n  top: 0;\n}\n¦.b {\n  left: 0;\n}\n»"),
    ("seem to add", "de.po", f"{MESSAGE('a', 'A')}«¦{MESSAGE('sum', 'Betrag')}¦{MESSAGE('sum', 'Summe')}»"),
    ("set 'color'", "a.css", "a {\n  color: tan;\n}\nb {\n«¦  color: red;\n¦  color: blue;\n»}\n"),
    ("set 'B'", ".env.example", "A=1\n«¦export B=1\n¦B = 2\n»"),
    ("set 'k'", "a.cfg", "«¦¦k=2\n»a=1\nb=1\n«¦k=1\n¦c=1\n»"),
    ("set 'b'", "de.strings", '"a" = "A";\n«¦"b" = "X";\n¦"b" = "Y";\n»'),
    ("set '<s b'", "a.xml", '<r>\n«¦<s name="b">X</s>\n¦<s name="b">Y</s>\n»</r>\n'),
    ("set '<Nullable>'", "a.csproj", "<P>\n«¦<Nullable>on</Nullable>\n¦<Nullable>off</Nullable>\n»</P>\n"),
    ("set 'b'", "requirements.txt", "a\n«¦b\n¦b>=2\n»"),
    ("g:b", "build.gradle", "a\n«¦api 'g:b:1.0'\n¦api 'g:b:2.1'\n»"),
    ("set 'ENV B'", "Dockerfile", "FROM a\n«¦ENV B 1\n¦ENV B=2\n»"),
    ("set '2'", "a.csv", "1,a\n«¦2,b\n¦2,c\n»"),
    (
        "set '/chart'",
        "a.html",
        '<head>\n«¦<script src="/chart@3.9"></script>\n¦<script src="/chart@4.4"></script>\n»',
    ),
    ("lock file", "Cartfile.resolved", "a\n«¦b\n¦c\n»"),
    ("set 'port'", "a.conf", "a 1\n«¦port 80\n¦port 81\n»"),
    ("continues a block", "a.ini", "[a]\n«¦[b]\nx = 1\n¦y = 2\n»"),
    ("continues a block", "Makefile", "a:\n\ta\n«¦\tx\nb:\n\tb\n¦\ty\nc:\n\tc\n»"),
    ("block that the other removes", "Makefile", "a:\n\ta\n«b:\n\tb\n¦¦b:\n\tb\n\tc\n»"),
    ("adjacent lines", "list", "a\n«b\n¦¦c\n»"),
    ("adjacent lines", "list", "a\n«b\n¦b\nc\n¦d\n»"),
    ("adjacent lines", "project.pbxproj", "a\n«¦b\n¦c\n»"),
    ("adds a release", "CHANGES", "Unreleased\n\n«¦1.1.0\n\n¦- b\n»- a\n"),
    ("another release", "changelog.html", "<h2>Next</h2>\n«¦<h2>1.1</h2>\n¦<p>b</p>\n»<p>a</p>\n"),
]


@pytest.mark.parametrize("newline", [b"\n", b"\r\n"])
@examples(
    [("insertions", *one) for one in INSERTIONS]
    + [("changelog", *one) for one in CHANGELOGS]
    + [("options", *one) for one in DATA]
)
def test_both_additions_are_kept_whole_and_the_rule_is_named(expected, path, example, newline):
    *sides, merged = (text.replace(b"\n", newline) for text in versions(example))
    assert merge_structure(path, Sides(*sides), is_checked_later=True)[:2] == (merged, (expected,))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("path", "block"),
    [
        ("pom.xml", DEPENDENCY("@")),
        ("de.po", MESSAGE("@", "")),
        ("a.css", ".@ {\n  top: 0;\n}\n\n"),
        ("a.html", '<li class="entry">\n  <a href="/@">\n    @\n  </a>\n</li>\n'),
        ("a.ini", "\n[@]\non = 1\n"),
        ("Makefile", "\n.PHONY: @\n@:\n\trun\n"),
        ("a.sql", "CREATE TABLE @ (\n  id int\n);\n"),
    ],
)
def test_similar_blocks_stay_whole_when_they_land_and_when_one_is_dropped(path, block):
    def write(*names):
        return ("start\n" + "".join(block.replace("@", f"x{name}") for name in names) + "end\n").encode()

    for seed in range(20):
        draw = random.Random(seed).randint
        above, ours, theirs, below = (
            "ab"[: draw(0, 2)],
            "cd"[: draw(1, 2)],
            "ef"[: draw(1, 2)],
            "gh"[: draw(1, 2)],
        )
        below = below if seed % 2 or not above else ""
        base, left, right, both = (write(*above, *new, *below) for new in ("", ours, theirs, ours + theirs))
        assert merge_files(base, left, right, path, is_checked_later=True) == (both, "")
        assert merge_files(left, base, both, path, is_checked_later=True) == (right, "")


def test_insertions_need_a_check():
    assert (
        "needs a check of the result (insertions)"
        in merge_files(b"a\n", b"a\nb\n", b"a\nc\n", "list").refusal
    )


@examples(TRAPS)
def test_a_trap_is_an_ordinary_conflict(expected, path, example):
    assert expected in merge_files(*versions(example)[:3], path, is_checked_later=True).refusal


@pytest.mark.parametrize(
    ("path", "heading", "slips"),
    [
        ("CHANGELOG.md", "## «Unreleased¦[1.1] - 2027-01-03¦Unreleased»", True),
        ("CHANGES.rst", "«Next¦The shop 1.1¦Next»\n------------", True),
        ("CHANGES.txt", "Version 1.1 «(unreleased)¦released 2027-01-03¦(unreleased)»", True),
        ("NEWS", "«?? ??? ????¦03 Jan 2027¦?? ??? ????», shop 1.1", True),
        ("debian/changelog", "shop (1.1) «UNRELEASED¦stable¦UNRELEASED»; urgency=low", True),
        ("readme.txt", "= «Unreleased¦1.1¦Unreleased» =", True),
        ("ChangeLog", "«Unreleased¦What's new in version 1.1¦Unreleased»", True),
        ("CHANGELOG.md", "# «Unreleased¦1.1 - Development server for devices¦Unreleased»", True),
        ("README.md", "## «Unreleased¦1.1¦Unreleased»", True),
        ("CHANGELOG.md", "## «1.0¦1.1¦1.0».dev0", False),
        ("CHANGELOG.md", "## «1.0¦1.1¦1.0» (in development)", False),
        ("CHANGELOG.md", "## «1.1¦[1.1]¦1.1»", False),
        ("CHANGELOG.md", "## «1.1¦2.0¦1.1» (unreleased)", False),
        ("guide.md", "## «1.0¦1.1¦1.0» Install", False),
    ],
)
def test_a_clean_merge_lets_no_entry_slip_into_a_published_release(path, heading, slips):
    refusal = merge_files(*versions(heading + "\n\n- a\n«¦¦- b\n»")[:3], path).refusal
    assert refusal == ("'- b' would move to another release, 1.1" if slips else "")


@pytest.mark.parametrize(("heading", "version"), [("v27", "27"), ("[2027-01-04]", "2027-01-04")])
def test_a_release_may_have_one_number_or_only_a_date(heading, version):
    example = f"# «Unreleased¦{heading}¦Unreleased»\n\n- a\n«¦¦- b\n»"
    assert merge_files(*versions(example)[:3], "NEWS.md").refusal.endswith(f"another release, {version}")
