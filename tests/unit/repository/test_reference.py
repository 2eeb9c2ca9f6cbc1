"""The generated pages of the reference are current, and describe the JSON of every command."""

import pytest

from tests.reference.commands import leaf_commands, root_context
from tests.reference.json_keys import OUTPUTS
from tests.reference.json_output import output_differences
from tests.reference.pages import GENERATED, current_text


@pytest.mark.parametrize("page", GENERATED, ids=lambda page: page.name)
def test_the_page_is_current(page):
    assert page.read_text() == current_text(page), f"{page.name} is stale. Renew it: make reference"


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
