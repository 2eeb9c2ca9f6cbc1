"""`convoy tickets` advises only what it offers."""

import pytest

from codeconvoy.orchestrator.client.tickets.plan import plan_intake
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import GroupSpec
from tests.support.samples.git_repos import repository
from tests.support.servers.github_stub import github_stub

pytestmark = pytest.mark.node


@pytest.fixture
def notes_for(tmp_path, monkeypatch):
    def plan(files):
        repository(stub.root / "acme" / "shop", files, bare=True)
        notes = []
        urls = [f"{stub.url}/acme/shop.git"]
        plan_intake(terminal_control(notes.append), urls, GroupSpec(name="backlog"), {}, is_dry_run=True)
        return "\n".join(notes)

    with github_stub(tmp_path) as stub:
        for name, value in {
            **stub.environment,
            "no_proxy": "127.0.0.1",
            "ANTHROPIC_API_KEY": "made-up",
        }.items():
            monkeypatch.setenv(name, value)
        stub.log_git_in(monkeypatch, tmp_path)
        yield plan


def test_the_remedy_for_missing_settings_is_init(notes_for):
    with pytest.raises(BadInput) as refusal:
        notes_for({"a.txt": b"a"})
    assert refusal.value.remedy == "Commit and push the file that `convoy init` writes"


def test_no_note_names_an_option_of_another_command(notes_for):
    settings = b'agent = "claude-code"\ncheck = "true"\nbudget = 5\n'
    assert "--internet" not in notes_for({"convoy.toml": settings})
