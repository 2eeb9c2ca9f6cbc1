"""A name that one side removes, and the other begins to use, is a conflict."""

import pytest

from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.validation.validate import objections


def refusal(path: str, given: str, use: str, new: str) -> str:
    """What speaks against a merge of which one side removes a name with its use, and the other adds one."""
    base = f"{given}\n{use}\n"
    if path.endswith(".go"):
        base = f"package a\n{base}"
    removed = base.replace(given, "").replace(use, "")
    merged, ours, theirs = (text.encode() for text in (removed + new, removed, base + new))
    against = objections(path, merged, Sides(base.encode(), ours, theirs))
    assert against == objections(path, merged, Sides(base.encode(), theirs, ours))
    return "; ".join(against)


@pytest.mark.parametrize(
    ("path", "given", "use", "new", "name"),
    [
        ("a.go", 'import "fmt"', "var a = fmt.Sprint(1)", "var b = fmt.Sprint(2)", "fmt"),
        ("a.ts", "import { load } from 'a';", "load(1);", "load(2);", "load"),
        ("a.ts", "type Size = 1;", "let a: Size;", "let b: Size[];", "Size"),
        ("a.tsx", "import Row from 'a';", "let a = <Row />;", "let b = <Row />;", "Row"),
        ("a.js", "const load = require('a');", "load(1);", "export { load };", "load"),
        ("A.java", "import a.Size;", "class A { Size a; }", "class B { Size b; }", "Size"),
        ("a.rs", "use a::{Size, other};", "fn a(a: Size) {}", "fn b() { Size::new() }", "Size"),
        ("a.rs", "fn load() {}", "fn a() { load() }", "fn b() { print!(load()) }", "load"),
    ],
)
def test_what_only_one_side_removes(path: str, given: str, use: str, new: str, name: str) -> None:
    assert refusal(path, given, use, new) == f"one side removes {name}, and the other uses it"


@pytest.mark.parametrize(
    ("path", "given", "use", "new"),
    [
        ("a.go", 'import "fmt"', "var a = fmt.Sprint(1)", "var b = x.fmt"),
        ("a.go", "func in_another_file() {}", "var a = in_another_file()", "var b = in_another_file()"),
        ("a.ts", "import { load } from 'a';", "load(1);", "a.load(); // load"),
        ("a.ts", "import { load } from 'a';", "load(1);", "export { load } from 'b';"),
        ("a.rs", "use a::load;", "fn a() { load() }", "impl A { fn load() {} }"),
        ("a.rs", "use a::load;", "fn a() { load() }", "fn b() { b::load() }"),
        ("a.txt", "load", "load(1)", "load(2)"),
    ],
)
def test_what_is_another_name(path: str, given: str, use: str, new: str) -> None:
    assert refusal(path, given, use, new) == ""


def test_a_name_that_its_remover_still_uses() -> None:
    """A glob gives it now."""
    base = b"use a::load;\nfn a() { load() }\n"
    new = b"fn b() { load() }\n"
    ours = base.replace(b"load;", b"*;")
    assert objections("a.rs", ours + new, Sides(base, ours, base + new)) == ()
