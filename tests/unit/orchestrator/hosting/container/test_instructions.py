"""An agent in the container gets the same instructions as one of a local fleet."""

import pytest

from codeconvoy.orchestrator.hosting.container.user_files import store_instructions
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.coding.programs.personal.copies import OF_HOST, PersonalCopies
from codeconvoy.workers.presets.presets import presets
from tests.support.samples.git_repos import repository


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def texts_of(program, home, clone):
    preset = presets()[program]
    copies = PersonalCopies(preset.personal, preset.login, {"HOME": str(home)}, str(clone))
    return {str(place): copy.content.decode() for place, copy in copies.files.items()}


@pytest.fixture
def machines(tmp_path):
    """Return the host's home and clone, and the container's. That has nothing else of the host."""
    home = tmp_path / "home"
    (home / "src").mkdir(parents=True)
    (inner := tmp_path / "container").mkdir()
    files = {"a.txt": b"a"}
    return (home, repository(home / "src/shop", files)), (inner, repository(tmp_path / "shop", files))


def store(machines):
    (home, clone), (inner, _) = machines
    store_instructions(inner / OF_HOST, clone, {"HOME": str(home)})


@pytest.mark.parametrize(
    ("program", "texts"), [("claude-code", {"Cents", "Tabs", "Linked"}), ("codex", {"Linked"})]
)
def test_instructions_from_above_the_clone_and_imported_ones_arrive(machines, program, texts):
    (home, clone), container = machines
    write(home, {".claude/CLAUDE.md": f"@{home}/notes/style.md @~/.netrc", "notes/style.md": "@tabs.md"})
    write(home, {"notes/tabs.md": "Tabs", "src/CLAUDE.md": "Cents", "shop.md": "Linked", ".netrc": "SECRET"})
    (clone / "AGENTS.md").symlink_to(home / "shop.md")
    store(machines)
    found = texts_of(program, *container)
    assert found == texts_of(program, home, clone)
    assert texts <= set(found.values())
    assert "SECRET" not in found.values()
    assert (container[0] / OF_HOST).stat().st_mode & 0o077 == 0


def test_each_command_renews_the_copies(machines):
    (home, _), container = machines
    for text in ("Cents", "Euros"):
        write(home, {"src/CLAUDE.md": text})
        store(machines)
    assert {"Cents", "Euros"} & set(texts_of("claude-code", *container).values()) == {"Euros"}


def test_an_error_on_the_host_stops_only_that_program(machines):
    (home, _), container = machines
    write(home, {".codex/config.toml": "[", "src/CLAUDE.md": "Cents"})
    store(machines)
    assert "Cents" in texts_of("claude-code", *container).values()
    with pytest.raises(BadInput, match=r"config\.toml"):
        texts_of("codex", *container)
