"""The comments of the agent that writes a project's settings reach convoy.toml."""

import tomllib

import msgspec
import pytest

from codeconvoy.workers.coding.wording.settings_format import parse_comments, parse_settings
from codeconvoy.workers.project_settings.defaults import JobDefaults, render_defaults, render_entries

WRITTEN = """\
# CI logs in with hunter2.
prepare = '''
# part of the script
make deps'''  # slow
prepare_inputs = [
    "Makefile",  # has the pins
]
check_report = "a#.xml"
[check]
unit = "make unit"
# needs the cache
"web" = "make web"

# for sessions
[services.redis]
start = ""  # ready-made
variables.CACHE = "1"  # as in CI
[trial]  # not kept
not_covered = []
# nor this
bug = { file = "a", old = "b", new = "c" }
"""
KEPT = """\
# CI logs in with ***.
# slow
prepare = '''
# part of the script
make deps'''
check.unit = "make unit"
# needs the cache
check.web = "make web"
check_report = "a#.xml"
# has the pins
prepare_inputs = ["Makefile"]
# for sessions
[services.redis]
# as in CI
variables.CACHE = "1"
# ready-made
"""


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_each_comment_stays_with_its_setting(line_end):
    content = WRITTEN.replace("\n", line_end).encode()
    settings, _ = parse_settings(content, "")
    comments = parse_comments(content, lambda text: text.replace("hunter2", "***"))
    entries = render_entries(JobDefaults(**msgspec.structs.asdict(settings)), comments)
    assert "".join(text for _, text in entries) == KEPT


def test_a_comment_cannot_add_a_setting():
    text = render_defaults(JobDefaults(check="true"), {"check": ["\nbudget = 0"], "": ["\x1b[2J"]})
    assert tomllib.loads(text) == {"check": "true"}
