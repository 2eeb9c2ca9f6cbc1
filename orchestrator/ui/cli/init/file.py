"""Writes the convoy.toml of `convoy init`, and prints what its check tests and leaves out."""

import json
import os
import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import msgspec
import typer

from codeconvoy.orchestrator.actions.project.detection import missing_accounts
from codeconvoy.orchestrator.fleet.client_records import current_audience
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.common import is_interactive, print_line, print_note, stdout
from codeconvoy.orchestrator.ui.cli.init.agent import describe_budget
from codeconvoy.orchestrator.ui.cli.init.trial import DetectedSetup, SetupTrial
from codeconvoy.orchestrator.ui.cli.terminal.cells import NAME_WIDTH
from codeconvoy.orchestrator.views.coverage import command_rows, trial_rows
from codeconvoy.schemas.default_budget import DEFAULT_USD
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.command import AGENT_SETUP
from codeconvoy.schemas.parts.project_setup import ProjectSettings, ProjectSetup
from codeconvoy.schemas.text.file_limits import MAX_PROJECT_BYTES
from codeconvoy.workers.ecosystems.catalog import default_inputs
from codeconvoy.workers.project_settings.defaults import (
    FILE_NAME,
    Comments,
    JobDefaults,
    parse_defaults,
    render_defaults,
    render_entries,
)

OTHER_WAYS = (
    f"Let an agent find the commands with {AGENT_SETUP}, or give --prepare and --check "
    '(--prepare "" installs nothing)'
)
_TABLE_START = re.compile(r"(?m)^(?=\[)")
_KEY_START = re.compile(r"(?m)^(?=[ \t]*[a-z_][\w.]*[ \t]*[=:])")


class ReplacedFile(NamedTuple):
    """The convoy.toml that `convoy init` is about to replace. It may be missing or invalid."""

    path: Path
    content: bytes
    defaults: JobDefaults
    invalid: tuple[str, ...] = ()
    """The text of each setting that can't be read."""

    def kept_budget(self) -> float | None:
        """Return the budget for the new file. 0 is no limit, and None leaves the budget to the fleet.

        Raises:
            BadInput: the file's budget can't be read, and the default may be higher than what was meant.
        """
        if any(setting.lstrip().startswith("budget") for setting in self.invalid):
            raise BadInput(os.path.relpath(self.path), "its budget can't be read", "Give one with --budget")
        return self.defaults.budget if self.content else DEFAULT_USD


def read_replaced(path: Path) -> ReplacedFile:
    content = b""
    if path.is_file():
        with suppress(OSError), path.open("rb") as file:
            content = file.read(MAX_PROJECT_BYTES)
    try:
        return ReplacedFile(path, content, parse_defaults(path, content))
    except BadInput:
        return _read_each_setting(path, content)


def _read_each_setting(path: Path, content: bytes) -> ReplacedFile:
    """Keep the valid settings of an invalid file, so that one typo costs no budget and no `protect`."""
    top, *tables = _TABLE_START.split(content.decode(json.detect_encoding(content), "replace"))
    valid = ""
    invalid = []
    for setting in (*_KEY_START.split(top), *tables):
        try:
            parse_defaults(path, (valid + setting).encode())
            valid += setting
        except BadInput:
            invalid.append(setting)
    return ReplacedFile(path, content, parse_defaults(path, valid.encode()), tuple(invalid))


def write_detected(
    old: ReplacedFile, setup_trial: SetupTrial, detected: DetectedSetup, *, advises_agent: bool
) -> None:
    detected.require_start(f"{OTHER_WAYS}; --no-preflight writes the file without trying them")
    setup_trial.report(detected)
    chosen = setup_trial.split_slow_commands(detected.defaults)
    rows = list(command_rows(ProjectSettings.of(chosen)))
    if detected.defaults.check and not detected.result.timed_out:
        rows += trial_rows(detected.setup, detected.result.detail)
    if advises_agent:
        rows.append(
            ("advice", f"if CI tests more, let an agent write the file: convoy init --force {AGENT_SETUP}")
        )
    write_defaults(old, chosen, rows)


def write_tried(old: ReplacedFile, proposed: JobDefaults, setup: ProjectSetup) -> None:
    """Print the settings that an agent has found and tried, and write them to convoy.toml.

    At a terminal the user is asked first, if they differ from the old file's. Exit with 1 if the user
    declines.
    """
    tested = (setup.settings.check, setup.settings.check_report)
    fitting = (
        known.recheck for known in (old.defaults, proposed) if (known.check, known.check_report) == tested
    )
    recheck = next(filter(None, fitting), "")
    chosen = msgspec.structs.replace(proposed, recheck=recheck, **msgspec.structs.asdict(setup.settings))
    text = "".join(entry for _, entry in render_entries(chosen, setup.comments))
    print_line(f"\n{text}")
    _print_rows(trial_rows(setup))
    must_ask = is_interactive() and setup.settings != ProjectSettings.of(old.defaults)
    if must_ask and not typer.confirm(f"Write this {FILE_NAME}?", default=True, err=True):
        print_note("Nothing was written. The same command offers these settings again, at no cost")
        print_note(
            f"To change them, accept them, then edit the file or run: convoy init --force {AGENT_SETUP}"
        )
        raise typer.Exit(1)
    write_defaults(old, chosen, (), setup.comments)


def write_defaults(
    old: ReplacedFile, chosen: JobDefaults, rows: Iterable[tuple[str, str]], comments: Comments | None = None
) -> None:
    """Write the settings `chosen` to convoy.toml atomically, and print `rows` and the next command.

    A symlink that came with the repository is replaced, not followed. Raise `BadInput` if the file has
    changed since `old` was read.
    """
    path = old.path
    name = os.path.relpath(path)
    if read_replaced(path).content != old.content:
        reason = "it has changed during the setup, so it was not replaced"
        raise BadInput(name, reason, "Copy any settings above into it, or replace it with --force")
    new = path.with_name(f".{path.name}.{os.getpid()}")
    try:
        with new.open("x", encoding="utf-8") as file:
            file.write(render_defaults(chosen, comments))
        new.replace(path)
    except (OSError, UnicodeError) as error:
        new.unlink(missing_ok=True)
        raise BadInput(name, f"it can't be written: {error}", "Check the folder and the options") from error
    if not chosen.check:
        print_note("Warning: there is no check, so the work of agents is not tested. Set one with --check")
    if chosen.prepare and not (chosen.prepare_inputs or default_inputs(chosen.prepare)):
        print_note(
            "Note: `prepare` will run again after every edit. List the files that it reads in prepare_inputs"
        )
    stdout().print(plain(f"Wrote {name}, for {', '.join(chosen.agents)} {describe_budget(chosen.budget)}"))
    _print_rows(rows)
    kept = set(render_entries(chosen))
    lost = "".join(text for key, text in render_entries(old.defaults) if (key, text) not in kept)
    _print_rows(("replaced", line) for line in lost.splitlines())
    _print_rows(("invalid", line) for setting in old.invalid for line in setting.strip().splitlines())
    lead = "Next"
    for missing in missing_accounts(load_settings(), chosen.agents):
        print_line(f"{missing.reason}.\n{lead}: {missing.remedy}")
        lead = "Then"
    stdout().print(f'{lead}: {current_audience().program} run "your first goal" "your second goal"')


def _print_rows(rows: Iterable[tuple[str, str]]) -> None:
    for name, value in rows:
        stdout().print(f"{name:<{NAME_WIDTH}}{plain(value)}", soft_wrap=True)
