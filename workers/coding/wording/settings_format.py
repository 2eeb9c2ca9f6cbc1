"""The settings that a coding agent writes for a project: the instructions, and their validation."""

from collections.abc import Sequence
from typing import Annotated

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.named_checks import validate_named_checks
from codeconvoy.schemas.parts.project_setup import ProjectSettings
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.file_limits import MAX_SETTINGS_BYTES, check_size, parse_document
from codeconvoy.workers.checks.check_setup import check_prepare_inputs, check_reporting
from codeconvoy.workers.checks.preflight.settings_trial import TRIAL_SECONDS, PlantedBug
from codeconvoy.workers.coding.wording.first_message import Briefing, paragraphs, project_notes
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.ecosystems.project import REPORT_FILE
from codeconvoy.workers.project_settings.comments import read_comments
from codeconvoy.workers.sandbox.services.ready_made import service_problems

SETTINGS_FILE = "convoy.toml"
MAX_TRIALS = 6
LOG_FILE = "convoy-trial.log"

_REQUEST = f"""\
Find out how this project is installed and tested, and write that to ~/{SETTINGS_FILE}, in your home \
folder. Later, each change of other coding agents must pass these commands. Read the CI configuration \
first: the check should run the same tests, including those that need a database. That file is your only \
result. Your edits of the project are discarded, so the commands can't use any other file that you \
write."""
_REFERENCE = f"""\
The file has only these keys. Commands are run by /bin/sh in your starting folder, in a fresh clone, \
without root.

```toml
# Installs the dependencies, and generates files. It has a network, but no services. The files that it
# creates in the clone and the home folder are kept for the check; its variables and /tmp are not.
prepare = "python3 -m venv .venv && .venv/bin/pip install -r requirements.txt"
# Globs of all files that the result of `prepare` depends on. Without them, it runs again after every
# change.
prepare_inputs = ["requirements.txt"]
# Runs the migrations and the tests, with only localhost as its network. It must end by itself within
# {TRIAL_SECONDS / 60:.0f} minutes. Instead, `check.NAME = "…"` lines run side by side, each in its own clone.
check = "export APP_ENV=test && .venv/bin/alembic upgrade head && .venv/bin/pytest --junitxml={REPORT_FILE}"
# A glob of the JUnit XML files that the check writes in the clone, also when tests fail. If the test runner
# can't write them, install a reporter or converter in `prepare`.
# For `go test -v`, `cargo test --no-fail-fast` and `unittest -v`, write "-": their output is the report.
check_report = "{REPORT_FILE}"

# Servers that start empty, on localhost, before each run of the check. `postgres`, `mariadb` (also for
# MySQL) and `redis` are ready-made, on their usual ports. The check gets all `variables`. For these three,
# a URL among them also creates its user, password and database.
[services.postgres]
variables.DATABASE_URL = "postgresql://app:secret@127.0.0.1:5432/app_test"

[services.mail]  # any other server
start = "python3 tests/fake_mail.py --port 8025"  # stays in the foreground
ready = "curl -fs localhost:8025"

[trial]  # is for the trial and the user, and is not kept in the file
# A small bug for the trial to plant outside the tests, in database code if there is any. `old` must occur
# once. The code must still build and start, so that a test runs and fails.
bug = {{ file = "shop/orders.py", old = "total += price", new = "total -= price" }}
# The tests and checks that CI runs and your check does not, each with its reason, in one short line.
not_covered = ["the browser tests: they need Chromium"]
# The programs, or versions of programs, that this machine lacks for them.
missing_programs = ["chromium"]
```"""
_RULES = f"""\
When you end your turn, the file is tried: `prepare` and the check must pass from scratch, no more tests \
may be skipped than pass, and the bug must make one of those fail. If not, you get the output, and can \
correct the file. You have {MAX_TRIALS} trials, so you need not run everything yourself. No service runs in \
your own shell.

* The commands must not change the project's code or tests, or hide failures. Leave out only tests that \
can't pass here, and list them in `not_covered`.
* The check must exit with an error if any test runner does, also before a pipe or a converter: \
`RUNNER > /tmp/out; status=$?; CONVERTER < /tmp/out; exit $status`.
* The check must leave no file that git does not ignore, or other agents would commit it. Prefer \
variables to a file such as `.env`; if the project needs the file, create it in `prepare`. \
The name {REPORT_FILE} is ignored in any folder. For other \
output, use /tmp, or a new folder in which `prepare` writes `*` to a `.gitignore`.
* Install only packages from languages' registries. Docker can't run. If the machine lacks a compiler, \
runtime, server or browser, don't download or imitate it: list it in `missing_programs`.
* Your comments are kept for the user. Explain what is unusual, and don't copy those of the example.
* After a failed trial, ~/{LOG_FILE} has the whole output of its commands.
* Both commands run many times in each job, so keep them quick. Run each test once, on one database, \
without coverage or a race detector. Leave linters and builds to CI, unless they take only seconds.
* With several `check.NAME` lines, each has its own services, and only tests need a report.
* Leave deployments, uploads, and the same tests on other systems or versions out of both lists.
* The ready-made MariaDB accepts any login, and has no `CREATE USER` or `GRANT`.
* If no test can run here, write only `[trial]`, with `not_covered` and `missing_programs`."""

_Lines = Annotated[tuple[Annotated[str, msgspec.Meta(max_length=300)], ...], msgspec.Meta(max_length=12)]


class TrialNotes(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The `[trial]` table of the settings file that an agent writes for a project.

    It lists the tests that the check leaves out, the programs that the machine lacks, and a bug to plant,
    which the check must catch.
    """

    not_covered: _Lines
    missing_programs: _Lines = ()
    bug: PlantedBug | None = None


class _WrittenSettings(ProjectSettings, frozen=True, kw_only=True):
    trial: TrialNotes


def settings_message(task: Task, briefing: Briefing, attempts: Sequence[str]) -> str:
    return paragraphs(_REQUEST, project_notes(task, briefing), _REFERENCE, _RULES, *attempts)


def attempt_message(origin: str, settings: ProjectSettings, fault: str) -> str:
    """Return a text that tells the agent which settings were tried before, and why they failed.

    `origin` names their source at the start of a sentence, as in "The user's file".
    """
    values = {key: value for key, value in msgspec.to_builtins(settings).items() if value}
    tried = f"these settings (as JSON): {msgspec.json.encode(values).decode()}" if values else "no settings."
    return f"{origin} gave {tried}\nThat was not enough: {fault}"


def refusal_message(fault: str, output: str) -> str:
    shown = f"From the output, which is in ~/{LOG_FILE}:\n{output}" if output else ""
    return paragraphs(f"The settings are not accepted: {fault}", shown, f"Correct ~/{SETTINGS_FILE}.")


def parse_settings(content: bytes | None, directory: str) -> tuple[ProjectSettings, TrialNotes]:
    """Read an agent's file. Settings without a check mean that it has given up.

    Raises:
        BadInput: the file is missing or not valid.
    """
    if content is None:
        raise BadInput(SETTINGS_FILE, "your home folder has no such file", "Write it there")
    try:
        text = check_size(content, MAX_SETTINGS_BYTES).decode("utf-8-sig")
        written = decoding.convert(parse_document(text, "toml"), _WrittenSettings)
    except (ValueError, msgspec.ValidationError) as error:
        raise BadInput(SETTINGS_FILE, str(error), "Use TOML, with the keys of the example") from error
    if rb"\u0000" in msgspec.json.encode(written):
        raise BadInput(SETTINGS_FILE, "it holds a zero byte", "Leave it out")
    notes = written.trial
    settings = ProjectSettings.of(written)
    if settings != ProjectSettings() or not (notes.not_covered or notes.missing_programs):
        _validate(settings, notes, directory)
    return settings, notes


def parse_comments(content: bytes, redact: Redact) -> dict[str, tuple[str, ...]]:
    """Return the TOML comments of an agent's valid settings file by their keys, without secrets.

    Those of the `[trial]` table are left out, since that table is not kept.
    """
    comments = read_comments(content.decode("utf-8-sig"))
    kept = (key for key in comments if key.partition(".")[0] != "trial")
    return {key: tuple(map(redact, comments[key])) for key in kept}


def _validate(settings: ProjectSettings, notes: TrialNotes, directory: str) -> None:
    required = {"check": settings.check, "check_report": settings.check_report, "trial.bug": notes.bug}
    for key, value in required.items():
        if not value:
            raise BadInput(key, "it is missing", "The trial needs it to show that tests run")
    if isinstance(settings.check, dict):
        validate_named_checks(settings.check)
    check_reporting(settings.check, settings.check_report, "", directory)
    check_prepare_inputs(settings.prepare, settings.prepare_inputs, directory)
    for problem in service_problems(settings.services):
        raise problem
