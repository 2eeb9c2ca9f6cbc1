"""A name that both sides add at different places is a conflict, unless the format allows it twice."""

import pytest

from codeconvoy.workers.merge.standalone import MergeResult, merge_files
from codeconvoy.workers.merge.validation.duplicate_names import names_in

FILES = {
    "a.py": "import os\n\nHOST = 1\n\n\nclass Box:\n    a = 1\n{one}\n    b = 2\n\n    c = 3\n{two}\n",
    "top.py": "import os\n{one}\n\ndef first():\n    return os\n\n\ndef last():\n    return 2\n{two}\n",
    "a.pyi": "from typing import overload\n\nclass Box:\n    a: int\n{one}\n    b: int\n\n    c: int\n{two}",
    "new.py": "type Id = int\n{one}\n\ndef first[T](x: T) -> T:\n    return x\n\n\nz = 1\n{two}\n",
    "a.ts": "export class Box {\n  a = 1;\n{one}\n  b = 2;\n\n  c = 3;\n{two}\n}\n",
    "top.ts": "const a = 1;\n{one}\n\nexport function f() {}\n\nconst z = 2;\n{two}\n",
    "a.js": "module.exports = {\n  a: 1,\n{one}\n  b: 2,\n\n  c: 3,\n{two}\n};\n",
    "top.js": "'use strict';\n{one}\n\nfunction f() {}\n\nconst z = 2;\n{two}\n",
    "a.tsx": "const a = 1;\n{one}\n\nexport const App = () => <b>{'x'}</b>;\n\nconst z = 2;\n{two}\n",
    "a.go": "package a\n\ntype Box struct{}\n{one}\n\nfunc f() {}\n\nvar z = 1\n{two}\n",
    "imports.go": 'package a\n\nimport (\n\t"fmt"\n{one}\n\n\t"os"\n\n\t"path"\n{two}\n)\n',
    "a.java": "class Box {\n  int a;\n{one}\n  int b;\n\n  int c;\n{two}\n}\n",
    "top.java": "import a.A;\n{one}\n\nimport b.B;\n\nclass Box {}\n{two}\n",
    "a.rs": "struct Box;\n{one}\n\nfn f() {}\n\nconst Z: u8 = 1;\n{two}\n",
    "impl.rs": "impl Box {\n  fn a() {}\n{one}\n\n  fn b() {}\n\n  fn c() {}\n{two}\n}\n",
    "a.json": '{"a": {\n  "a": 1,\n{one}\n  "b": 2,\n\n  "c": 3,\n{two}\n  "z": 1}}\n',
    "list.json": '{"a": [\n  {"name": "a"},\n{one}\n  {"name": "b"},\n\n  {"name": "c"},\n{two}\n  {}]}\n',
    "tsconfig.json": '{"a": { // why\n  "a": 1,\n{one}\n  "b": 2,\n\n  "c": 3,\n{two}\n }, }\n',
    "a.yaml": "x: 1\na:\n  a: 1\n{one}\n  b: 2\n\n  c: 3\n{two}\n",
    "flow.yaml": "a: {\n  a: 1,\n{one}\n  b: 2,\n\n  c: 3,\n{two}\n  z: 1}\n",
    "list.yml": "a:\n  - name: a\n{one}\n  - name: b\n\n  - name: c\n{two}\n",
    "a.toml": "[a]\na = 1\n{one}\nb = 2\n\nc = 3\n{two}\n",
    "tables.toml": "[a]\na = 1\n\n{one}\n\n[b]\nb = 2\n\n[c]\nc = 3\n\n{two}\n",
    "list.toml": "[[a]]\na = 1\n{one}\nb = 2\n\nc = 3\n{two}\n\n[[a]]\na = 1\n",
    "a.md": "# Tool\n\nOne.\n\n{one}\n\nTwo.\n\nThree.\n\n{two}\n",
    "log.md": "# Changes\n\n## 2\n\nTwo.\n\n{one}\n\nMore.\n\n## 1\n\nOne.\n\n{two}\n",
    "front.md": "---\ntitle: x\n{one}\nb: y\n\nc: z\n{two}\n---\n\nText.\n",
    "a.txt": "a\n{one}\nb\n\nc\n{two}\n",
}  # fmt: skip
"""Files with two places that git merges without a conflict."""


def merged(path: str, one: str, two: str) -> MergeResult:
    """The merge of two sides, each of which fills one place."""
    text = FILES[path]
    base, ours, theirs = (
        "\n".join(
            line for line in text.replace("{one}", first).replace("{two}", second).split("\n") if line != "-"
        ).encode()
        for first, second in (("-", "-"), (one, "-"), ("-", two))
    )
    return merge_files(base, ours, theirs, path)


CONFLICTS = [
    ("a.py", "    def size(self): return 1", "    def size(self): return 2", "Box.size"),
    ("a.py", "    def size(self): return 1", "    size = 2", "Box.size"),
    ("a.py", "    async def size(self): pass", "    @cached\n    def size(self): pass", "Box.size"),
    ("a.py", "    class Meta: x = 1", "    class Meta: x = 2", "Box.Meta"),
    ("a.py", "    @x.setter\n    def x(s, v): 1", "    @x.setter\n    def x(s, v): 2", "Box.x.setter"),
    ("a.pyi", "    @overload\n    def f(a: int): ...", "    @overload\n    def f(a: int): ...", "Box.f"),
    ("top.py", "RETRIES = 3", "RETRIES = 50", "RETRIES"),
    ("top.py", "RETRIES: int = 3", "RETRIES, LIMIT = 50, 1", "RETRIES"),
    ("top.py", "from a import load", "from b import load", "load"),
    ("top.py", "import a as load", "def load(): pass", "load"),
    ("top.py", "from a import load", "from a import save as load", "load"),
    ("top.py", "os.x = 1", "os.x = 2", "os.x"),
    ("top.py", "C = {'a': 1}", "class C: pass", "C"),
    ("new.py", "type Name = str", "type Name = bytes", "Name"),
    ("new.py", "def size(): return 1", "def size(): return 2", "size"),
    ("a.ts", "  size() { return 1; }", "  size() { return 2; }", "Box.size"),
    ("a.ts", "  static size = 1;", "  static size() {}", "Box.static size"),
    ("a.ts", "  get size() { return 1; }", "  get size() { return 2; }", "Box.get size"),
    ("top.ts", "export function label(a: number) { return 1; }", "const label = () => 2;", "label"),
    ("top.ts", "interface Label { a: string }", "type Label = string;", "type Label"),
    ("top.ts", "enum Label { A }", "export class Label {}", "Label"),
    ("top.ts", "import { label } from 'a';", "import label from 'b';", "label"),
    ("top.ts", "import { x as label } from 'a';", "import * as label from 'b';", "label"),
    ("top.ts", "export { a as label };", "export { z as label };", "export label"),
    ("a.js", "  size: 1,", "  'size': 2,", "size"),
    ("a.js", "  size() {},", "  size: 2,", "size"),
    ("top.ts", "export default 1;", "export default class Label {}", "export default"),
    ("top.js", "export default () => 1;", "export { z as default };", "export default"),
    ("top.js", "const { label } = a;", "var label = 1;", "label"),
    ("top.js", "exports.label = 1;", "exports.label = 2;", "exports.label"),
    ("top.js", "f.prototype.label = 1;", "f.prototype.label = 2;", "f.prototype.label"),
    ("a.tsx", "const Row = () => <i />;", "function Row() { return <b />; }", "Row"),
    ("a.go", "func Size() int { return 1 }", "func Size() int { return 2 }", "Size"),
    ("a.go", "func (b Box) Size() int { return 1 }", "func (x *Box) Size() int { return 2 }", "Box.Size"),
    ("a.go", "type Size int", "const Size = 1", "Size"),
    ("a.go", "const (\n\tA = 1\n\tSize = 2\n)", "var Size, B int", "Size"),
    ("imports.go", '\t"text/template"', '\t"html/template"', "template"),
    ("imports.go", '\t"net/http"', '\t"net/http"', "http"),
    ("a.java", "  int size() { return 1; }", "  int size() { return 2; }", "Box.size()"),
    ("a.java", "  void f(List<A> a, int... b) {}", "  void f(java.util.List<B> x, int[] y) {}", "Box.f("),
    ("a.java", "  static final int SIZE = 1;", "  int SIZE;", "Box.SIZE"),
    ("a.java", "  Box(int a) {}", "  Box(int b) {}", "Box.Box(int)"),
    ("a.java", "  enum Size { A }", "  record Size(int a) {}", "Box.Size"),
    ("top.java", "import java.util.List;", "import java.awt.List;", "List"),
    ("top.java", "record Size(int a) {}", "interface Size {}", "Size"),
    ("a.rs", "fn size() -> u8 { 1 }", "pub(crate) fn size() -> u8 { 2 }", "size"),
    ("a.rs", "impl Box { fn size() {} }", "impl Box { fn size() {} }", "Box.size"),
    ("a.rs", "impl Clone for Box {}", "impl Clone for Box { }", "impl Clone for Box"),
    ("a.rs", "#[cfg(unix)]\nfn size() {}", "#[cfg(unix)]\nfn size() { 1; }", "size"),
    ("a.rs", "enum Size { A }", "struct Size;", "type Size"),
    ("a.rs", "use a::{b, Size};", "use c::Size;", "type Size"),
    ("impl.rs", "  fn size() {}", "  const fn size() { 1 }", "Box.size"),
    ("a.json", '  "size": 1,', '  "size": 2,', "a.size"),
    ("list.json", '  {"name": "size", "a": 1},', '  {"name": "size", "a": 2},', "a.[size]"),
    ("tsconfig.json", '  "size": 1,', '  "size": 2,', "size"),
    ("a.yaml", "  size: 1", "  size: 2", "a.size"),
    ("a.yaml", "  size: &x 1", "  wide: &x 2", "&x"),
    ("a.yaml", '  size: {a: 1}', '  "size": [2]', "a.size"),
    ("flow.yaml", "  size: 1,", "  size: 2,", "a.size"),
    ("list.yml", "  - name: size\n    a: 1", "  - {name: size}", "a.[size]"),
    ("a.toml", "size = 1", "size = 2", "size"),
    ("a.toml", "size.a = 1", "size.a = 2", "size"),
    ("a.toml", "size.a = 1", "size = {a = 2}", "size"),
    ("tables.toml", "[size]\na = 1", "[size]\nb = 2", "size"),
    ("tables.toml", "[[size]]\nid = 1", "[[size]]\nid = 1", "size.[1]"),
    ("list.toml", "size = 1", "size = 2", ""),
    ("a.md", "## Install\n\npip", "## Install\n\nbrew", "install"),
    ("a.md", "## Install\n\npip", "Install\n-------\n\nbrew", "install"),
    ("a.md", "## Install\n\npip", "## *install* ##\n\nbrew", "install"),
    ("a.md", "[size]: https://a", "[Size]: https://b", "size"),
    ("a.md", "[^1]: See a page.", "[^1]: See b page.", "[^1]"),
    ("a.md", '<a id="size"></a>', "<div id='size'></div>", "#size"),
    ("front.md", "size: 1", "size: 2", "size"),
    ("list.yml", "  - ? [x, y]\n    : 1\n    name: size", "  - {name: size}", "a.[size]"),
]  # fmt: skip

LEGAL = [
    ("a.py", "    @x.setter\n    def x(s, v): pass", "    @x.deleter\n    def x(s): pass"),
    ("a.pyi", "    @overload\n    def f(s, a: int): ...", "    @overload\n    def f(s, a: str): ..."),
    ("top.py", "import a.b", "import a.c"),
    ("top.py", "import sys", "import sys"),
    ("top.py", "from typing import Any", "from typing import Any, Final"),
    ("top.py", "if os:\n    LIMIT = 1\nelse:\n    LIMIT = 2", "SIZE = 1"),
    ("a.ts", "  get size() { return 1; }", "  set size(a) {}"),
    ("a.ts", "  size(a: number): void;", "  size(a: string): void;"),
    ("top.ts", "const Label = 1;", "type Label = string;"),
    ("top.ts", "function x() { const k = 1; }", "function y() { const k = 2; }"),
    ("top.ts", "export default interface A {}", "export default function b() {}"),
    ("top.js", "it('a', () => { const k = 1; });", "it('b', () => { const k = 2; });"),
    ("top.js", "for (let i = 0; i < 1; i++) {}", "for (let i = 0; i < 2; i++) {}"),
    ("a.go", "func (b Box) Size() {}", "func (b Lid) Size() {}"),
    ("a.go", "func init() {}", "func init() { f() }"),
    ("a.go", "var _ = 1", "var _ = 2"),
    ("imports.go", '\t"a/v2"', '\t"b/v2"'),
    ("a.java", "  int size(int a) { return 1; }", "  int size(long a) { return 2; }"),
    ("a.java", "  int size;", "  int size() { return 2; }"),
    ("top.java", "import static a.A.of;", "import static b.B.of;"),
    ("top.java", "import java.util.List;", "import java.util.List;"),
    ("a.rs", "impl A { fn size() {} }", "impl B { fn size() {} }"),
    ("a.rs", "impl From<u8> for Box {}", "impl From<u16> for Box {}"),
    ("a.rs", "#[cfg(unix)]\nfn size() {}", "#[cfg(windows)]\nfn size() {}"),
    ("a.rs", "fn size() {}", "mod size {}"),
    ("tables.toml", "[[size]]\nid = 1", "[[size]]\nid = 2"),
    ("a.yaml", "  x: {size: 1}", "  y: {size: 2}"),
    ("log.md", "### Added\n\n- a", "### Added\n\n- b"),
    ("a.md", "```\n## Install\n```", "## Install"),
    ("a.md", "[#12]: https://a", "[#12]: https://a"),
    ("a.txt", "size", "size"),
    ("a.yaml", "  x:\n  - ? {size: 1}\n    : 1", "  y:\n  - ? [size]\n    : 1"),
    ("a.go", "func () Size() {}", "func (b Box) Size() {}"),
]  # fmt: skip


@pytest.mark.parametrize(("path", "one", "two", "name"), CONFLICTS)
def test_a_name_that_both_sides_add(path: str, one: str, two: str, name: str) -> None:
    result = merged(path, one, two)
    assert result.refusal
    assert name in result.refusal
    text = result.content.decode()
    assert text.count("<<<<<<< ours\n") == text.count(">>>>>>> theirs\n") >= 1
    assert all(line in text for line in (one + "\n" + two).split("\n"))


@pytest.mark.parametrize(("path", "one", "two"), LEGAL)
def test_what_may_be_there_twice(path: str, one: str, two: str) -> None:
    result = merged(path, one, two)
    assert result.refusal == ""
    assert one in result.content.decode()
    assert two in result.content.decode()


def test_a_double_of_one_side_alone_is_its_own_affair() -> None:
    twice = b"x = 1\nx = 2\n"
    assert (
        merge_files(
            b"a = 1\n\n\nb = 1\n", twice + b"a = 1\n\n\nb = 1\n", b"a = 1\n\n\nb = 2\n", "a.py"
        ).refusal
        == ""
    )
    assert (
        merge_files(
            twice + b"\n\nb = 1\n", b"x = 3\n" + twice + b"\n\nb = 1\n", twice + b"\n\nb = 1\nx = 4\n", "a.py"
        ).refusal
        == ""
    )


def test_a_definition_that_both_sides_move() -> None:
    f, a, b, c = (b"def %s():\n    return '%s'\n\n\n" % (name, name * 9) for name in (b"f", b"a", b"b", b"c"))
    ours = a + f + b + c
    theirs = a + b + c + f
    assert "both sides add f" in merge_files(f + a + b + c, ours, theirs, "a.py").refusal


@pytest.mark.parametrize("path", ["a.py", "a.json", "a.yaml", "a.toml", "a.md", "a.rs", "a.txt"])
@pytest.mark.parametrize("content", [b"", b"\xff\xfe\0", b"{" * 10_000, b"[" * 10_000, b"- " * 3_000])
def test_any_bytes_can_be_looked_at(path: str, content: bytes) -> None:
    assert isinstance(names_in(path, content), frozenset)
