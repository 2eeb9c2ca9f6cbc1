"""Finders with pipes, in a real shell."""

import os
import subprocess

import pytest

from codeconvoy.schemas.errors import UnreadableFinder
from codeconvoy.workers.tasks.checks.finder.listed_problems import FinderRun, read_listing
from codeconvoy.workers.tasks.checks.finder.pipes import PipeStage, trace_pipes

TOOLS = """
lint() { echo 'a.py:1: E1 long'; echo 'b.py:2: E2 unused'; echo 'Found 2 errors.'; return 1; }
tsc() { echo 'a.ts(1,7): error TS1110: Type expected.'; return 2; }
late() { trap '' PIPE; echo 'a.py:1: E1 long'; read _ <gone; echo 'b.py:2: E2 unused'; return 1; }
first() { head -1; exec <&-; echo >gone; }
ruff() { echo 'b.py:1:1: invalid-syntax: Expected a name'; return 1; }
"""


@pytest.fixture
def run(tmp_path):
    def run(command):
        traced = trace_pipes(command)
        environment = {**os.environ, "convoy_pipe": str(tmp_path / "pipe")}
        shell = subprocess.run(
            ["sh", "-c", TOOLS + traced.line], cwd=tmp_path, env=environment, capture_output=True, text=True
        )
        stages = [
            PipeStage(
                stage,
                max(map(int, (tmp_path / f"pipe.{number}.status").read_text().split())),
                (tmp_path / f"pipe.{number}").read_text(),
            )
            for number, stage in enumerate(traced.stages)
        ]
        ignored = [
            (traced.ignored[int(path.suffix[1:])], max(map(int, path.read_text().split())))
            for path in tmp_path.glob("pipe.ignored.*")
        ]
        return FinderRun(
            command=command,
            status=shell.returncode,
            stdout=shell.stdout,
            stderr=shell.stderr,
            stages=stages,
            ignored=ignored,
        )

    return run


def listed(run):
    return read_listing(run, {"a.py", "b.py", "a.ts", "tsconfig.json"})


@pytest.mark.parametrize(
    ("command", "stages"),
    [
        ("cd / && pwd 2>&1 | cat; pwd", ["pwd 2>&1"]),
        ("echo 'a | b' \"c | d\" e\\|f || echo no # it's | not", []),
        ("X=1 env |\n  grep ^X= | wc -l", ["X=1 env", "grep ^X="]),
        ("(echo b | cat; echo a)|sort", ["echo b", "(echo b | cat; echo a)"]),
        ("for x in b done; do echo $x; done | sort", ["for x in b done; do echo $x; done"]),
        ("{ echo a; echo }; } | cat", ["{ echo a; echo }; }"]),
        ("if ! echo a | grep b; then echo $(echo c | cat) $((1|2)) | cat; fi", None),
        ("f() { echo a | cat; }; f", ["echo a"]),
        ("set -e; false | cat; echo on", ["false"]),
        ("yes | head -1", ["yes"]),
        ("set -e; false && true; echo $?;echo a|cat; (exit 3) || true; false; echo on", ["echo a"]),
        ("(exit 3) # why\n\necho $?; while false\ndo :; done; f()\n{\n false\n}\nf;\n", []),
        ("case a in a|b) echo c;; esac", []),
        ("cat <<END\na | b\nEND", []),
    ],
)
def test_tracing_changes_neither_output_nor_status(run, command, stages):
    plain, traced = subprocess.run(["sh", "-c", command], capture_output=True, text=True), run(command)
    assert (traced.status, traced.stdout, traced.stderr) == (plain.returncode, plain.stdout, plain.stderr)
    assert stages in (None, [stage.command for stage in traced.stages])


@pytest.mark.parametrize(
    "command",
    [
        "lint | grep E3",
        "lint | grep E3 | sort",
        "lint | grep E3 || true",
        "lint | grep -v ': E'",
        "(lint; echo 'using the cache' >&2; exit 1) | grep E3",
        "echo 'All checks passed!' | grep E3",
        "echo /dev/null | xargs grep -n x | sort",
        "ruff | grep -v b.py",
        "grep x /dev/null || true",
        "absent 2>/dev/null || grep x /dev/null",
        "tsc >out; grep TS7006 out",
        "grep -q x /dev/null || tsc >out; grep TS7006 out",
    ],
)
def test_a_filter_without_a_match_proves_zero(run, command):
    assert listed(run(command)).problems == []


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        ("false | grep E1", "`false` in its pipe failed with status 1"),
        ("(exit 2) | sort", "failed with status 2"),
        ("absent 2>/dev/null | grep E1 || true", "status 127"),
        ("(echo 'no such option'; exit 2) 2>&1 | grep E1", "no such option"),
        ("(lint; exit 137) | grep E3", "status 137"),
        ("(lint; echo 'out of memory' >&2; exit 2) | grep E3", "out of memory"),
        ("(lint; echo 'Traceback (most recent call last):'; exit 1) | grep E3", "crashed"),
        ("echo 'error: no configuration' | grep E1", "reported a failure"),
        ("lint | grep '[' 2>/dev/null | sort", "status 2"),
        ("lint | head -1 | grep E2", "cuts off"),
        ("mkfifo gone; late | first | grep E2", "cuts off"),
        ("lint | grep -q E1", "printed nothing"),
        ("lint | tail -1", "reported a failure"),
        ("lint | wc -l", "names no file"),
        ("false | cat; lint", "`false` in its pipe"),
        ("absent 2>/dev/null || true", "`absent 2>/dev/null` in it failed with status 127"),
        ("absent 2>/dev/null; lint", "status 127"),
        ("(exit 2) || :", "status 2"),
        ("lint | awk '{' || true", "failed with status"),
        ("echo a.py:1: x; grep -s x absent || true", "`grep -s x absent` in it failed with status 2"),
        ("sh -c 'cd absent; true'", "cd"),
        ("echo 'warning: No Python files found under the given path(s)' >&2", "No Python files"),
    ],
)
def test_a_part_of_a_pipe_that_fails_proves_nothing(run, command, cause):
    with pytest.raises(UnreadableFinder, match=cause):
        listed(run(command))


@pytest.mark.parametrize(
    ("command", "path"),
    [
        ("tsc | grep TS7006", "a.ts"),
        ("tsc | sort | grep -v a.ts", "a.ts"),
        ("ruff | grep F401", "b.py"),
        (
            "(echo 'a.py: error: Duplicate module'; echo '(errors prevented further checking)') | grep E",
            "a.py",
        ),
        ("(echo 'tsconfig.json(1,1): error TS5110: Bad option'; exit 2) | grep TS7006", "tsconfig.json"),
    ],
)
def test_a_filter_cannot_drop_what_stops_the_tool(run, command, path):
    listing = listed(run(command))
    assert ([problem.path for problem in listing.problems], listing.is_partial) == ([path], True)


def test_a_filter_may_keep_only_the_summary_of_pytest(run):
    summary = "=== short test summary info ===\nFAILED a.py::test_a - no\n1 failed in 0.10s"
    listing = listed(run(f"echo '{summary}' | grep ^FAILED"))
    assert [problem.identity for problem in listing.problems] == [("a.py", "test_a")]
