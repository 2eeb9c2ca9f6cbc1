"""The commands and messages of Node's tools, as parts of the patterns that read a command's output."""

SCRIPT_RUNNERS = "npm|pnpm|yarn|bun|(?:npx )?turbo"
"""The programs that run a package's script, and pass on its exit status."""
IN_EACH_PACKAGE = (
    r"\bp?npm\b[^|;&]*\s(?:-r|--recursive|--filter|-ws|--workspaces)\b|\b(?:turbo|lerna|nx|yarn workspaces)\s"
)
"""A command that runs in several packages of a workspace."""
ERROR = "npm (?:error|ERR!)"
"""The start of each line of an error."""
SCRIPT_FAILED = (
    rf"{ERROR} (?:Lifecycle script|code \d|path |workspace |location |command )"
    r"|error Command failed with exit code|\W*ELIFECYCLE"
)
"""The start of a line that only repeats that a script has failed."""
WARNING = r"\W*npm (?:warn|notice)|\(node:\d+\) |\(Use `node "
"""The start of a line that reports no failure."""
STOPPED_EARLY = r"ERR_PNPM_RECURSIVE_\w+_FIRST_FAIL"
"""The error of a command that has skipped the remaining packages after a failure."""
FOLDER_PREFIX = r"(\S+) \S+[:$](?: |$)"
"""The label that pnpm puts before a package's lines. The group is the package's folder."""
NAME_PREFIX = r"([^\s:]+):\S+:(?: |$)"
"""The label that Turborepo puts before a package's lines. The group is the package's name."""
SCRIPT_HEADING = r"> (?:(\S+)@\S* \S+(?: /.*)?|\S+)"
"""The heading that npm prints before a script. The group names the package, if that has a version."""
