"""The job fields and options that are deprecated, each with what to do instead."""

from collections.abc import Mapping

NOTICES: Mapping[str, str] = {
    "together": "Leave it out: the roles of a stage work side by side, each on the newest files",
    "unsandboxed": "It is ignored: only the worker's setting CONVOY_UNSANDBOXED turns the sandbox off",
    "on_move: repair": "Write `on_move: tell`",
    "options.login": "Set CLAUDE_CODE_OAUTH_TOKEN, or use an API key",
    "convoy audit JOB": "Leave out the job: an audit always reads and counts everything",
    "convoy why --branch": "Use --at with the number in the commit's trailer Convoy-Change",
    "convoy merge --path -NAME": "Write --path=%P in the merge driver's command",
}


def warn_deprecated(name: str) -> None:
    """Log the notice. A command has no log, so Python prints the notice to stderr."""
    import logging  # not at the top: git starts `convoy merge` for each file

    logging.getLogger(__name__).warning("`%s` is deprecated. %s.", name, NOTICES[name])
