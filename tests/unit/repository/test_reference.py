"""The generated pages of the reference are current, and lead a reader to every option and key."""

import re
from enum import EnumType

import pytest

from codeconvoy.orchestrator.client import JobOptions
from tests.reference.commands import leaf_commands, root_context
from tests.reference.json_keys import OUTPUTS, SHAPES
from tests.reference.json_output import all_keys, output_differences, title, type_name
from tests.reference.pages import GENERATED, current_text
from tests.support.avro_schemas import one_line
from tests.support.pages import ROOT


@pytest.mark.parametrize("page", GENERATED, ids=lambda page: page.name)
def test_the_page_is_current(page):
    assert page.read_text() == current_text(page), f"{page.name} is stale. Renew it: make reference"


def anchor_of(heading):
    return heading.strip("`").lower().replace(" ", "-")


def sections_of(page):
    _, *parts = re.split(r"(?m)^##+ (.+)$", (ROOT / "docs/reference" / page).read_text())
    return dict(zip(map(anchor_of, parts[::2]), parts[1::2], strict=True))


def rows_in(text):
    """Return the other cells of each row, by the flags or else the names in its first cell."""
    rows = {}
    for line in re.findall(r"(?m)^\| (`.+) \|$", text):
        first, *cells = line.split(" | ")
        names = re.findall(r"`(-[\w-]+)", first) or ["|".join(re.findall(r"`(.+?)`", first))]
        rows.update(dict.fromkeys(names, cells))
    return rows


def rows_with_links(sections, anchor):
    """Return the rows that a reader finds in a section, and by following its links."""
    text = sections[anchor]
    rows = {}
    for base in re.findall(r"all keys of \[.+?\]\(#(.+?)\)", text):
        rows.update(rows_with_links(sections, base))
    for name, target in re.findall(r"\[`(\S+)`\]\(#(.+?)\)", text):
        there = rows_in(sections[target])
        rows.update({spelling: cells for spelling, cells in there.items() if cells is there[name]})
    return rows | rows_in(text)


def test_a_reader_finds_exactly_the_arguments_and_options_of_each_command():
    sections = sections_of("commands.md")
    context = root_context()
    commands = dict(leaf_commands("convoy", context.command))
    del commands["convoy merge"]  # It has a parser of its own.
    for name, command in commands.items():
        helps = {}
        for parameter in (parameter for parameter in command.params if not parameter.hidden):
            if parameter.param_type_name == "argument":
                helps[re.sub(r"[][… ]", "", parameter.get_usage_pieces(context)[0])] = parameter.help
            else:
                helps.update(dict.fromkeys((*parameter.opts, *parameter.secondary_opts), parameter.help))
        found = rows_with_links(sections, anchor_of(name))
        assert found.keys() == helps.keys(), name
        for spelling, [meaning] in found.items():
            assert meaning.startswith(one_line(helps[spelling])), (name, spelling)


def test_no_argument_or_option_is_explained_twice():
    rows = re.findall(r"(?m)^\| `.+", "".join(sections_of("commands.md").values()))
    assert sorted(rows) == sorted(set(rows))


def test_a_reader_finds_exactly_the_keys_of_each_object():
    sections = sections_of("json.md")
    for shape in (shape for shape in SHAPES if not isinstance(shape.source_class, EnumType)):
        keys = all_keys(shape)
        if shape.names_only:
            assert re.findall(r"`(\w+)` \(", sections[anchor_of(title(shape))]) == list(keys), shape
        else:
            rows = {name: [type_name(key.type), one_line(key.meaning)] for name, key in keys.items()}
            assert rows_with_links(sections, anchor_of(title(shape))) == rows, shape


def test_each_keyword_of_the_client_is_listed_and_explained_under_convoy_run():
    keywords = "|".join(rows_in(sections_of("python-api.md")["joboptions"])).split("|")
    assert sorted(keywords) == sorted(JobOptions.__annotations__)
    flags = {f"--{keyword.replace('_', '-')}" for keyword in keywords}
    assert flags <= rows_in(sections_of("commands.md")["convoy-run"]).keys()


def test_every_command_that_prints_json_is_described():
    printing = {
        name.removeprefix("convoy ")
        for name, command in leaf_commands("convoy", root_context().command)
        if any("-o" in parameter.opts for parameter in command.params)
    }
    assert printing == {command for commands, _, _ in OUTPUTS for command in commands}


@pytest.mark.parametrize(
    ("printed", "difference"),
    [
        ({"published": "", "more": 1}, "publish.more is not described"),
        ({}, "publish.published is missing"),
        ({"published": None}, "publish.published is None, and not string"),
    ],
)
def test_output_that_differs_from_the_page_is_noticed(printed, difference):
    assert output_differences("publish", printed) == [difference]
