"""A coding agent that has edited an old version of a file goes on with the conflict."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from codeconvoy.workers.agents.coding.judgement import Ended
from codeconvoy.workers.agents.coding.presets import presets
from codeconvoy.workers.agents.coding.printed_events import Progress
from codeconvoy.workers.tasks.coding_agent_check import AgentCheck
from codeconvoy.workers.tasks.coding_agent_work import AgentWork, Tools
from tests.support import contexts
from tests.support.checkout_world import CheckoutWorld, move


class OldVersion(AgentWork):
    """Writes a file from memory, and then resolves the conflict that it is told of."""

    async def _turns(self, message: str) -> Ended:
        file = self.checkout.path / "a.py"
        if "a.py: others had changed it" in message:
            assert file.read_bytes().startswith(b"<<<<<<< yours\n")
            file.write_bytes(b"x = 5\n")
        else:
            file.write_bytes(b"x = 3\n")
        return Ended(Progress(has_ended=True, summary="Done"))


def test_an_agent_resolves_a_conflict_with_what_it_had_not_read(tmp_path: Path) -> None:
    place = CheckoutWorld(tmp_path, {"a.py": b"x = 1\n"})
    checkout = place.open()
    place.world.edit({"a.py": b"x = 2\n"})
    move(checkout, 1)
    program: Any = SimpleNamespace(preset=presets()["claude-code"])
    none: Any = None
    work = OldVersion(
        tools=Tools(program, "", place.world.log, none, none, "a"),
        task=contexts.edit().task,
        begun=none,
        sandbox=none,
        checkout=checkout,
        check=AgentCheck("", 1, none),
        calls=SimpleNamespace(spent=None),  # type: ignore[arg-type]
        url="",
        variables={},
        prepared=None,
    )
    proposed = asyncio.run(work.run(None))
    assert [edit.content for edit in proposed.edits] == [b"x = 5\n"]
