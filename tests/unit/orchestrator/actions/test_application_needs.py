"""An application's missing files and variables are named, and only its user can give it a file."""

from unittest.mock import Mock

import pytest

from codeconvoy.orchestrator.actions.preview.needs import UnmetNeeds, read_own_files
from codeconvoy.orchestrator.ui.board.previews import ShownPreview, _choose_files
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.ui.cli.previews import _print_needs
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.checks.preflight.ignored_files import find_unshared_dotenvs
from codeconvoy.workers.snapshots.snapshots import read_commit
from tests.support.samples.git_repos import repository

IGNORED = (".env", ".env.test", ".env.production", "web/.env.development.local", "web/local.json")


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    folder = tmp_path_factory.mktemp("needs")
    repo = repository(folder / "shop", {"web/app.py": b"", "local.json": b"tracked"})
    (repo / ".gitignore").write_text(".env*\nlocal.json\n")
    for path in (*IGNORED, "untracked.json"):
        (repo / path).write_text("KEY=1")
    return read_commit(str(repo), "HEAD", folder / "cache")


def test_only_the_unshared_files_for_development_are_named_at_the_start(tree):
    assert find_unshared_dotenvs(tree, "", []) == [".env", "web/.env.development.local"]
    assert find_unshared_dotenvs(tree, "web", [".env"]) == ["web/.env.development.local"]


@pytest.mark.parametrize(
    ("output", "lacking"),
    [
        ("    os.environ['SHOP_KEY']\nKeyError: 'SHOP_KEY'", "the variable SHOP_KEY"),
        ("connect ECONNREFUSED\nError: SHOP_KEY is not set", "the variable SHOP_KEY"),
        ("Error: ENOENT: no such file, open 'local.json'", "your ignored file 'web/local.json'"),
        ("KeyError: 'SHOP_KEY'", ""),
        ("No such file: '../untracked.json'", ""),
        ("No such file: '../.env'", ""),
        ("No such file: '../local.json'", ""),
        ("No such file: '/etc/passwd'", ""),
    ],
)
def test_an_error_names_what_is_lacking(tree, output, lacking):
    reason = UnmetNeeds().after(output, tree, "web", [".env"]).reason
    assert reason == (lacking and f"The application lacks {lacking}")


def test_needs_are_named_once_and_stay_within_a_limit(tree):
    known = UnmetNeeds("/shop", (".env",), ("KEY_0",))
    assert known.after("No such file: '.env'", tree, "", []) == known
    later = known.after("\n".join(f"KEY_{number} is not set" for number in range(9, 0, -1)), tree, "", [])
    assert later.variables == ("KEY_0", "KEY_9", "KEY_8", "KEY_7", "KEY_6")


@pytest.mark.parametrize(
    ("path", "cause"), [("absent", "No such file"), ("web", "not a regular file"), ("../key", "outside")]
)
def test_only_a_file_in_the_clone_can_be_given(tree, path, cause):
    assert [file.content for file in read_own_files([f"{tree.clone}/.env"], tree.clone)] == [b"KEY=1"]
    with open(f"{tree.clone}/../key", "w"), pytest.raises(BadInput, match=cause):
        read_own_files([f"{tree.clone}/.env", f"{tree.clone}/{path}"], tree.clone)


def test_the_board_gives_only_a_file_that_it_has_offered_and_keeps_it_for_a_restart():
    earlier = Mock(own_files=["/shop/key"], needs=UnmetNeeds("/shop", (".env",)))
    assert _choose_files(None, "") == []
    assert _choose_files(earlier, "") == ["/shop/key"]
    assert _choose_files(earlier, ".env") == ["/shop/key", "/shop/.env"]
    for preview, path in ((None, ".env"), (earlier, ".git/config")):
        with pytest.raises(BadInput, match="does not lack"):
            _choose_files(preview, path)


@pytest.mark.extended
def test_the_board_offers_the_file_while_the_application_runs():
    template = Renderer(str, is_read_only=False)._templates.get_template("preview.html")
    needs = UnmetNeeds("/shop", (".env",))
    started = Mock(links={80: "link"}, notes=(), failure="", own_files=(), needs=needs)
    page = template.module.try_step(Mock(latest=Mock(job_id="job")), ShownPreview(started))
    assert 'name="share" value=".env"' in page


def test_the_terminal_names_the_option_with_a_path_from_the_users_folder(tree, monkeypatch, capsys):
    monkeypatch.chdir(f"{tree.clone}/web")
    _print_needs(UnmetNeeds(tree.clone, (".env",)))
    assert "`--share ../.env`" in capsys.readouterr().err
    _print_needs(UnmetNeeds(tree.clone, variables=("KEY",)))
    assert "KEY.\nSet it in the start command" in capsys.readouterr().err
