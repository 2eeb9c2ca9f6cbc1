"""`convoy init --force` writes new commands, and keeps all else that the user has chosen."""

import tomllib

import pytest

from codeconvoy.orchestrator.ui.cli.commands.init import init
from codeconvoy.schemas.errors import BadInput
from tests.support.samples.git_repos import repository

pytestmark = pytest.mark.extended

CHOSEN = 'agent = "codex"\nmodel = "gpt-5"\nparallel = 2\nprotect = [\n  "a",\n]\n'


@pytest.fixture
def replace(tmp_path, monkeypatch):
    path = repository(tmp_path / "shop", {"a": b""}) / "convoy.toml"
    monkeypatch.chdir(path.parent)
    monkeypatch.setenv("CONVOY_CACHE", str(tmp_path / "cache"))

    def run(text, **options):
        if text is not None:
            path.write_text(text)
        init(force=True, no_preflight=True, prepare="", check="true", **options)
        return tomllib.loads(path.read_text())

    return run


@pytest.mark.parametrize("budget", ["budget = 2", "budget = 0", ""])
def test_the_agent_and_each_kind_of_budget_are_kept(replace, budget):
    assert replace(f'{CHOSEN}check = "old"\n{budget}') == tomllib.loads(f'{CHOSEN}check = "true"\n{budget}')


@pytest.mark.parametrize("fault", ["chek = 1", 'check = "open', "max_rounds = 0"])
def test_a_fault_in_the_file_costs_only_its_own_setting(replace, fault, capsys):
    valid = f'{CHOSEN}budget = 2\n[services.mail]\nstart = "serve"\nready = "true"'
    assert replace(f"{fault}\n{valid}") == tomllib.loads(valid) | {"check": "true"}
    assert fault in capsys.readouterr().out


def test_a_budget_that_cannot_be_read_has_to_be_given(replace):
    with pytest.raises(BadInput, match="--budget"):
        replace(f"{CHOSEN}budget = $2")
    assert replace(None, budget=3)["budget"] == 3


def test_a_first_file_gets_the_default_budget(replace):
    assert replace(None, agent=["codex"])["budget"] == 20
