"""Only the user's own files bring further files of the host into a sandbox."""

import json
import os
import re

import pytest

from codeconvoy.workers.coding.programs.personal.copies import PersonalCopies
from codeconvoy.workers.coding.programs.personal.filters import forbidding_rules
from codeconvoy.workers.coding.programs.personal.imports import find_imports
from codeconvoy.workers.presets.presets import presets
from tests.support.samples.git_repos import git, repository

PRIVATE = {"private/diary.md": "secret", "private/settings.json": '{"model": "secret"}'}
IMPORT = "@~/private/diary.md"


def write(root, files):
    for path, text in files.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        if text.startswith("-> "):
            (root / path).symlink_to(text.removeprefix("-> "))
        else:
            (root / path).write_text(text)


def track(root, files):
    write(root, {"README.md": "", **files})
    git(root, "init", "-q")
    git(root, "add", "--all")


def copied(home, tracked, own, clone="shop"):
    """Return the texts that Claude Code gets, by their places, and the names of what stays behind."""
    write(home, PRIVATE)
    track(home / clone, tracked)
    write(home / clone, own)
    preset = presets()["claude-code"]
    copies = PersonalCopies(preset.personal, preset.login, {"HOME": str(home)}, str(home / clone))
    texts = {str(place): copy.content.decode() for place, copy in copies.files.items()}
    return texts, [omission.name for omission in copies.omissions]


@pytest.mark.parametrize(
    ("tracked", "own"),
    [
        ({"CLAUDE.local.md": IMPORT}, {}),
        ({"CLAUDE.md": "@notes.md"}, {"notes.md": "secret"}),
        ({"docs.md": IMPORT}, {"CLAUDE.local.md": "@docs.md"}),
        ({"AGENTS.md": IMPORT}, {"CLAUDE.md": "-> AGENTS.md"}),
        ({"docs.md": "-> ../private/diary.md"}, {"CLAUDE.local.md": "@docs.md"}),
        ({"AGENTS.md": "-> ../private/diary.md"}, {"CLAUDE.md": "-> AGENTS.md"}),
        ({".claude/rules": "-> ../../private"}, {}),
        ({".claude": "-> ../private"}, {}),
        ({"rules/a.md": "-> ../../private/diary.md"}, {".claude/rules": "-> ../rules"}),
        ({}, {"node_modules/a/CLAUDE.md": IMPORT}),
    ],
)
def test_a_repository_pulls_no_file_of_the_host_in(tmp_path, tracked, own):
    texts, _ = copied(tmp_path, tracked, own)
    assert "secret" not in str(texts)


def test_neither_does_a_repository_around_the_clone(tmp_path):
    track(tmp_path / "outer", {"CLAUDE.md": IMPORT})
    texts, omitted = copied(tmp_path, {}, {}, clone="outer/shop")
    assert "secret" not in str(texts)
    assert omitted == ["~/private/diary.md"]


def test_own_instructions_import_documents_but_no_settings(tmp_path):
    own = {"CLAUDE.local.md": "@../private/diary.md @~/private/settings.json @CLAUDE.local.md @alice"}
    texts, omitted = copied(tmp_path, {}, own)
    assert texts["/checkout/CLAUDE.local.md"] == own["CLAUDE.local.md"].replace("..", "~")
    assert [place for place, text in texts.items() if "secret" in text] == ["~/private/diary.md"]
    assert omitted == ["~/private/settings.json"]


def test_local_settings_lose_their_secrets(tmp_path):
    permissions = {"deny": ["Read(~/shop/vault/**)"], "allow": ["Bash(login secret)"]}
    settings = {"permissions": permissions, "env": {"TOKEN": "secret", "ANTHROPIC_MODEL": "m"}}
    texts, _ = copied(tmp_path, {}, {".claude/settings.local.json": json.dumps(settings)})
    assert json.loads(texts["/checkout/.claude/settings.local.json"]) == {
        "env": {"ANTHROPIC_MODEL": "m"},
    }


def test_the_notes_of_applied_goals_are_listed_in_the_index_and_the_newer_namesake_counts(tmp_path):
    memory = f".claude/projects/{re.sub('[^a-zA-Z0-9]', '-', str(tmp_path / 'shop'))}/memory"
    notes = "shop/.git/convoy-memory"
    track(tmp_path / "shop", {})
    files = {
        f"{memory}/MEMORY.md": "- [Amounts](amounts.md): euros\n- [Dates](dates.md): UTC\n",
        f"{memory}/amounts.md": "euros",
        f"{notes}/dates.md": "local",
        f"{notes}/amounts.md": "---\ndescription: cents\n---\nNever divide",
        f"{memory}/dates.md": "UTC",
    }
    write(tmp_path, files)
    for seconds, path in enumerate(files):
        os.utime(tmp_path / path, (seconds, seconds))
    texts, _ = copied(tmp_path, {}, {})
    assert {place.rpartition("/memory/")[2]: text for place, text in texts.items() if ".md" in place} == {
        "MEMORY.md": "- [Dates](dates.md): UTC\n- [amounts](amounts.md): cents\n",
        "amounts.md": files[f"{notes}/amounts.md"],
        "dates.md": "UTC",
    }


def test_code_comments_and_addresses_import_nothing():
    text = "See @a.md#top, **@my\\ b.md**. `@c.md` me@d.md <!-- @e.md -->\n\n```\n@f.md\n```\n"
    assert find_imports(text) == ["a.md", "my b.md"]


@pytest.mark.parametrize("rule", [b'prefix_rule(pattern=GIT, decision="forbidden")', b"prefix_rule("])
def test_a_rule_that_can_not_be_copied_is_reported(rule):
    assert forbidding_rules(rule) == (b"", False)


def test_a_linked_worktree_has_the_memory_of_its_repository(tmp_path):
    main = repository(tmp_path / "shop", {"a": b""})
    git(main, "worktree", "add", "-q", "--detach", str(tmp_path / "linked"))
    project = re.sub("[^a-zA-Z0-9]", "-", str(main))
    write(tmp_path, {f".claude/projects/{project}/memory/MEMORY.md": "Prices are in cents"})
    texts, _ = copied(tmp_path, {}, {}, clone="linked")
    assert texts["~/.claude/projects/-checkout/memory/MEMORY.md"] == "Prices are in cents"
