"""Releases of small real projects, which are fetched from their registries with the usual clients."""

import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.bench.figures import Wrong
from tests.bench.user import COMMAND_SECONDS
from tests.support.samples.git_repos import git


@dataclass(frozen=True, slots=True)
class Project:
    """A project, and the shell commands that work on it."""

    title: str
    download: str
    """Runs in an empty directory, and puts the files into the directory $TO."""
    prepare: str
    check: str
    edit: str = ""
    """An agent's edit. It adds a test, so that no cache of the project's tools can skip the check."""
    ignored: str = ""
    """The lines of .gitignore, which a release lacks."""

    def fetch(self, repo: Path) -> None:
        """Create a repository with one commit."""
        repo.mkdir()
        with TemporaryDirectory() as empty:
            command = ("sh", "-ec", f'TO=$1; {self.download}; chmod -R u+w "$TO"', "sh", repo)
            done = subprocess.run(command, cwd=empty, capture_output=True, text=True, timeout=COMMAND_SECONDS)
        if done.returncode:
            raise Wrong(f"{self.title} can't be fetched: {done.stderr[-2_000:]}")
        (repo / ".gitignore").write_text(self.ignored)
        git(repo, "init", "--initial-branch=main")
        git(repo, "add", "--all")
        git(repo, "commit", "-m", self.title)


_UNPACK = 'tar -xzf ./*gz -C "$TO" --strip-components=1 --no-same-owner'
SLOW_SUITE = Project(
    "more-itertools 10.6.0",
    "python3 -m pip download -q --no-deps --no-binary more-itertools more-itertools==10.6.0; "
    f'{_UNPACK}; cd "$TO"; uv add -q --no-sync --dev pytest==8.3.4',
    "uv sync",
    "uv run --no-sync python -X dev -m pytest",
    ignored=".venv\n__pycache__\n.pytest_cache\n",
)
"""The commands are those of `convoy init`. `-X dev` is added, and raises the CPU time from 26 s to 35 s."""
PROJECTS: Mapping[str, Project] = {
    "python": Project(
        "toolz 1.0.0",
        f"python3 -m pip download -q --no-deps --no-binary toolz toolz==1.0.0; {_UNPACK}",
        "python3 -m venv .venv && .venv/bin/pip install -q pytest==8.3.4",
        ".venv/bin/python -m pytest -q --doctest-modules toolz",
        "echo 'def test_it(): assert True' > toolz/tests/test_{name}.py",
        ".venv\n__pycache__\n.pytest_cache\n",
    ),
    "node": Project(
        "minimist 1.2.8",
        # Its other tools for development are not needed by its tests.
        f'npm pack -s minimist@1.2.8; {_UNPACK}; cd "$TO"; rm -f .npmrc; '
        "npm pkg delete devDependencies scripts; "
        "npm install -s --package-lock-only --save-dev tape@5.9.0",
        "npm ci -s --no-audit",
        "npx tape 'test/*.js'",
        """echo "require('tape')('it', (t) => t.end());" > test/{name}.js""",
        "node_modules\n",
    ),
    "go": Project(
        "google/uuid 1.6.0",
        "go mod download github.com/google/uuid@v1.6.0; "
        'cp -r "$(go env GOMODCACHE)/github.com/google/uuid@v1.6.0/." "$TO"',
        "go mod download",
        "go test ./...",
        """echo 'package uuid; import "testing"; func Test_{name}(t *testing.T) {{}}' > {name}_test.go""",
    ),
    "rust": Project(
        "semver 1.0.23",
        "cargo init -q --name fetch; cargo add -q semver@=1.0.23; cargo vendor -q; "
        'cp -r vendor/semver/. "$TO"; cd "$TO"; rm .cargo-checksum.json; cargo generate-lockfile -q',
        "cargo fetch -q --locked",
        "cargo test -q --locked --lib --tests",
        "echo '#[test] fn it() {{}}' > tests/{name}.rs",
        "target\n",
    ),
}
