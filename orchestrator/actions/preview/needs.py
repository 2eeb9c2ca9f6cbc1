"""Names the git-ignored files and the environment variables that a previewed application lacks.

Also reads the files that the user shares with the application.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.checks.preflight.ignored_files import find_needed_files
from codeconvoy.workers.ecosystems.failures import find_unset_variables
from codeconvoy.workers.sandbox.toolchains.shared_files import SharedFile, place_files, read_shared_files
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

_MAX_NAMED = 5


@dataclass(frozen=True, slots=True)
class UnmetNeeds:
    """The git-ignored files and environment variables that a previewed application lacks in its sandbox.

    They are found in the application's output, in the same way as for a failed check.
    """

    clone: str = ""
    files: tuple[str, ...] = ()
    """Ignored files of the clone, by their paths in it."""
    variables: tuple[str, ...] = ()

    def after(self, output: str, tree: SnapshotTree, directory: str, shared: Sequence[str]) -> UnmetNeeds:
        """Return a copy with the missing files and variables that the application's `output` reports.

        Those found earlier stay, since a long log loses its middle.
        """
        files = _join(self.files, find_needed_files(output, tree, directory, shared))
        return replace(self, files=files, variables=_join(self.variables, find_unset_variables(output)))

    @property
    def reason(self) -> str:
        """A sentence such as "The application lacks the variable API_URL"; empty if nothing is missing."""
        names = [f"the variable {name}" for name in self.variables]
        names += (f"your ignored file {path!r}" for path in self.files)
        return f"The application lacks {' and '.join(names)}" if names else ""


def _join(known: Iterable[str], found: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys((*known, *found)))[:_MAX_NAMED]


def read_own_files(paths: Iterable[str], clone: str) -> tuple[SharedFile, ...]:
    """Read the files, such as `.env`, that the user shares with a previewed application.

    `paths` are absolute. Raise `BadInput` unless each is a small file in the clone.
    """
    files, problems = read_shared_files(paths)
    causes = [problem.cause for problem in problems]
    causes += (f"{file.source!r} is outside the clone" for file in files if not place_files([file], clone))
    if causes:
        raise BadInput("share", causes[0], f"Name a file in {clone}")
    return files
