"""Which files of an agent's memory join its report."""

from types import SimpleNamespace

import pytest

from codeconvoy.schemas.parts.reports import MAX_MEMORY_NOTES, MAX_TEXT_CHARS, AgentReport
from codeconvoy.workers.checkouts.shared_secrets import SharedSecrets
from codeconvoy.workers.coding.programs.personal.copies import Copy
from codeconvoy.workers.coding.turns.agent_memory import AgentMemory

GIVEN = {"MEMORY.md": "- Be brief\n", "own.md": "Ann likes tables\n"}


@pytest.fixture
def warnings():
    return []


@pytest.fixture
def memory(tmp_path, warnings):
    given = {name: Copy(text.encode()) for name, text in GIVEN.items()}
    secrets = SharedSecrets(SimpleNamespace(clone="", files={}))
    return AgentMemory(tmp_path, "memory", given, secrets, warnings.append)


def notes_after(memory, files):
    memory.restore(AgentReport(memory=frozendict(GIVEN | files)))
    return memory.add_to(AgentReport(did="It")).memory


def test_without_new_notes_there_is_no_report(memory):
    assert memory.add_to(None) is None
    assert notes_after(memory, {}) == {}
    assert memory.add_to(None) is None


def test_new_and_changed_files_are_kept_and_so_are_notes_in_the_index(memory):
    files = {"own.md": "Ann likes lists\n", "build/trap.md": "Use make\n"}
    index = "# Index\n- Be brief\n\n- [Trap](build/trap.md): make\n- See [this](https://example.org/a.md)\n"
    in_index = "- See [this](https://example.org/a.md)\n"
    notes = notes_after(memory, files | {"MEMORY.md": index, "notes.md": "Earlier\n"})
    assert notes == files | {"notes.md": f"Earlier\n{in_index}"}
    assert memory.add_to(None).memory == notes


def test_each_note_beyond_a_limit_is_named(memory, warnings):
    fitting = {f"b{number}.md": "𝄞" * MAX_TEXT_CHARS for number in range(MAX_MEMORY_NOTES)}
    assert notes_after(memory, fitting | {"a.md": "𝄞" * (MAX_TEXT_CHARS + 1), "c.md": "One more"}) == fitting
    assert [warning.split("'")[2] for warning in warnings] == ["a.md", "c.md"]


def test_a_link_brings_no_file_of_the_host(memory, tmp_path):
    (outside := tmp_path / "outside").mkdir()
    (outside / "private.md").write_text("Private")
    (tmp_path / "memory").symlink_to(outside)
    assert memory.add_to(None) is None


def test_other_agents_get_the_notes_with_the_report():
    earlier = AgentReport(memory={"a.md": "Old", "b.md": "---\nname: b\n---\n\nPrices are in cents\n"})
    report = earlier.followed_by(AgentReport(memory={"a.md": "A secret"}))
    cleaned = report.for_record(lambda text: text.replace("secret", "mark"))
    assert str(cleaned) == "Memory: A mark\nMemory: Prices are in cents"
    assert cleaned in {cleaned}, "the client keeps goals, with their reports, in a set"
