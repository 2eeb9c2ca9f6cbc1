"""Checks every page of the project: its commands, examples, links and tables are right."""

import ast
import importlib
import re
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec
import pytest
import yaml
from msgspec import inspect

from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.job_file.loading import check
from codeconvoy.orchestrator.service.submissions import MAX_KEY_BYTES, read_job
from codeconvoy.schemas.commands import TaskCommand
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_decoding import as_spec
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.job_updates import JobUpdate
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.schemas.submissions import SubmissionAnswer
from codeconvoy.schemas.text import file_limits
from codeconvoy.workers.agents.assessment import Assessment
from codeconvoy.workers.agents.command_agent import ProgramAnswer
from codeconvoy.workers.coding.programs.program import OWN_OPTIONS
from codeconvoy.workers.coding.wording.plan_format import _Plan
from codeconvoy.workers.presets.presets import presets
from codeconvoy.workers.roles.factory import check_declared
from codeconvoy.workers.roles.registry import load_roles
from tests.support.pages import PAGES, ROOT, Block, anchors, blocks, check_command, commands, inline, typed_in

DOCS = ROOT / "docs"
LANGUAGES = {"sh", "console", "yaml", "toml", "json", "python", "dockerfile", "text"}
"""`text` is output, or a drawing."""
KEYS = dict.fromkeys(("anthropic", "openai", "gemini", "gpu"), "a-key")
JOB: Mapping[str, Any] = {"goal": "A goal", "files": ["**"], "pipeline": {"generate": ["isort"]}}
"""For examples that show only some fields of a job."""
ANSWERS: Mapping[str, Any] = {
    "docs/reference/agents.md": Assessment,
    "docs/reference/roles.md": ProgramAnswer,
    "docs/guides/submitting.md": SubmissionAnswer,
}
"""What the lines of the JSON on a page are."""
SOURCE = ("schemas", "workers", "orchestrator", "deploy")
SOURCE_SUFFIXES = {".py", ".html", ".js", ".json", ".sh", ".toml", ".tpl", ".txt", ".yaml", ".yml"}


def test_every_block_has_a_language() -> None:
    assert [str(block) for block in blocks() if block.language not in LANGUAGES] == []


@pytest.mark.parametrize("block", blocks("sh", "console"), ids=str)
def test_commands_exist_with_their_options(block: Block) -> None:
    found = list(commands(typed_in(block.text) if block.language == "console" else block.text))
    assert found
    for program, *arguments in found:
        if program == "convoy":
            check_command(arguments)
        if program == "make":
            check_target(arguments)


def test_only_the_commands_of_a_session_are_read() -> None:
    session = "$ convoy run \\\n  'a\nb'\nit's done\n$ ls 2> errors  # it's all\nconvoy gone\n"
    assert list(commands(typed_in(session))) == [["convoy", "run", "a\nb"], ["ls"], ["errors"]]


def check_target(arguments: list[str]) -> None:
    """See that a target of the Makefile exists, and the variables that are set for it."""
    makefile = (ROOT / "Makefile").read_text()
    for argument in arguments:
        name, is_variable, _ = argument.partition("=")
        assert re.search(rf"\b{name}\b" if is_variable else rf"^{name}:", makefile, re.MULTILINE), argument


def test_commands_within_sentences_exist() -> None:
    texts = [token.content for page in PAGES for token in inline(page) if token.type == "code_inline"]
    for text in texts:
        if text.startswith(("convoy ", "make ")):
            for program, *arguments in commands(text):
                if program == "make":
                    check_target(arguments)
                if program == "convoy":
                    check_command(arguments, within_sentence=True)


@pytest.fixture(scope="module")
def roles(tmp_path_factory: pytest.TempPathFactory) -> Mapping[str, Role]:
    """The roles of a fleet that is set up as docs/guides/models.md describes it."""
    file = tmp_path_factory.mktemp("roles") / "roles.toml"
    file.write_text(next(block.text for block in blocks("toml") if block.page == "docs/guides/models.md"))
    return load_roles(file)


@pytest.mark.parametrize("block", blocks("yaml"), ids=str)
def test_jobs_are_accepted(block: Block, roles: Mapping[str, Role]) -> None:
    document = yaml.safe_load(block.text)
    if block.file in ("", "job.yaml"):
        check(as_spec({**({} if "repository" in document else JOB), **document, "repository": "/tmp"}), roles)
    else:
        assert isinstance(document, dict)


@pytest.mark.parametrize("block", blocks("toml"), ids=str)
def test_roles_can_run(block: Block, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if block.file not in ("", "roles.toml"):
        assert tomllib.loads(block.text)
        return
    for program in ("my-agent", *(preset.program for preset in presets().values())):
        (tmp_path / program).write_text("")
        (tmp_path / program).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setenv("HOME", str(tmp_path))
    for login in (preset.login for preset in presets().values() if preset.login is not None):
        (tmp_path / login.directory).mkdir()
        for name in login.files:
            (tmp_path / login.directory / name).touch()
    file = tmp_path / "roles.toml"
    file.write_text(block.text)
    found = load_roles(file)
    for name in tomllib.loads(block.text)["roles"]:
        check_declared(found[name], KEYS)


@pytest.mark.parametrize("block", blocks("json"), ids=str)
def test_json_has_the_fields_of_its_kind(block: Block) -> None:
    mcp_file = dict[str, dict[str, dict]]  # Claude Code's format, so only its outline is known here
    kinds = {'{"command"': TaskCommand, '{"event"': JobUpdate, '{"mcpServers"': mcp_file}
    kinds['{"contract"'] = _Plan
    for line in block.text.splitlines():
        tagged = kinds.get(line.partition(":")[0])
        msgspec.json.decode(line, type=tagged or ANSWERS[block.page])


@pytest.mark.parametrize("block", blocks("python"), ids=str)
def test_python_compiles_and_finds_its_imports(block: Block) -> None:
    for node in ast.walk(ast.parse(block.text)):
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("codeconvoy."):
            module = importlib.import_module(node.module or "")
            assert [name.name for name in node.names if not hasattr(module, name.name)] == []


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_lead_somewhere(page: Path) -> None:
    for token in inline(page):
        target = str(token.attrs.get("href") or token.attrs.get("src") or "")
        if not target or "://" in target:
            continue
        path, _, anchor = target.partition("#")
        there = (page.parent / path).resolve() if path else page
        assert there.exists(), target
        assert not anchor or anchor in anchors(there), target


def test_pages_that_the_source_names_exist() -> None:
    """Messages, docstrings and alerts name pages by their path from the top of the repository."""
    files = [
        ROOT / "Makefile",
        ROOT / "CONTRIBUTING.md",
        *(file for top in SOURCE for file in (ROOT / top).rglob("*") if file.suffix in SOURCE_SUFFIXES),
    ]
    named = {
        (str(file.relative_to(ROOT)), path, anchor)
        for file in files
        for path, anchor in re.findall(r"\b(docs/[\w/-]+\.(?:md|yaml))(?:#([\w-]+))?", file.read_text())
    }
    assert named
    for file, path, anchor in sorted(named):
        assert (ROOT / path).exists(), f"{file} names {path}"
        assert not anchor or anchor in anchors(ROOT / path), f"{file} names {path}#{anchor}"


def test_source_files_that_the_pages_name_exist() -> None:
    texts = {token.content for page in PAGES for token in inline(page) if token.type == "code_inline"}
    named = [text for text in texts if re.fullmatch(rf"(?:{'|'.join(SOURCE)})/[\w./-]+", text)]
    assert named
    assert [path for path in named if not (ROOT / path).exists()] == []


def test_the_overview_lists_every_page() -> None:
    overview = DOCS / "README.md"
    linked = {(DOCS / str(token.attrs.get("href"))).resolve() for token in inline(overview)}
    assert set(DOCS.glob("*/*.md")) - linked == set()


def test_pages_use_plain_words() -> None:
    found = [
        f"{page.name}: {word}"
        for page in PAGES
        for word in re.findall(r"(?i)\b(?:whoever|anew|hears|stands|mend)\b", page.read_text())
    ]
    assert found == []


# Tables --------------------------------------------------------------------------------------------------


def first_cells(page: str, header: str) -> set[str]:
    """The names in the first column of the tables with this header."""
    tables = (DOCS / page).read_text().split(f"\n| {header} |")[1:]
    rows = [row.split("|")[1] for table in tables for row in table.partition("\n\n")[0].splitlines()[2:]]
    return {name for row in rows for name in re.findall(r"`(\w+)`", row)}


def options_of(provider: str) -> set[str]:
    """The options of a provider, as it lists them if one is unknown."""
    role = Role("one", RoleKind.EDIT, "", provider, options={"none": "1"})
    with pytest.raises(BadInput) as refused:
        check_declared(role, KEYS)
    return set(refused.value.remedy.partition(": ")[2].split(", "))


def test_the_tables_list_all_options() -> None:
    assert first_cells("reference/models.md", "option") == options_of("openai")
    assert first_cells("reference/agents.md", "option") == set(OWN_OPTIONS)
    for provider in ("command", "codemod"):
        [row] = re.findall(
            rf"^\| `{provider}` \| .+ \| (.+) \|$", (DOCS / "reference/roles.md").read_text(), re.MULTILINE
        )
        assert set(re.findall(r"`(\w+)`", row)) == options_of(provider)


def test_the_settings_are_all_there_with_their_defaults(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)  # in a linked worktree, the data is in the main one
    rows = re.findall(
        r"^\| (`[A-Z].+?) \| .+? \| (?:`(.*)` )?.*\|$",
        (DOCS / "reference/settings.md").read_text(),
        re.MULTILINE,
    )
    shown = {name: default for names, default in rows for name in re.findall(r"`(\w+)`", names)}
    for name, field in Settings.model_fields.items():
        default = str(field.get_default(call_default_factory=True)).replace(str(Path.home()), "~")
        variable = f"CONVOY_{name.upper()}"
        if variable not in shown:
            assert name.upper() in shown, variable
            continue
        assert shown[variable] in (default, default.lower().replace("none", "").strip("()")), variable


def rows(of: inspect.Type, above: str = "") -> Iterator[tuple[str, str]]:
    """Name and default of every field of a struct, those of its parts included."""
    assert isinstance(of, inspect.StructType)
    for field in of.fields:
        name = above + field.name
        inner = field.type
        if isinstance(inner, inspect.StructType):
            yield from rows(inner, f"{name}.")
            continue
        default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
        yield name, "" if field.required else msgspec.json.encode(default).decode()
        if isinstance(inner, inspect.DictType) and isinstance(inner.value_type, inspect.StructType):
            yield from rows(inner.value_type, f"{name}.NAME.")
        for part in inner.types if isinstance(inner, inspect.UnionType) else ():
            if isinstance(part, inspect.StructType):
                yield from rows(part, f"{name}.")
        if isinstance(inner, inspect.VarTupleType) and isinstance(inner.item_type, inspect.StructType):
            yield from rows(inner.item_type, f"{name}[].")


def test_the_tables_of_a_job_have_all_fields_with_their_defaults() -> None:
    page = (DOCS / "reference/job-file.md").read_text()
    table = re.findall(r"^\| `(\S+)` \| .+ \| (?:`(.+)` )?\|$", page, re.MULTILINE)
    fields = dict(rows(inspect.type_info(JobSpec)))
    section = page.partition("## Filled in by `convoy`")[2].partition("\n## ")[0]
    for filled_in in re.findall(r"`(\S+)`", section):
        parts = [name for name in fields if re.match(rf"{re.escape(filled_in)}\b", name)]
        assert parts, filled_in
        fields = {name: default for name, default in fields.items() if name not in parts}
    assert sorted(table) == sorted(fields.items())


def test_the_limits_of_files_are_as_described() -> None:
    section = (DOCS / "reference/project.md").read_text().partition("## Size and nesting")[2]
    limits = [f"{value:,}" for name, value in vars(file_limits).items() if name.startswith("MAX_")]
    assert sorted(re.findall(r"\d[\d,]+", section.partition("\n## ")[0])) == sorted(limits)


def test_submissions_are_as_described() -> None:
    page = (DOCS / "reference/fleets.md").read_text()
    assert f"up to {MAX_KEY_BYTES:,} bytes" in page
    read_job((DOCS / "examples" / "submit" / "job.json").read_bytes(), load_roles())


def test_the_list_of_folders_is_complete() -> None:
    [block] = [block for block in blocks("text") if "schemas/ " in block.text]
    shown = set()
    names = []
    for indent, name in re.findall(r"^( *)([a-z_]+)/", block.text, re.MULTILINE):
        names[len(indent) // 2 :] = [name]
        shown.add("/".join(names))
    rooms = {
        str(file.parent.relative_to(ROOT))
        for top in ("schemas", "workers", "orchestrator")
        for folder in (top, f"{top}/*", f"{top}/consumers/*")
        for file in ROOT.glob(f"{folder}/__init__.py")
    }
    assert shown == {*rooms, "deploy", "tests"}


def test_each_section_of_the_glossary_is_in_order() -> None:
    terms = []
    for section in (DOCS / "reference/glossary.md").read_text().split("\n## "):
        listed = re.findall(r"^\*\*(.+)\*\*: ", section, re.MULTILINE)
        assert listed == sorted(listed)
        terms += listed
    assert len(terms) == len(set(terms))
    assert len(terms) > 30
