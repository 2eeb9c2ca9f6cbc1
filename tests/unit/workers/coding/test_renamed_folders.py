"""An agent's checkout follows a renamed folder, and the agent learns of it."""

import asyncio

from msgspec.structs import replace

from codeconvoy.schemas.tasks import EditWork
from tests.support.agents.agent_rounds import Agent, sync

FILES = {"a.py": b"x = 1\n", "old/b": b"orders\n"}


def edits_of(work):
    return {edit.path: edit.content for edit in asyncio.run(work.checkout.collect()).edits}


def test_its_new_file_follows_the_rename_of_another(tmp_path):
    agent = Agent(tmp_path, FILES)
    work = agent.begin(lambda root: None)
    (work.checkout.path / "old/n").write_text("refunds\n")
    agent.world.edit({"old/b": None, "new/b": b"orders\n"})
    assert "from old/n to new/n" in sync(work)
    assert edits_of(work) == {"new/n": b"refunds\n"}
    assert not (work.checkout.path / "old").exists()


def test_the_new_file_of_another_follows_its_rename(tmp_path):
    agent = Agent(tmp_path, FILES)
    work = agent.begin(lambda root: None)
    (work.checkout.path / "old").rename(work.checkout.path / "new")
    agent.world.edit({"old/n": b"refunds\n"})
    assert "from old/n to new/n" in sync(work)
    assert edits_of(work) == {"old/b": None, "old/n": None, "new/b": b"orders\n", "new/n": b"refunds\n"}


def test_an_agent_that_resumes_learns_where_its_file_went(tmp_path):
    agent = Agent(tmp_path, FILES)
    agent.task = replace(agent.task, path="", work=EditWork())
    agent.interrupt_round(lambda root: (root / "old/n").write_text("refunds\n"))
    agent.world.edit({"old/b": None, "new/b": b"orders\n"})
    work = agent.begin(lambda root: None)
    asyncio.run(work.complete(agent.former))
    assert "from old/n to new/n" in work.run.told
