"""Watching a branch costs little, and never keeps an agent from its work."""

import asyncio
from unittest.mock import Mock

import pytest

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job_facts import RefMoved
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.git import source
from codeconvoy.workers.tasks import ref_watch
from tests.support.models.scripted_provider import virtually
from tests.support.worlds.task_world import TaskWorld, a_task


@pytest.mark.parametrize("remote", ["quiet", "moved", "down"])
def test_ten_agents_ask_a_remote_once_a_minute_and_report_a_commit_once(monkeypatch, remote):
    world = TaskWorld({"a": b"1"})
    base = world.log.workspace.base
    list_refs = Mock(return_value={f"refs/heads/{base.ref}": "new" if remote == "moved" else base.commit})
    if remote == "down":
        list_refs.side_effect = Unavailable("git remote", "no route", "Wait")

    async def call(function, *arguments):
        return function(*arguments)

    monkeypatch.setattr(asyncio, "to_thread", call)
    monkeypatch.setattr(ref_watch, "locate", source.Remote)
    monkeypatch.setattr(source, "remote_refs_of", list_refs)
    watch = ref_watch.RefWatch(world.writer)

    async def work(number):
        task = a_task(EditWork(), task_id=f"t{number}", watches_ref=True, deadline_seconds=20)
        await watch.catch_up(task)  # nobody decides on the commit
        with watch.watching(task):
            await asyncio.sleep(590)

    async def work_together():
        await asyncio.gather(*map(work, range(10)))

    virtually(work_together)
    assert 9 <= list_refs.call_count <= 10
    reports = [RefMoved(commit="new")] if remote == "moved" else []
    assert [fact.payload for fact in world.log.facts] == reports
