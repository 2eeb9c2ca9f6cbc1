"""Finders with pipes, in a real shell."""

import os
import shutil
import subprocess

import pytest

from codeconvoy.schemas.errors import UnreadableFinder
from codeconvoy.workers.campaigns.listed_problems import FinderRun, read_listing
from codeconvoy.workers.campaigns.piped_tools import keeping_tools, read_tools
from codeconvoy.workers.campaigns.shell import (
    STATUSES,
    STDERR,
    STDOUT,
    ignores_missing_program,
    read_statuses,
    shell_script,
)

KEPT = (0, 0)
"""The statuses of the pipe that keeps a tool's output."""
TOOLS = """
lint() { echo 'a.py:1: E1 long'; echo 'b.py:2: E2 unused'; echo 'Found 2 errors.'; return 1; }
tsc() { echo "${1:-a.ts(1,7): error TS2304: Cannot find name x.}"; return 2; }
rare() { lint; return 3; }
mypy() { echo 'a.py: error: Duplicate module'; return 2; }
make() { echo "$1"; echo "make: *** [Makefile:2: lint] Error ${2:-1}"; return 2; }
cargo() { lint; echo 'error: could not compile `a` (lib)'; return 101; }
"""


@pytest.fixture
def run(tmp_path):
    def read(name):
        path = tmp_path / name
        return path.read_text() if path.exists() else ""

    def run(command):
        for path in tmp_path.glob(".finder-*"):
            path.unlink()
        for name in (STATUSES, STDOUT, STDERR):
            (tmp_path / name).write_text("")
        argv = ["sh", "-c", shell_script(command, lambda script: TOOLS + keeping_tools(script))]
        status = subprocess.run(argv, cwd=tmp_path, env={**os.environ, "HOME": str(tmp_path)}).returncode
        return FinderRun(
            command=command,
            status=status,
            stdout=(tmp_path / STDOUT).read_text(),
            stderr=(tmp_path / STDERR).read_text(),
            pipes=read_statuses((tmp_path / STATUSES).read_text()),
            tools=read_tools(command, read),
            lacks_program=ignores_missing_program((tmp_path / STATUSES).read_text()),
        )

    return run


def listed(run):
    return read_listing(run, {"a.py", "b.py", "a.ts", "tsconfig.json", "Makefile"})


@pytest.mark.parametrize(
    ("command", "pipes"),
    [
        ("cd / && pwd 2>&1 | cat; pwd", [(0, 0)]),
        ("echo 'a | b' \"c | d\" e\\|f || echo no # it's | not", []),
        ("set -e; false | cat; echo $?; (exit 3) | cat; false; echo on", [KEPT, (1, 0), (3, 0)]),
        ("for x in a b; do echo $x | grep a; echo $?; done", [(0, 0), (0, 1)]),
        ("(cd / && (exit 2) | cat); f() { (exit 3) | cat; echo $?; }; f", [KEPT, (2, 0), (3, 0)]),
        ("set -eu; x=$(false | cat); (trap 'echo own' EXIT; exit 4) || echo $?", [KEPT, (1, 0)]),
        (r"echo *.{js,ts} 'a\nb' | cat", [(0, 0)]),
        ("X=1 printenv X \\\n | sort; ! false | sort; { false; } | sort", [(0, 0), (1, 0)]),
        ("if false | grep a; then :; fi", [KEPT, (1, 1)]),
        ("for x in a; do echo $x; done | sort; set -- b; HOME=$HOME/.; expr $1 | sort", [(0, 0)]),
        ("(seq 2; seq 1 >/dev/stderr) 2>&1 | sort", [(0, 0)]),
        ("case a in a|b) false | sort;; esac", [KEPT, (1, 0)]),
        ("cat <<END | sort\nb | c\na\nEND", [(0, 0)]),
    ],
)
def test_the_shell_reports_its_pipes_and_changes_neither_output_nor_status(run, command, pipes):
    plain = subprocess.run(["sh", "-c", command], capture_output=True, text=True)
    ours = run(command)
    assert (ours.status, ours.stdout, ours.stderr) == (plain.returncode, plain.stdout, plain.stderr)
    assert ours.pipes == pipes


@pytest.mark.parametrize(
    "command",
    [
        "lint | grep E3",
        "lint | grep E3 | sort",
        "lint | grep E3 || true",
        "lint | grep -v ': E'",
        "(lint; echo 'warning: no cache' >&2; exit 1) | grep E3",
        "(lint; echo 'Installed 1 package in 2ms' >&2; exit 1) | grep E3",
        "(lint; echo 'error Command failed with exit code 1.' >&2; exit 1) | grep E3",
        r"(lint; printf '/lib/x.py:3: UserWarning: old\n  import y\n' >&2; exit 1) | grep E3",
        "(echo 'using the cache' >&2) | grep E3",
        "echo 'All checks passed!' | grep E3",
        "echo /dev/null | xargs grep -n x | sort",
        "tsc | grep TS7006",
        "tsc 'node_modules/x/i.d.ts(1,7): error TS2304: Cannot find name x.' | grep -v node_modules",
        "(echo 'Would reformat: a.py'; exit 1) | grep b.py",
        "(echo 'a.py:1:1: invalid-syntax: in a fixture'; exit 1) | grep E3",
        "(rare 2>&1 || true) | grep E3",
        "true | grep E3",
        "for x in a b; do test -e $x && basename $x; done | sort",
        "sh -c 'grep x /dev/null' | sort",
        "lint | { grep E3 || true; }",
        "make 'Would reformat: a.py' | grep b.py",
        "make 'ERROR: /checkout/a.py Imports are incorrectly sorted' | grep b.py",
        "make 'Error: Unsupported argument\n  on main.tf line 3' | grep E3",
        "git grep --no-index -n x -- '*.py' | grep -v tests | sort",
        "echo 'fatal: only text' | grep E3",
        "(mypy 2>&1 || true) | grep E3",
        "grep x /dev/null || true",
        "absent 2>/dev/null || grep x /dev/null",
        "tsc >out; grep TS7006 out",
        "bash -c 'grep x /dev/null'",
        "bash -c 'rare | grep E3 || true'",
        "bash -c '(echo cached >&2) | grep E3'",
    ],
)
def test_a_filter_without_a_match_proves_zero(run, command):
    assert listed(run(command)).problems == []


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        ("mypy | grep E1", "statuses 2 . 1"),
        ("tsc 'a.ts(1,7): error TS1110: Type expected.' | grep TS7006", "stopped early.*TS1110"),
        ("(tsc 'a.ts(1,7): error TS1110: Type expected.' 2>&1 || true) | grep TS7006", "TS1110"),
        ("tsc 'error TS18003: No inputs were found in tsconfig.json' | grep TS7006", "TS18003"),
        ("cd . && tsc 'tsconfig.json(1,2): error TS5095: Bad option' | grep TS7006 || true", "TS5095"),
        ("tsc 'tsc: The TypeScript Compiler - Version 5.9.3' | grep TS7006", "stopped early"),
        ("(echo 'Error: cannot read tsconfig.json'; exit 1) | grep E1", "cannot read"),
        ("false | grep E1", "`false` failed with exit status 1"),
        ("lint | grep E3; false | sort", "`false` failed with exit status 1"),
        ("echo a.py | xargs false | grep E1", "`xargs false` failed with exit status 123"),
        ("(echo 'no such option' >&2; exit 1) 2>&1 | grep E1", "no such option"),
        ("(lint; echo 'panic: nil'; exit 1) | grep E3", "crashed"),
        ("{ false && echo ok; } | grep E1", "failed with exit status 1"),
        ("rare | grep E1", "status 3"),
        ("sh -c 'kill -9 $$'", "killed by SIGKILL"),
        ("bash -c 'rare | grep E1'", "status 3"),
        ("""bash -c 'tsc "ruff failed\n  Cause: a.py:1:1" | grep E1 | sort'""", "crashed"),
        ("bash -c 'absent 2>/dev/null | grep E1 | sort'", "statuses 127"),
        ("bash -c 'ls --no-such-option 2>&1 | grep E1 || true'", "statuses 2"),
        ("bash -c 'ls absent 2>/dev/null | grep E1 | sort'", "statuses 2"),
        ("bash -c 'false | grep E1 || true'", "`false` failed"),
        ("bash -c 'lint | head -1 | grep E2 | sort'", "cuts off"),
        ("bash -c 'lint | grep -E \\( 2>/dev/null | sort'", "status"),
        ("bash -o pipefail -c 'false | grep E1 | sort'", "`false` failed"),
        ("false | (grep E1 || true)", "`false` failed"),
        ("false | { LC_ALL=C grep E1 || true; }", "`false` failed"),
        ("make 'no such option' | grep E1", "named no problem"),
        ("make 'absent a.py' 127 | grep E1", "named no problem"),
        ("make 'lint a.py\nUsage: lint' | grep E1", "named no problem"),
        ("make '> lint a.py' | grep E1", "named no problem"),
        ("make 'error: no settings\n  in tsconfig.json' | grep E1", "named no problem"),
        ("cargo clippy -- -D warnings | grep E1", "Leave out `-D warnings`"),
        ("(exit 2) | sort; true", "statuses 2 . 0"),
        ("absent 2>/dev/null | grep E1 || true", "statuses 127"),
        ("absent 2>/dev/null | cat; lint", "statuses 127"),
        ("(echo 'no such option' >&2; exit 1) | grep E1", "no such option"),
        ("(tsc; echo 'out of memory' >&2; exit 2) | grep E3", "out of memory"),
        ("(lint; exit 137) | grep E1", "statuses 137"),
        ("lint | grep '[' 2>/dev/null | sort", " 2 . 0"),
        ("seq 1000000 | head -1 | grep E2", "cuts off"),
        ("lint | head -1 | grep E2", "cuts off"),
        ("lint | grep -q E1", "printed nothing|cuts off"),
        ("lint | tail -1", "reported a failure"),
        ("lint | wc -l", "names no file"),
        ("lint | awk '{' || true", "statuses"),
        ("absent 2>/dev/null || true", "could not start"),
        ("(absent 2>&1 || true) | grep E1", "could not start"),
        ("(cd . && mypy | grep E1)", "statuses 2 . 1"),
        ("(echo 'npm error Missing script: lint' >&2; exit 1) | grep E1", "Missing script"),
        ("absent || true", "not found"),
        ("sh -c 'cd absent; true'", "cd"),
        ("echo 'warning: No Python files found under the given path(s)' >&2", "No Python files"),
    ],
)
def test_a_part_of_a_pipe_that_fails_proves_nothing(run, command, cause):
    with pytest.raises(UnreadableFinder, match=cause):
        listed(run(command))


@pytest.mark.parametrize(
    "form",
    [
        "TOOL |& grep TS7006",
        "TOOL -p packages/grep | grep TS7006",
        "TOOL -p sort | grep TS7006",
        "wrapper() { TOOL; true; }; wrapper | grep TS7006",
        "{ TOOL >&2; } |& grep TS7006",
        "{ TOOL; } 2>&1 | grep TS7006",
        "{ TOOL; echo done; } | grep TS7006",
        "{ TOOL; grep x /dev/null; } | grep TS7006",
        "{ TOOL | grep TS7006; lint | grep E3; } | sort",
        "TOOL $(ls | grep ts) | grep TS7006",
        'TOOL "$(ls | grep -E "ts|js")" | grep TS7006',
        "for x in a b; do TOOL; done | grep TS7006",
        "for x in a b; do if [ $x = a ]; then TOOL; else tsc; fi | grep TS7006 || true; done",
        "TOOL | grep TS7006 & lint | grep E3 & wait",
        "[[ a =~ a|b ]] && TOOL | grep TS7006",
        "own() { grep TS7006 || true; }; TOOL | own",
        "f() { TOOL | grep TS7006 || true; }; f",
        "case a in b) :;; a|c) TOOL | grep TS7006 || true;; esac",
        "case $(echo a) in\n (a | b) TOOL;;\nesac | grep TS7006",
        "TOOL <<END | grep TS7006\na | b\nEND",
        "cat >list <<-'END'\n\ta | b\n\tEND\nTOOL | grep TS7006",
        'bash -c "TOOL | grep TS7006"',
        'sh -c "TOOL | grep TS7006 || true"',
        'cd . && /bin/bash -euo pipefail -c "TOOL | grep TS7006"',
    ],
)
def test_an_early_stop_is_seen_in_any_form_of_pipe(run, form):
    assert listed(run(form.replace("TOOL", "tsc ''"))).problems == []
    with pytest.raises(UnreadableFinder, match="stopped early"):
        listed(run(form.replace("TOOL", "tsc 'a.ts(1,7): error TS1110: Type expected.'")))


@pytest.mark.parametrize(
    "command",
    [
        "function f { seq 2 | tac; }; f | tac",
        "basename -a $(seq 2|tac) done { if | tac",
        "if (true) then seq 2 | tac; fi | tac",
        "{ { seq 2; } } |\n  # a | b\n  tac | tac",
        "seq 3 | while read x; do expr $x + 1 | tac; done | tac",
        "paste <(seq 2 | tac) - <<<a | tac",
        "a=(1 2); ((x = 1 | 2)); for ((i=0; i<2; i++)); do expr $x; done | tac",
        r"""basename -a "$(echo "a|b")" $'c\'|d' | tac""",
        "(yes || true) | head -1; seq 2 &>/dev/null | tac",
        "set -o pipefail; { seq 2; exit 3; } | tac",
        "(case a in a|b) case c in c|d) seq 2 | tac;; esac;& e|f) seq 3;;& *) (seq 2) | tac; esac) | tac",
        "tac <<A | tac - /dev/fd/3 3<<\\B | tac\nit's | a\n A\nA\nb | c \\\nB\nseq 2 | tac",
        "expr $((1 << 2)) | tac; basename '<<A' | tac # <<B\nseq 2 | tac",
        "for x in a b; do tac <<END\n$x | ;; c)\nEND\ndone | tac",
        r"""bash -c 'basename -a {a,b} '\''c|d'\'' | tac'""",
        r"""bash -ec "basename \"a\|b\" | tac; false; seq 1" """,
    ],
)
def test_a_command_with_the_syntax_of_bash_keeps_its_meaning(run, command):
    plain = subprocess.run(["bash", "-c", command], capture_output=True, text=True)
    ours = run(command)
    assert (ours.status, ours.stdout, ours.stderr) == (plain.returncode, plain.stdout, "")


def test_an_unknown_tool_may_have_any_status_if_the_filter_drops_no_problem(run):
    assert len(listed(run("rare | grep ': E'")).problems) == 2


def test_the_dropped_problems_are_kept_if_they_are_in_the_repository(run):
    listing = listed(run("{ echo 'vendor/x.py:1: E2 unused'; lint; } | grep E1"))
    assert listing.dropped == {"b.py": {"E2 unused"}}


def test_without_bash_a_pipe_still_runs(run, tmp_path, monkeypatch):
    for program in ("sh", "grep", "cat", "tee"):
        (tmp_path / program).symlink_to(shutil.which(program))
    monkeypatch.setenv("PATH", str(tmp_path))
    assert listed(run("lint | grep E3")).problems == []
    assert [problem.path for problem in listed(run("lint | grep E1")).problems] == ["a.py"]
    for tool, cause in {"false": "status 1", "mypy": "status 2", "absent 2>&1": "not found"}.items():
        with pytest.raises(UnreadableFinder, match=cause):
            listed(run(f"{tool} | grep E1"))


def test_a_filter_may_keep_only_the_summary_of_pytest(run):
    summary = "=== short test summary info ===\nFAILED a.py::test_a - no\n1 failed in 0.10s"
    listing = listed(run(f"echo '{summary}' | grep ^FAILED"))
    assert [problem.identity for problem in listing.problems] == [("a.py", "test_a")]
