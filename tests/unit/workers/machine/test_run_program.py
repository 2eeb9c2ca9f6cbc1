"""Both forms of `run_program` give the same results, and leave no process behind."""

import asyncio
import os
import re
import select

import pytest

from codeconvoy.workers.machine.run_program import (
    ProgramFailed,
    ProgramTimeout,
    run_program,
    run_program_async,
)
from tests.support.pages import ROOT
from tests.support.waits import WAIT_SECONDS


@pytest.fixture(params=["blocking", "async"])
def run(request):
    if request.param == "blocking":
        return run_program
    return lambda *arguments, **options: asyncio.run(run_program_async(*arguments, **options))


def test_input_environment_and_directory_reach_the_program(run, tmp_path):
    argv = ["/bin/sh", "-c", 'cat; echo "$A$HOME"; pwd >&2; exit 3']
    done = run(argv, WAIT_SECONDS, given=b"\xff", environment={"A": "a"}, directory=str(tmp_path))
    assert (done.status, done.stdout, done.errors) == (3, b"\xffa\n", f"{tmp_path}\n")
    assert done.printed == f"\ufffda\n{tmp_path}\n"
    assert done.check((0, 3)) is done
    with pytest.raises(ProgramFailed, match="exit status 3"):
        done.check()


def test_a_program_without_input_does_not_wait_for_any(run):
    assert run(["cat"], WAIT_SECONDS).check().stdout == b""


def test_every_failure_is_an_os_error(run, tmp_path):
    with pytest.raises(FileNotFoundError):
        run([tmp_path / "missing"], WAIT_SECONDS)
    with pytest.raises(OSError, match="SIGKILL"):
        run(["/bin/sh", "-c", "kill -9 $$"], WAIT_SECONDS).check()
    with pytest.raises(OSError, match=r"timed out after 0\.01 seconds"):
        run(["sleep", "5000"], 0.01)


def test_a_timeout_kills_the_children_in_a_session(run, tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe")
    reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    argv = ["/bin/sh", "-c", '(echo started; exec sleep 5000) > "$0" & wait', pipe]
    for seconds in (0.1, 1, 10, WAIT_SECONDS):  # until the child has had time to start
        with pytest.raises(ProgramTimeout):
            run(argv, seconds, own_session=True)
        if select.select([reader], [], [], 0)[0] and os.read(reader, 100):
            break
    assert select.select([reader], [], [], WAIT_SECONDS)[0]
    assert os.read(reader, 100) == b""
    os.close(reader)


def test_no_other_module_runs_a_program_to_its_end():
    sources = [path for top in ("schemas", "workers", "orchestrator") for path in (ROOT / top).rglob("*.py")]
    calls = [one for one in sources if re.search(r"subprocess\.(run|call|check_\w+)\(", one.read_text())]
    # A merge tool has the user's terminal and no timeout. The probe runs in a sandbox, without our package.
    # An image's build and the installation of its tools show their progress.
    # A command for credentials is killed with the module that runs it.
    # The container's launcher starts a watcher that outlives it.
    names = {one.name for one in calls if "--merge-tool" not in one.read_text()}
    assert names == {"image.py", "launcher.py", "print_credentials.py", "tools.py"}


def test_a_watched_program_that_reads_late_gets_all_of_its_input(tmp_path, monkeypatch):
    monkeypatch.setattr("codeconvoy.workers.machine.run_program.WATCH_SECONDS", 0.01)
    watched = tmp_path / "watched"
    argv = ["/bin/sh", "-c", 'until [ -e "$0" ]; do sleep 0.01; done; wc -c', watched]
    done = run_program(argv, WAIT_SECONDS, given=bytes(2_000_000), watch=lambda pid: watched.touch())
    assert int(done.stdout) == 2_000_000
