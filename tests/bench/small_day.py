"""A small day in a real project, beside a script that tests each change in one warm clone.

`convoy init` sets the project up. The first job has three goals, of which one fails a test until its agent is
told. After `convoy apply`, a second job has one goal. The agents take no time. The script tests the same five
changes one after the other, and ends each job with an install and a run in a fresh clone.

On a sound day no goal fails, so there are four changes.
"""

import shlex
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path

from codeconvoy.workers.project_settings.defaults import (
    FILE_NAME,
    JobDefaults,
    read_defaults,
    render_defaults,
)
from codeconvoy.workers.sandbox.bubblewrap import CHECKOUT_PATH
from tests.bench.figures import Figure, Wrong
from tests.bench.real_projects import PROJECTS, Project
from tests.bench.testbed import BenchTestbed
from tests.bench.timeline import Run, Timeline
from tests.bench.user import COMMAND_SECONDS, User
from tests.bench.waiting import ROLES
from tests.support.samples.git_repos import git

NOTES = "NOTES.txt"
MENDED = "MENDED.txt"


class Stopwatch(dict[str, float]):
    """The seconds of each part of a day."""

    def __init__(self, say: Callable[[str], None]) -> None:
        super().__init__()
        self._say = say

    @contextmanager
    def timing(self, part: str) -> Iterator[None]:
        began = time.monotonic()
        yield
        self[part] = time.monotonic() - began
        self._say(f"{part}: {self[part]:.0f} s")

    def __str__(self) -> str:
        return ", ".join(f"{part} {seconds:.0f} s" for part, seconds in self.items())


def measure(language: str, testbed: BenchTestbed, *, is_sound: bool = False) -> Iterator[Figure]:
    project = PROJECTS[language]
    if is_sound:
        project = replace(project, breaking_edit="")
    repo = testbed.directory / language
    project.fetch(repo)
    script = Stopwatch(testbed.say)
    _by_hand(project, repo, testbed.directory, script)
    ours = Stopwatch(testbed.say)
    user = User(testbed.directory / "user", ROLES)
    with closing(Timeline(user, testbed.directory / "timeline")) as timeline:
        began = _with_convoy(project, repo, user, timeline, ours)
    runs = [run for run in timeline.runs() if run.start >= began]
    report_runs(testbed, runs, began)
    _test_fresh_clone(project, repo, testbed.directory / "result")
    yield Figure(
        f"{language}: two sound jobs" if is_sound else f"{language}: two small jobs",
        ours["first job"] + ours["second job"],
        "s",
        "script",
        script["warm runs"] + 2 * script["fresh clone"],
        how=f"{project.title}. codeconvoy: {ours}; after init, {describe_runs(runs)}. The script: {script}",
    )


def report_runs(testbed: BenchTestbed, runs: Iterable[Run], began: float) -> None:
    for run in runs:
        times = f"{run.start - began:6.1f} to {run.end - began:6.1f} s"
        testbed.say(f"{times}  {_kind_of(run)}, status {run.status}")


def describe_runs(runs: Iterable[Run]) -> str:
    """Return the number and the total time of the runs of each kind."""
    seconds = defaultdict[str, list[float]](list)
    for run in runs:
        seconds[_kind_of(run)].append(run.end - run.start)
    return ", ".join(f"{len(each)} x {kind} {sum(each):.0f} s" for kind, each in sorted(seconds.items()))


def _kind_of(run: Run) -> str:
    command, _, folder = run.kind.partition(":")
    if not folder:
        return command
    if folder == CHECKOUT_PATH:
        return f"{command} (warm)"
    return f"{command} (from scratch)"


def _by_hand(project: Project, repo: Path, directory: Path, watch: Stopwatch) -> None:
    """Do the day with a script. Its first clone fills the user's caches, as `convoy init` fills ours."""
    warm = directory / "warm"
    _test_fresh_clone(project, repo, warm)
    test = f"({project.check})"
    with watch.timing("warm runs"):
        shell(warm, f"{project.sound_edit} && ! git diff --quiet && {test} && git add -u")
        if project.breaking_edit:
            shell(warm, f"{project.breaking_edit} && ! {test} && git checkout -q .")
        for note in ("first", "mended", "second"):
            shell(warm, f"echo {note} >> {NOTES} && {test}")
    with watch.timing("fresh clone"):
        _test_fresh_clone(project, repo, directory / "fresh")


def _test_fresh_clone(project: Project, repo: Path, clone: Path) -> None:
    git(repo, "clone", str(repo), str(clone))
    shell(clone, f"({project.prepare}) && {project.check}")


def shell(folder: Path, script: str) -> None:
    done = subprocess.run(
        ("sh", "-c", script), cwd=folder, capture_output=True, text=True, timeout=COMMAND_SECONDS
    )
    if done.returncode:
        raise Wrong(f"`{script}` has failed in {folder.name}: {(done.stdout + done.stderr)[-2_000:]}")


def _with_convoy(project: Project, repo: Path, user: User, timeline: Timeline, watch: Stopwatch) -> float:
    """Do the day on a standing fleet. Return the start of the first job, on the monotonic clock."""
    with watch.timing("init"):
        set_up(repo, user, timeline)
    base = git(repo, "rev-parse", "HEAD").strip()
    take_back = f"git apply -R UNDO; rm UNDO; echo Mended > {MENDED}"
    mending = f"if [ -e UNDO ]; then {take_back}; else {project.breaking_edit}; git diff > UNDO; fi"
    if not project.breaking_edit:
        mending = f"echo Sound > {MENDED}"
    with user.fleet("script"):
        began = time.monotonic()
        with watch.timing("first job"):
            user.run(repo, "run", f"RUN {project.sound_edit}", f"RUN {mending}", f"RUN echo One > {NOTES}")
        with watch.timing("apply"):
            user.run(repo, "apply")
        with watch.timing("second job"):
            user.run(repo, "run", f"RUN echo Two >> {NOTES}")
        user.run(repo, "apply")
    changed = set(git(repo, "diff", "--name-only", base, "HEAD").split())
    if len(changed) != 3 or not changed > {NOTES, MENDED} or (repo / NOTES).read_text() != "One\nTwo\n":
        raise Wrong(f"main does not have exactly the four goals: {', '.join(sorted(changed))}")
    return began


def set_up(repo: Path, user: User, timeline: Timeline, *, wraps_check: bool = True) -> JobDefaults:
    """Let `convoy init` detect the commands, make them report their runs, and let it try them.

    Return the settings as they were detected.
    """

    def recorded(kind: str, command: str) -> str:
        if command:
            return timeline.recorded(f'"{kind}:$PWD"', f"sh -c {shlex.quote(command)} sh")
        return ""

    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    user.run(repo, "init", "--agent", "script", "--no-preflight")
    found = read_defaults(repo / FILE_NAME)
    assert isinstance(found.check, str), "--check can't record the named checks of several projects"
    recheck = found.recheck
    if recheck and "$@" not in recheck and "$*" not in recheck:
        recheck += ' "$@"'
    options = {
        "--prepare": recorded("install", found.prepare),
        "--check": recorded("check", found.check) if wraps_check else found.check,
        "--check-report": found.check_report,
        "--recheck": recheck and f'{recorded("recheck", recheck)} "$@"',
    }
    # `init --force` keeps the inputs of a `prepare` that stays the same.
    reporting = found.overridden(prepare=options["--prepare"], prepare_inputs=found.prepare_inputs)
    (repo / FILE_NAME).write_text(render_defaults(reporting))
    given = (f"{option}={value}" for option, value in options.items() if value)
    user.run(repo, "init", "--agent", "script", "--force", *given)
    git(repo, "add", FILE_NAME)
    git(repo, "commit", "-m", "Set up convoy")
    return found
