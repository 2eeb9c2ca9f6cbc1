"""Tries a job's `prepare` and check on the files that the job begins with."""

from codeconvoy.schemas.errors import AgentError, BadInput
from codeconvoy.schemas.results import Checked
from codeconvoy.workers.checkouts.snapshots import SnapshotTree, describe_missing
from codeconvoy.workers.tasks.diagnosis import declared_packages, diagnose_check, remedy_for_prepare
from codeconvoy.workers.tasks.ignored_files import name_ignored_files
from codeconvoy.workers.tasks.snapshot_commands import SnapshotCommands, output_of

CHECK_SECONDS = 180.0
"""A check that runs this long has shown that it starts, and agents don't wait for its end."""
REPORT_REMEDY = "Make the check write JUnit XML there, or correct or remove check_report"


def check_directory(tree: SnapshotTree, directory: str) -> None:
    """Check that a snapshot has the folder in which a job's commands start.

    Raises:
        BadInput: it has not.
    """
    if directory and not any(path.startswith(f"{directory}/") for path in tree.files):
        raise BadInput("directory", f"there is no folder {directory!r}", "Name a folder with committed files")


async def run_preflight(
    commands: SnapshotCommands,
    tree: SnapshotTree,
    prepare: str,
    check: str,
    seconds: float = CHECK_SECONDS,
    report: str = "",
) -> Checked:
    """Run `prepare`, then the check. Either may be empty. If the result is not `executed`, no job can pass.

    Raises:
        AgentError: `prepare` could not run now, and may be retried.
        BadInput: the folder in which they start does not exist.
    """
    check_directory(tree, commands.directory)
    missing = f"The checkout lacks {describe_missing(tree)}\n" if tree.missing else ""
    try:
        outcome = await commands.run(
            check or "true", tree, seconds, prepare=prepare, tests=False, report=report
        )
    except AgentError as error:
        if error.retryable:
            raise
        remedy = missing + remedy_for_prepare(prepare, error.reason)
        reason = f"prepare failed: {error.reason}"
        return Checked(passed=False, executed=False, exit_code=-1, reason=reason, remedy=remedy)
    output, code = output_of(outcome), outcome.exit_code
    executed, remedy = True, ""
    if outcome.sandbox == "none":
        executed, reason, remedy = False, f"there is no sandbox: {output}", "See `convoy doctor`"
    elif code == 0:
        reason = "the check passes" if check else "prepare succeeds"
    elif outcome.is_overruled and outcome.junit is not None and outcome.junit.problem:
        executed, reason, remedy = False, f"the check passes, but {outcome.junit.problem}", REPORT_REMEDY
    elif outcome.timed_out:
        reason = f"the check starts; it was stopped after {seconds:.0f} s, without a result"
    else:
        packages = declared_packages(tree.files, lambda path: tree.contents.read(tree.files[path].blob))
        found = diagnose_check(check, code, output, packages, is_prepared=bool(prepare))
        executed, remedy = found.has_started or outcome.tests_passed > 0, missing + found.remedy
        what = "fails before any change" if executed else "can't start"
        reason = f"the check {what} (exit status {code}): {found.cause}"
        if outcome.junit is not None and outcome.junit.problem:
            reason += f"\nWarning: {outcome.junit.problem}, so old and new failures can't be told apart"
            remedy = ". ".join(filter(None, (remedy, REPORT_REMEDY)))
    # Even a check that passes may have used another tool or mirror than the user's shell.
    reason += "".join(f"\nWarning: {problem}" for problem in commands.preparations.policy.toolchains.problems)
    checked = Checked(
        passed=code == 0, executed=executed, exit_code=code, detail=output, reason=reason, remedy=remedy
    )
    return await name_ignored_files(checked, outcome, commands, tree, prepare, check, seconds)
