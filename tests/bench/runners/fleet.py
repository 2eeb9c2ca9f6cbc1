"""Runs one case on a fleet of its own, with a process for each runner. Agents and commands only sleep.

No figure relies on codeconvoy's log or metrics, so any version can be measured: commands report their own
runs, each agent writes the time of its end into its change, and this process watches the result's branch.
"""

import json
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pygit2

from codeconvoy.workers.ecosystems.project import REPORT_FILE
from tests.bench.figures import Wrong
from tests.bench.runners.cases import FLAKE_PERIOD, Case, Measured
from tests.bench.testbed import BenchTestbed
from tests.bench.timeline import Timeline
from tests.support.processes.fleets import CORE, LOG_TAIL, ProcessFleet, executed, until
from tests.support.samples.git_repos import repository, tree_of
from tests.support.waits import WAIT_SECONDS

TESTS = 120
WORKSPACE = "shop"
BRANCH = f"refs/heads/convoy/{WORKSPACE}"
LOOK_SECONDS = 0.2
AGENT = """set -- $(grep -m 1 '^WORK ')
number=$2 seconds=$3 kind=$4 repair_seconds=$5
if [ ! -e "ends/$number" ]; then
    sleep "$seconds"
    [ "$kind" = good ] || echo broken > "values/$number"
    mkdir -p ends; date +%s.%N > "ends/$number"
elif grep -q broken "values/$number"; then
    sleep "$repair_seconds"
    echo sound > "values/$number"
else
    echo 'The change is not the cause, and stays as it is.'
fi
"""
# The flaky test is sound on the base commit, so that no job ends before it has begun.
SUITE = """if [ "$1" = --shard ]; then set -- $(seq -f test_%g "$2" "$3" {tests}); fi
passes() {{
    sleep {test_seconds}
    if [ "$1" = "{flaky_test}" ] && [ -d ends ]; then {record} flaky test ! -e {flake} || return; fi
    read -r value < "values/${{1#test_}}" && [ "$value" = sound ]
}}
status=0 cases=
for test; do
    if passes "$test"; then failure= word=ok; else failure='<failure/>' word=FAILED status=1; fi
    echo "$test $word"
    cases="$cases<testcase classname='suite' name='$test'>$failure</testcase>"
done
echo "<testsuite>$cases</testsuite>" > {report}
exit $status
"""
"""Its arguments are the names of tests, or `--shard NUMBER COUNT`."""


@dataclass(frozen=True, slots=True)
class CaseFleet:
    case: Case
    convoy: Sequence[str]
    """The command of the version that is measured."""
    fleet: ProcessFleet
    timeline: Timeline

    def wait_for_runners(self) -> None:
        """Wait until the runners have shared out their partitions."""
        until(lambda: len(self.fleet.shares("runner")) == self.case.runners, self.fleet.logs)

    def run_job(self) -> Measured:
        """Run the case's job. Its time includes the trial run of the check.

        Raises:
            Wrong: the job has failed or hangs, or the branch lacks a change or a repair.
        """
        repo = repository(self.fleet.directory / WORKSPACE, self._project_files())
        log = self.fleet.directory / "run.log"
        began = time.monotonic()
        with log.open("wb") as out:
            command = subprocess.Popen(
                [*self.convoy, "run", "--workspace", WORKSPACE, *self._arguments()],
                cwd=repo,
                env=self.fleet.environment,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
            )
        try:
            waits = self._watch(repo, command)
            seconds = time.monotonic() - began
        finally:
            command.kill()
        if command.wait():
            raise Wrong(f"the job has not succeeded: {log.read_text()[-LOG_TAIL:]}")
        goals = self.case.list_goals()
        is_broken = any(content == b"broken\n" for _, content in tree_of(repo, BRANCH).values())
        if is_broken or len(waits) < len(goals):
            raise Wrong(f"the branch lacks a change or a repair: {log.read_text()[-LOG_TAIL:]}")
        commands = sum(run.end - run.start for run in self.timeline.runs("install", "suite", "recheck"))
        return Measured([waits[goal.number] for goal in goals if not goal.is_bad], seconds, commands)

    @property
    def _flake(self) -> Path:
        """While this file exists, the flaky test fails."""
        return self.timeline.script.with_name("flake")

    def _arguments(self) -> Iterator[str]:
        yield from ("--parallel", str(self.case.goals))
        for number, seconds, is_bad in self.case.list_goals():
            kind = "bad" if is_bad else "good"
            yield f"Feature {number}\nWORK {number} {seconds:.2f} {kind} {self.case.repair_seconds:.2f}"

    def _project_files(self) -> dict[str, bytes]:
        case, recorded = self.case, self.timeline.recorded
        shard = "${CONVOY_SHARD:-1} ${CONVOY_SHARDS:-1}" if case.is_split else "1 1"
        settings = {
            "agent": "script",
            "budget": 0,
            "check": recorded("suite", f"sh suite.sh --shard {shard}"),
            "check_report": REPORT_FILE,
            "recheck": recorded("recheck", "sh suite.sh"),
        }
        if case.install_seconds:
            install = recorded("install", f"sleep {case.install_seconds}")
            settings["prepare"] = f"{install} && mkdir -p .deps && cp requirements.txt .deps"
            settings["prepare_inputs"] = ["requirements.txt"]
        suite = SUITE.format(
            tests=TESTS,
            test_seconds=f"{case.suite_seconds / TESTS:.4f}",
            flaky_test=f"test_{TESTS}" if case.has_flaky_test else "",
            record=self.timeline.script,
            flake=self._flake,
            report=REPORT_FILE,
        )
        files = {
            "convoy.toml": "".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items()),
            ".gitignore": f"{REPORT_FILE}\n.deps\n",
            "requirements.txt": "left-pad\n",
            "suite.sh": suite,
            **{f"values/{number}": "sound\n" for number in range(1, TESTS + 1)},
        }
        return {path: text.encode() for path, text in files.items()}

    def _watch(self, path: Path, command: subprocess.Popen[bytes]) -> dict[int, float]:
        """Return the wait of each goal that has reached the branch before the command's end or a deadline."""
        case = self.case
        serial_seconds = (case.goals + 10) * (case.suite_seconds + case.install_seconds)
        deadline = time.monotonic() + serial_seconds + WAIT_SECONDS
        repo = pygit2.Repository(path)
        waits: dict[int, float] = {}
        has_ended = False
        while not has_ended and time.monotonic() < deadline:
            time.sleep(LOOK_SECONDS)
            has_ended = command.poll() is not None
            if (tip := repo.references.get(BRANCH)) and "ends" in (tree := tip.peel(pygit2.Tree)):
                waits = {int(end.name): time.time() - float(end.data) for end in tree["ends"]} | waits
            if (len(self.timeline.runs("flaky")) + 1) % FLAKE_PERIOD == 0:
                self._flake.touch()
            else:
                self._flake.unlink(missing_ok=True)
        return waits


@contextmanager
def start_fleet(testbed: BenchTestbed, case: Case, convoy: Sequence[str]) -> Iterator[CaseFleet]:
    """Start the processes of a fleet. It has a cache of its own, and so shares no cores' locks."""
    role = f"[roles.script]\nkind = 'edit'\nprovider = 'agent'\nconcurrency = {case.goals}\n"
    roles = f"{role}options.argv = {json.dumps(['sh', '-c', AGENT])}\n"
    with testbed.prefix() as prefix:
        directory = testbed.directory / prefix
        fleet = ProcessFleet(
            testbed.kafka, testbed.redis, prefix, directory, roles=roles, program=executed(*convoy)
        )
        with closing(Timeline(fleet, directory / "shown")) as timeline, fleet:
            fleet.launch_shared(*(name for name in CORE if name != "runner"))
            fleet.launch("script", *(f"runner/{number + 1}" for number in range(case.runners)))
            for member in fleet.members.values():
                member.wait_ready()
            yield CaseFleet(case, convoy, fleet, timeline)
