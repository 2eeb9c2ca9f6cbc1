"""Testers, reviewers and arbiters of whole changes, through a fleet: coding agents, a model and programs."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.agent_jobs import FILES, KEY, Place
from tests.support.fleets import CORE, Fleet, unique_prefix
from tests.support.git_repos import git
from tests.support.llm_server import ModelServer
from tests.support.services import erase_prefix

AGENTS = {"author": "edit", "first": "review", "second": "edit", "judge": "review", "prober": "test"}
"""Scripted coding agents, with their kinds. Each runs the line of the goal that begins with its name."""
SCRIPT = """vote() { printf '{"approved": %%s, "comments": ["%%s"]}' "$1" "$2" > ~/convoy-vote.json; }
eval "$(tee ~/told | sed -n 's/^%s: //p' | head -1)"
"""
PROGRAMS = {
    "grep": (
        "review",
        '{approved: (.diff | contains("+TODO") | not), comments: ["saw \\(.others | length)"]}',
    ),
    "stub": ("test", '{edits: [{path: .may_write[0], content: "# of \\(.file.path)\\n"}]}'),
}


def role(name: str, kind: str, provider: str, *argv: str) -> str:
    return f'[roles.{name}]\nkind = "{kind}"\nprovider = "{provider}"\noptions.argv = {json.dumps(argv)}\n'


@pytest.fixture(scope="module")
def shared(
    kafka: str, redis_server: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[Fleet, ModelServer]]:
    prefix, directory = unique_prefix(), tmp_path_factory.mktemp("acceptance")
    roles = "".join(role(name, kind, "agent", "sh", "-c", SCRIPT % name) for name, kind in AGENTS.items())
    roles += "".join(role(name, kind, "command", "jq", code) for name, (kind, code) in PROGRAMS.items())
    with ModelServer(key=KEY) as server:
        roles += '[roles.reviewer]\nprovider = "openai"\nmodel = "m"\n'
        roles += f'options = {{ base_url = "{server.url}/v1", price_in = 3, price_out = 15 }}\n'
        keys = {"OPENAI_API_KEY": KEY}
        with Fleet(kafka, redis_server, prefix, directory, roles=roles, environment=keys) as fleet:
            fleet.share(*CORE, *AGENTS, *PROGRAMS, "reviewer", "lint-reviewer")
            yield fleet, server
    erase_prefix(redis_server, prefix)


@pytest.fixture
def place(shared: tuple[Fleet, ModelServer], tmp_path: Path) -> Place:
    return Place(*shared, tmp_path)


def task(**scripts: str) -> dict[str, Any]:
    return {"role": "author", "goal": "\n".join(("A change", *map(": ".join, scripts.items())))}


def reviewed_by(place: Place) -> list[list[str]]:
    """Return the names in the Reviewed-by trailers of each published commit."""
    shape = "--format=%(trailers:key=Reviewed-by,valueonly,separator=%x20)"
    log = git(place.directory / "repo", "log", shape, f"HEAD..convoy/{place.directory.name}")
    return [line.split()[::2] for line in log.splitlines()]


@pytest.mark.parametrize("gate", [True, False])
def test_a_change_lands_with_its_tests_after_both_have_been_mended(place: Place, gate: bool) -> None:
    work = task(
        author="if grep -q 'name the unit' ~/told; then echo 42 m > size; "
        "elif grep -q 'not 42' ~/told && test -f tests/size.sh; then echo 42 > size; else echo 41 > size; fi",
        prober="mkdir -p tests; echo 'grep -q 42 size || { echo not $((6 * 7)); exit 1; }' > tests/size.sh",
        first="grep -q tests/size.sh ~/convoy-change.diff && grep -q m size && vote true || "
        "vote false name\\ the\\ unit",
    )
    # The goal is part of each message, so the author must not find its own patterns there.
    work["goal"] = work["goal"].replace("'name the", "'[n]ame the").replace("'not 42", "'[n]ot 42")
    files = place.run(
        work | {"writes": ["size"]},
        accept={"tester": "prober", "reviewers": ["first", "grep"]},
        check="test ! -f tests/size.sh || sh tests/size.sh",
        gate=gate,
    )
    assert files["size"] == b"42 m\n"
    assert files.keys() - FILES.keys() == {"size", "tests/size.sh"}
    assert reviewed_by(place) == [["first", "grep"]]
