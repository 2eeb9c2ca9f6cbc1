"""How often a slow check runs, and how long goals wait for it beside a serial merge queue.

Each case begins with `convoy init` in a new repository, and its agents don't run the check. The check reports
each of its runs itself, so those of `convoy init`, of the preflight and those that are killed all count. The
timeline of the runs goes to the progress output.

The full size uses a real suite. Any smaller one uses a generated project whose check sleeps for its share of
that time, and has all goals and tasks. Only scale 0 has fewer.
"""

import json
import random
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path

from codeconvoy.workers.campaigns.task_split import MIN_SIZE
from codeconvoy.workers.ecosystems.project import REPORT_FILE
from tests.bench.figures import Figure, Wrong
from tests.bench.real_projects import SLOW_SUITE, Project
from tests.bench.testbed import BenchTestbed, descendants_cpu
from tests.bench.timeline import DONE, Run, Timeline
from tests.bench.user import COMMAND_SECONDS, standing_user
from tests.support.samples.git_repos import commit, git, repository

GOALS = 30
TASKS = 100
AGENTS = 30
CHECK_SECONDS = 33
SEED = 1
SPREAD = 5
"""An agent works for a random time of up to this many durations of the check."""
TODO = "BENCH_TODO"
# An agent whose test is there already has been sent back, and mends it at once.
GOAL_AGENT = f"""set -- $(grep -o 'Add test_[0-9]* in [0-9.]* s, asserting [A-Za-z]*' | head -n 1)
if [ -e "tests/$2.py" ]; then claim=True; else claim=$7; sleep "$4"; fi
echo "def test_it(): assert $claim  # {DONE}" > "tests/$2.py"
"""
CAMPAIGN_AGENT = rf"""set -- $(sed -n 's/^- \(tests[^:]*\):.*/\1/p' | sort -u)
sleep "$(head -n 1 "$1")"
sed -i s/{TODO}/{DONE}/ "$@"
"""
GENERATED_SUITE = f"""if [ $# = 1 ]; then sleep "$1"; set -- tests/test_*.py; else shift; fi
{{
    echo '<testsuite>'
    for test; do
        failure=; grep -qs False "$test" && failure='<failure/>' && echo "$test has failed" >&2
        echo "<testcase name='$test'>$failure</testcase>"
    done
    echo '</testsuite>'
}} > {REPORT_FILE}
! grep -q '<failure' {REPORT_FILE}
"""
"""Its arguments are the seconds of a whole run, and the tests to run in place of all."""


@dataclass(frozen=True, slots=True)
class Measured:
    """What a job has cost."""

    whole_runs: int
    rechecks: int
    agents_ends: list[float]
    end: float
    """When the command has ended, on the clock of `agents_ends`."""
    check_seconds: float
    """The least of two plain runs, before and after the job."""
    how: str


def measure_one(testbed: BenchTestbed) -> Iterator[Figure]:
    """Count the runs for one sound goal."""
    measured = _Case(testbed).run_goals(count=1, red=0, spread=0)
    yield Figure("whole runs, 1 goal", measured.whole_runs, "", "goals", 1, 2, True, measured.how)


def measure_sound(testbed: BenchTestbed) -> Iterator[Figure]:
    """Count the runs for sound goals, and compare their wait with a serial queue's."""
    goals = GOALS if testbed.scale else 2
    measured = _Case(testbed).run_goals(goals, red=0)
    yield Figure("whole runs, all sound", measured.whole_runs, "", "goals", goals, 0.3, True, measured.how)
    first = min(measured.agents_ends)
    serial_end = 0.0
    for end in sorted(measured.agents_ends):
        serial_end = max(serial_end, end) + measured.check_seconds
    how = (
        "until `convoy run` has ended. The serial queue is not run, but computed from the agents' ends: it "
        f"checks each goal once, in {measured.check_seconds:.1f} s, the least of two runs outside codeconvoy"
    )
    name = "from the first agent's end to the branch"
    seconds = measured.end - first
    yield Figure(name, seconds, "s", "serial queue", serial_end - first, 1 / 3, True, how)


def measure_red(testbed: BenchTestbed, *, has_recheck: bool) -> Iterator[Figure]:
    """Count the runs if a tenth of the goals add a failing test at first."""
    goals = GOALS if testbed.scale else 2
    measured = _Case(testbed, has_recheck).run_goals(goals, red=max(1, goals // 10))
    case, aim = ("a tenth red", 0.6) if has_recheck else ("a tenth red, no report", 1.0)
    yield Figure(f"whole runs, {case}", measured.whole_runs, "", "goals", goals, aim, True, measured.how)
    if has_recheck:
        yield Figure(f"runs of recheck, {case}", measured.rechecks, "", "goals", goals)


def measure_campaign(testbed: BenchTestbed) -> Iterator[Figure]:
    """Count the runs for a campaign that has a file for each task."""
    tasks = TASKS if testbed.scale else 2
    measured = _Case(testbed).run_campaign(tasks)
    yield Figure("whole runs, a campaign", measured.whole_runs, "", "tasks", tasks, 0.3, True, measured.how)


class _Case:
    """A new repository, and one job on it."""

    def __init__(self, testbed: BenchTestbed, has_recheck: bool = True) -> None:
        self._testbed = testbed
        self._has_recheck = has_recheck
        self._repo = testbed.directory / "repo"
        self._random = random.Random(SEED)
        self._project = _create_project(testbed.scale, self._repo, has_recheck)
        self._seconds, self._cpu = self._check_clone("before", "main")
        testbed.say(f"a plain run of the check takes {self._seconds:.1f} s, and {self._cpu:.1f} s of CPU")

    def run_goals(self, count: int, red: int, spread: int = SPREAD) -> Measured:
        seconds = [self._draw_seconds(spread) for _ in range(count)]
        failing = self._random.sample(range(count), red)
        goals = [f"Add test_{n} in {seconds[n]} s, asserting {n not in failing}" for n in range(count)]
        expected = {f"tests/test_{n}.py": f"def test_it(): assert True  # {DONE}\n" for n in range(count)}
        return self._run(GOAL_AGENT, goals, expected)

    def run_campaign(self, tasks: int) -> Measured:
        texts = {
            f"tests/notes/{n}.txt": f"{self._draw_seconds(SPREAD)}\n"
            + "".join(f"{TODO} {n}/{line}\n" for line in range(MIN_SIZE))
            for n in range(tasks)
        }
        commit(self._repo, {path: text.encode() for path, text in texts.items()})
        arguments = ("--parallel", str(AGENTS), "--until", f"git grep -n {TODO} tests", "Do what is left")
        expected = {path: text.replace(TODO, DONE) for path, text in texts.items()}
        return self._run(CAMPAIGN_AGENT, arguments, expected)

    def _draw_seconds(self, spread: int) -> str:
        return f"{self._random.uniform(0, spread * self._seconds):.1f}"

    def _run(self, agent: str, arguments: Sequence[str], expected: Mapping[str, str]) -> Measured:
        directory = self._testbed.directory
        began = time.monotonic()
        argv = json.dumps(["sh", "-c", f"{agent}{directory}/shown/record agent true"])
        role = f"[roles.agent]\nkind = 'edit'\nprovider = 'agent'\nconcurrency = {AGENTS}\n"
        user = standing_user(self._testbed, directory / "user", f"{role}options.argv = {argv}\n")
        timeline = Timeline(user, directory / "shown")
        try:
            with closing(timeline), user.fleet("agent"):
                user.run(self._repo, "init", "--agent", "agent", *self._options(timeline))
                printed = user.run(self._repo, "run", "-o", "json", *arguments)
                end = time.monotonic()
        finally:
            for run in timeline.runs("agent", "whole", "recheck"):
                self._testbed.say(_describe(run, began))
        self._testbed.say(f"{end - began:7.1f} s: the job has ended")
        seconds, _ = self._check_clone("after", json.loads(printed.splitlines()[-1])["branch"])
        for path, text in expected.items():
            if not (file := directory / "after" / path).exists() or file.read_text() != text:
                raise Wrong(f"the branch lacks the work on {path}")
        return Measured(
            whole_runs=len(timeline.runs("whole")),
            rechecks=len(timeline.runs("recheck")),
            agents_ends=[run.end for run in timeline.runs("agent")],
            end=end,
            check_seconds=min(self._seconds, seconds),
            how=f"{self._project.title}, a check of {self._cpu:.0f} s of CPU; with the run in `convoy init`",
        )

    def _options(self, timeline: Timeline) -> list[str]:
        project = self._project
        options = ["--prepare", project.prepare, "--check", timeline.recorded("whole", project.check)]
        if self._has_recheck:
            options += [
                "--check-report",
                REPORT_FILE,
                "--recheck",
                timeline.recorded("recheck", project.check),
            ]
        return options

    def _check_clone(self, name: str, branch: str) -> tuple[float, float]:
        """Return the seconds and the CPU seconds of the check, which must pass in a plain clone."""
        clone = self._testbed.directory / name
        git(clone.parent, "clone", "-q", "--branch", branch, str(self._repo), name)
        _run_shell(self._project.prepare, clone)
        cpu = descendants_cpu()
        began = time.monotonic()
        _run_shell(self._project.check, clone)
        return time.monotonic() - began, descendants_cpu() - cpu


def _create_project(scale: float, repo: Path, has_report: bool) -> Project:
    if scale < 1:
        repository(repo, {"suite.sh": GENERATED_SUITE.encode(), "tests/test_old.py": b"assert True\n"})
        return Project("a generated project", "", "", f"sh suite.sh {CHECK_SECONDS * scale:.1f}")
    SLOW_SUITE.fetch(repo)
    report = f" --continue-on-collection-errors --junitxml={REPORT_FILE}" if has_report else ""
    return replace(SLOW_SUITE, check=SLOW_SUITE.check + report)


def _run_shell(command: str, clone: Path) -> None:
    done = subprocess.run(
        command, shell=True, cwd=clone, capture_output=True, text=True, timeout=COMMAND_SECONDS, check=False
    )
    if done.returncode:
        raise Wrong(f"`{command}` fails in a plain clone: {(done.stdout + done.stderr)[-2_000:]}")


def _describe(run: Run, origin: float) -> str:
    if run.kind == "agent":
        return f"{run.end - origin:7.1f} s: an agent has ended"
    return run.describe(origin)
