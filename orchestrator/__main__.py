"""The program `convoy`, also as `python -m codeconvoy.orchestrator`."""

import os
import sys
from pathlib import Path

lazy import pygit2
lazy from pygit2.enums import ConfigLevel

lazy from codeconvoy.orchestrator.merge_command import run
lazy from codeconvoy.orchestrator.ui.cli import main as run_any
lazy from codeconvoy.orchestrator.ui.cli import report
lazy from codeconvoy.schemas.errors import ConvoyError


def main() -> None:
    """Run the `convoy` command that the arguments name.

    `convoy merge` is run without loading the other commands: git starts it for each file, and they load
    slowly.
    """
    _ignore_unreadable_git_configuration()
    if sys.argv[1:2] != ["merge"]:
        return run_any()
    try:
        sys.exit(run(sys.argv[2:]))
    except ConvoyError as error:
        sys.exit(report(error))


def _ignore_unreadable_git_configuration() -> None:
    """Ignore the user's git configuration if it can't be read, as git itself does.

    That is so in a container that runs as another user than its image was made for. libgit2 would refuse
    every repository.
    """
    home = os.path.expanduser("~")
    try:
        Path(home, ".gitconfig").open("rb").close()
    except PermissionError:
        for level in (ConfigLevel.GLOBAL, ConfigLevel.XDG):
            pygit2.settings.search_path[level] = ""
    except OSError:
        pass  # there is none


if __name__ == "__main__":
    main()
