"""Finds the tests in a source file, with their code and the marks that keep them from running.

Python, JavaScript, TypeScript, Go, Rust and Java are parsed. Any other test file counts as one test.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from posixpath import basename

from tree_sitter import Node

from codeconvoy.schemas.ids import sha256
from codeconvoy.schemas.job_spec import TEST_GLOBS
from codeconvoy.schemas.text.globs import matches
from codeconvoy.workers.merge.languages import detect_language, load_syntax

MAX_PARSED_BYTES = 1_000_000
"""A larger test file counts as one test."""
type Tokens = tuple[str, ...]

_OTHER_CODE = re.compile(r"\.(?:sh|bash|bats|rb|php|pl|t|lua|exs|cs|fs|kt|scala|swift|dart|c|cc|cpp|R|jl)\Z")
_COLLECTED = re.compile(
    r"(?:^|/)(?:test[^/]*\.py|[^/]*_test\.(?:py|go)|(?:Test[^/]*|[^/]*(?:Tests?|TestCase|IT))\.java)\Z|\.rs\Z"
    r"|(?:(?:^|/|[._-])(?:test|spec)|(?:^|/)(?:test-|(?:test|__tests__)/).*)\.[cm]?[jt]sx?\Z"
    r"|(?:(?:^|/)test_[^/]*|_test|_spec|Tests?)\.(?!py|go|java)\w+\Z|\.(?:bats|t)\Z"
)
"""The files in which test runners look by default."""
_SUPPORT = (*TEST_GLOBS, "__snapshots__/", "__mocks__/", "*.snap")
_IMPORTS = ("import", "future_import", "use_declaration", "package_")
_SKIPS = {
    "python": r"\b(?:skipif|skipIf|skipUnless|skipTest|SkipTest|importorskip|xfail|expectedFailure)\b"
    r"|(?:(?<=pytest \. )|(?<=unittest \. )|(?<=mark \. )|(?<=@ ))skip\b"
    r'|(?<!\. )\bskip(?= \( (?:["\)]|reason))'
    r"|__test__ = False",
    "tsx": r"\b(?:skipIf|runIf|xit|xtest|xdescribe)\b"
    r"|\b(?:it|test|specify|describe|suite|context|ctx|this|t|testInfo)(?: \. (?:concurrent|sequential))?"
    r" \. (?:skip|todo|fixme|fails|failing)(?= \(| \. each|$)"
    r'|(?<!\. )\bskip(?= \( ["\)])',
    "go": r"\. Skip(?:f|Now)? \(",
    "rust": r"\[ (?:ignore|should_panic|cfg(?:_attr)? \( (?!test \)))",
    "java": r"@ (?:[\w.]+ )*?(?:Disabled|Enabled|Ignore)\w*|\bassum(?:e|ing)[A-Z]\w* \(|enabled = false",
    "": r"(?i)\b(?:skip\w*|xit|xdescribe|pending|DISABLED_\w+|GTEST_SKIP|Ignore|markTestSkipped)\b",
}
"""`skip` and `todo` are also the names of ordinary variables and methods, so they count only in context."""
_SKIPS["typescript"] = _SKIPS["tsx"]
_JS_OPTION = re.compile(r"\b(?:skip|todo|fails|failing)\b")
_GO_CONSTRAINT = re.compile(rb"^//(?:go:build| \+build) .*", re.MULTILINE)
_JS_CALL = re.compile(r"[xf]?(?:(it|test|specify)|describe|suite|context)\b")
_JS_FOCUS = re.compile(r"f(?:it|describe)\b|[\w.]*\.only\b")
_TEST_MARK = re.compile(r"(?:\w*Test|TestFactory|(?:rs)?test|test_case)\Z")
_FILLER = re.compile(
    r"\W*|\d+|[\"'`].*|assert\w*|expect|to[A-Z]\w*|ok|[Tt]rue|[Ff]alse|None|pass|return|self|async|function|t",
    re.DOTALL,
)
"""Matches tokens that can't refer to the project's code. A test with only such tokens counts as empty."""


@dataclass(frozen=True, slots=True)
class SourceTest:
    """A test, as its file declares it."""

    path: str
    scope: Tokens = ()
    """The classes, modules or `describe` blocks around the test."""
    name: str = ""
    """The test's name; empty if the whole file counts as one test."""
    code: Tokens = ()
    """The test's tokens, without its name and without comments."""
    skips: Tokens = ()
    """The marks on, in and around the test that may keep it from running or from failing."""
    is_empty: bool = False
    setting: Tokens = ()
    """The decorators, base classes and tables of cases of the groups around the test."""

    def __str__(self) -> str:
        return "::".join(filter(None, (self.path, *self.scope, self.name)))


@dataclass(slots=True)
class TestFile:
    """A parsed test file: its tests, its imports, and all else, such as fixtures and helpers."""

    __test__ = False
    tests: list[SourceTest] = field(default_factory=list)
    imports: list[str] = field(default_factory=list)
    support: list[str] = field(default_factory=list)
    """The tokens of all else: fixtures, helpers, data."""


def belongs_to_tests(path: str) -> bool:
    """Return whether a file holds tests, or their fixtures and data, and no code of the project."""
    return matches(_SUPPORT, path)


def is_collected(path: str) -> bool:
    """Return whether test runners look for tests in a file of this name, unless they are configured
    otherwise."""
    return bool(_COLLECTED.search(path))


def read_tests(path: str, content: bytes) -> TestFile:
    detected = detect_language(path)
    language = detected if detected in _READERS else ""
    if not (belongs_to_tests(path) or is_collected(path)) or (language == "rust" and b"test" not in content):
        return TestFile()
    if language and len(content) <= MAX_PARSED_BYTES:
        test_file = _parse(path, language, content)
        is_script = language in ("python", "tsx") and is_collected(path) and "assert" in test_file.support
        if test_file.tests or not is_script or not belongs_to_tests(basename(path)):
            return test_file
    if not ((language or _OTHER_CODE.search(path)) and is_collected(path) and belongs_to_tests(path)):
        return TestFile(support=[sha256(content)] if content else [])
    text = content[:MAX_PARSED_BYTES].decode("utf-8", "replace")
    rest = [sha256(content)] if len(content) > MAX_PARSED_BYTES else []
    words = (*re.findall(r"\w+|[^\w\s]", text), *rest)
    skips = tuple(re.findall(_SKIPS[""], text))
    return TestFile([SourceTest(path, code=words, skips=skips, is_empty=not words)])


def tokens_of(*nodes: Node | None, with_strings: bool = True) -> Tokens:
    """Return the tokens of some nodes. Comments, quotes and separators don't count."""
    tokens = []
    pending = [node for node in reversed(nodes) if node is not None]
    while pending:
        node = pending.pop()
        if "comment" in node.type or node.type in (",", ";"):
            continue
        if node.type == "string" or node.type.endswith(("string_literal", "template_string")):
            tokens.append('"' + (_text(node).strip("\"'`") if with_strings else ""))
        elif node.child_count:
            pending += reversed(node.children)
        else:
            tokens.append(_text(node))
    return tuple(tokens)


def parse_source(language: str, content: bytes) -> Node:
    return load_syntax(language).create_parser().parse(content).root_node


@dataclass(frozen=True, slots=True)
class _Declared:
    """A test, or a group of tests such as a class or a `describe` block, as the parser has found it."""

    name: str
    is_test: bool
    head: Sequence[Node | None]
    """Decorators, parameters and options."""
    body: Node | None
    is_focused: bool = False
    """The other tests of its file are skipped."""
    marks: Tokens = ()
    """Options that may skip it."""


def _parse(path: str, language: str, content: bytes) -> TestFile:
    def skips_in(*nodes: Node | None) -> Tokens:
        return tuple(re.findall(_SKIPS[language], " ".join(tokens_of(*nodes, with_strings=False))))

    test_file = TestFile()
    focused = set[int]()
    constraints = tuple(map(str, _GO_CONSTRAINT.findall(content))) if language == "go" else ()
    pending: list[tuple[Node, Tokens, Tokens, Tokens, bool]] = [
        (parse_source(language, content), (), (), constraints, False)
    ]
    while pending:
        parent, scope, setting, skips, is_focused = pending.pop()
        declared, others = _split(parent, _READERS[language])
        imports = [node for node in others if node.type.startswith(_IMPORTS)]
        support = [node for node in others if not node.type.startswith(_IMPORTS)]
        test_file.imports += tokens_of(*imports)
        test_file.support += tokens_of(*support)
        # A helper that skips concerns only the tests that call it.
        skips += skips_in(
            *(node for node in support if node.type in ("expression_statement", "if_statement"))
        )
        for declaration in declared:
            own = skips + (declaration.marks or skips_in(*declaration.head))
            has_focus = is_focused or declaration.is_focused
            if declaration.is_test:
                own += skips_in(declaration.body) + (
                    ("return",) if _returns_at_once(declaration.body) else ()
                )
                is_empty = all(map(_FILLER.fullmatch, tokens_of(declaration.body)))
                focused |= {len(test_file.tests)} if has_focus else set()
                code = tokens_of(*declaration.head, declaration.body)
                test_file.tests.append(
                    SourceTest(path, scope, declaration.name, code, own, is_empty, setting)
                )
            elif declaration.body is not None:
                head = tuple(token for token in tokens_of(*declaration.head) if not _JS_CALL.fullmatch(token))
                pending.append((declaration.body, (*scope, declaration.name), setting + head, own, has_focus))
    if focused:
        test_file.tests = [
            test if n in focused else replace(test, skips=(*test.skips, "only"))
            for n, test in enumerate(test_file.tests)
        ]
    if language == "python":  # a later definition replaces an earlier one
        test_file.tests = list({str(test): test for test in test_file.tests}.values())
    return test_file


type _Reader = Callable[[Node, Sequence[Node]], _Declared | None]
"""Returns the test or group that a node declares, given the node and the attributes before it."""


def _split(parent: Node, read: _Reader) -> tuple[list[_Declared], list[Node]]:
    declared = list[_Declared]()
    others = list[Node]()
    attributes = list[Node]()
    for node in _statements(parent):
        if node.type == "attribute_item":
            attributes.append(node)
            continue
        if (declaration := read(node, attributes)) is not None:
            declared.append(declaration)
        else:
            others += (*attributes, node)
        attributes = []
    return declared, others


def _statements(parent: Node | None) -> Iterator[Node]:
    for node in parent.named_children if parent else ():
        if node.type == "statement_list":
            yield from _statements(node)
        elif "comment" not in node.type:
            yield node


def _returns_at_once(body: Node | None) -> bool:
    return any(tokens_of(node)[:1] == ("return",) for node in list(_statements(body))[:-1])


def _text(node: Node | None) -> str:
    if node is None:
        return ""
    return (node.text or b"").decode("utf-8", "replace")


def _name_of(node: Node) -> str:
    return _text(node.child_by_field_name("name"))


def _python(node: Node, attributes: Sequence[Node]) -> _Declared | None:
    decorators = [child for child in node.children if child.type == "decorator"]
    node = node.child_by_field_name("definition") or node
    name = _name_of(node)
    part = node.child_by_field_name
    if node.type == "function_definition" and name.startswith("test"):
        is_fixture = "fixture" in tokens_of(*decorators)
        if is_fixture:
            return None
        return _Declared(name, True, (*decorators, part("parameters")), part("body"))
    if node.type == "class_definition" and (name.startswith("Test") or part("superclasses")):
        return _Declared(name, False, (*decorators, part("superclasses")), part("body"))
    return None


def _javascript(node: Node, attributes: Sequence[Node]) -> _Declared | None:
    call = node.named_children[0] if node.type == "expression_statement" and node.named_children else node
    callee = call.child_by_field_name("function") if call.type == "call_expression" else None
    arguments = list(_statements(call.child_by_field_name("arguments")))
    if not (match := _JS_CALL.match(_text(callee))) or not arguments or "function" in arguments[0].type:
        return None
    functions = [argument for argument in arguments if "function" in argument.type]
    body = functions[-1].child_by_field_name("body") if functions else None
    head = (callee, *(argument for argument in arguments[1:] if argument not in functions))
    is_test = bool(match[1]) and not _text(callee).startswith("test.describe")
    if is_test and body is None and len(arguments) > 1:  # the test is a function that is defined elsewhere
        body = arguments[-1]
    name = _text(arguments[0]).strip("\"'`")
    # A table of cases may have any words.
    options = " ".join((_text(callee).partition("(")[0], *tokens_of(*head[1:], with_strings=False)))
    marks = tuple(_JS_OPTION.findall(options))
    return _Declared(name, is_test, head, body, bool(_JS_FOCUS.match(_text(callee))), marks)


def _go(node: Node, attributes: Sequence[Node]) -> _Declared | None:
    name = _name_of(node)
    is_function = node.type in ("function_declaration", "method_declaration")
    if is_function and name != "TestMain" and re.match(r"(?:Test|Fuzz|Example)(?![a-z])", name):
        return _Declared(name, True, (), node.child_by_field_name("body"))
    return None


def _annotated(node: Node, attributes: Sequence[Node]) -> _Declared | None:
    """Read Rust or Java, where an attribute or an annotation marks a test."""
    head = (*attributes, *(child for child in node.children if child.type == "modifiers"))
    if node.type in ("mod_item", "class_declaration"):
        return _Declared(_name_of(node), False, head, node.child_by_field_name("body"))
    if node.type in ("function_item", "method_declaration") and any(map(_TEST_MARK.match, tokens_of(*head))):
        return _Declared(_name_of(node), True, head, node.child_by_field_name("body"))
    return None


_READERS: dict[str, _Reader] = {
    **dict.fromkeys(("tsx", "typescript"), _javascript),
    **dict.fromkeys(("rust", "java"), _annotated),
    "python": _python,
    "go": _go,
}
