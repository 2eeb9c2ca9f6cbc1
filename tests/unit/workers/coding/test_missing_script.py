"""The error of an agent whose script is not in the sandbox."""

import subprocess
import sys

import pytest

from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.coding.programs.printed_events import Progress, progress_after
from codeconvoy.workers.coding.programs.program import program_of
from codeconvoy.workers.coding.turns.failures import failure_of
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.presets.presets import preset_of


@pytest.mark.parametrize("program", ["sh", "bash", sys.executable], ids=["sh", "bash", "python"])
def test_only_a_missing_script_gets_the_remedy(program, tmp_path):
    script = tmp_path / "agent"
    argv = [program, str(script)]

    def failure():
        ran = subprocess.run(argv, capture_output=True, text=True, check=False)
        return str(failure_of(preset_of("", argv, "options"), Ended(Progress(), ran.returncode, ran.stderr)))

    assert f"no '{script}'. Add it to the worker's CONVOY_SANDBOX_PATHS" in failure()
    script.write_text("unknown_command\n")
    assert "CONVOY_SANDBOX_PATHS" not in failure()


def test_the_sandbox_gets_the_script_and_no_other_argument(tmp_path):
    script = tmp_path / "agent.sh"
    key = tmp_path / "key.json"
    script.touch()
    key.touch()
    options = {"argv": f"sh -e {script} --key {key} /gone/other.sh"}
    role = Role(name="own", kind=RoleKind.EDIT, provider="agent", description="", options=options)
    assert [path for path in program_of(role).read_only if path.startswith((str(tmp_path), "/gone"))] == [
        str(script)
    ]


def test_a_killed_program_has_printed_nothing_or_a_line_whose_cut_is_marked():
    preset = preset_of("", ["sh"], "options")
    assert str(failure_of(preset, Ended(Progress(), 137))).endswith("memory): it printed nothing")
    progress = progress_after(Progress(), b"word " * 100, preset.events)
    assert str(failure_of(preset, Ended(progress, 139))).endswith("word…")
