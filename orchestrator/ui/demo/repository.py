"""Makes the git repository that the demo works on, from a package of the index, and checks results."""

import re
import shutil
import sys
import zipfile
from hashlib import sha256
from pathlib import Path

import pygit2
from pygit2.enums import FileMode

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.text.excerpts import last_words
from codeconvoy.schemas.text.paths import normalise
from codeconvoy.workers.machine.run_program import ProgramTimeout, run_program

DOWNLOAD_SECONDS = 300.0
MAX_MEMBERS = 2_000
MAX_BYTES = 64 * 1024 * 1024
"""Limit on the unpacked size of a wheel."""
_HASH = re.compile(r"--hash=sha256:([0-9a-f]{64})")
_AUTHOR = pygit2.Signature("codeconvoy demo", "demo@codeconvoy.invalid", 1_577_836_800, 0)
"""The same name and time always: the commit has the same id on every machine."""


def download(requirements: Path, directory: Path) -> Path:
    """Download the wheel that a requirements file pins by hash, unless the directory already has it.

    Raises:
        BadInput: the file does not pin exactly one hash.
        Unavailable: pip could not get it, or got something else.
    """
    hashes = _HASH.findall(requirements.read_text())
    if len(hashes) != 1:
        raise BadInput(str(requirements), f"it pins {len(hashes)} hashes", "Pin one wheel")
    if (wheel := _wheel(directory, hashes[0])) is not None:
        return wheel
    argv = [sys.executable, "-m", "pip", "download", "--quiet", "--disable-pip-version-check", "--no-input"]
    argv += ["--require-hashes", "--no-deps", "--only-binary", ":all:", "--dest", str(directory)]
    try:
        done = run_program([*argv, "--requirement", requirements], DOWNLOAD_SECONDS)
    except ProgramTimeout as late:
        raise Unavailable(
            "package index", f"no answer in {DOWNLOAD_SECONDS:.0f} s", "Check the network"
        ) from late
    wheel = _wheel(directory, hashes[0])
    if done.status or wheel is None:
        output = last_words(done.printed.strip(), 1_000)
        raise Unavailable(
            "package index", output or "pip got another file", "Check the network, and pip's index"
        )
    return wheel


def _wheel(directory: Path, digest: str) -> Path | None:
    wheels = directory.glob("*.whl")
    return next((path for path in wheels if sha256(path.read_bytes()).hexdigest() == digest), None)


def make_repository(wheel: Path, directory: Path) -> str:
    """Unpack a wheel into a new git repository with one commit on `main`. Return the commit's id.

    Raises:
        BadInput: a member's path is unsafe, or there is too much of them.
    """
    if directory.exists():
        shutil.rmtree(directory)
    repo = pygit2.init_repository(str(directory), initial_head="main")
    with zipfile.ZipFile(wheel) as archive:
        members = [member for member in archive.infolist() if not member.is_dir()]
        if len(members) > MAX_MEMBERS or sum(member.file_size for member in members) > MAX_BYTES:
            reason = f"it has over {MAX_MEMBERS} files or {MAX_BYTES:,} bytes"
            raise BadInput(wheel.name, reason, "Choose a smaller package")
        for member in members:
            # Refuses what would leave the directory, and what git or a file system could be fooled by.
            path = normalise(member.filename, wheel.name)
            target = directory / path
            target.parent.mkdir(parents=True, exist_ok=True)
            content = archive.read(member)
            target.write_bytes(content)
            repo.index.add(pygit2.IndexEntry(path, repo.create_blob(content), FileMode.BLOB))
    repo.index.write()
    message = f"Import {wheel.name}\n"
    return str(repo.create_commit("HEAD", _AUTHOR, _AUTHOR, message, repo.index.write_tree(), []))


def uncompilable(repository: Path, commit: str) -> list[str]:
    repo = pygit2.Repository(str(repository))
    failures = []
    for path, content in _files(repo, repo[commit].peel(pygit2.Tree), ""):
        try:
            compile(content, path, "exec", dont_inherit=True)
        except (SyntaxError, ValueError) as error:
            failures.append(f"{path}: {error}")
    return failures


def _files(repo: pygit2.Repository, tree: pygit2.Tree, above: str) -> list[tuple[str, bytes]]:
    files = []
    for entry in tree:
        path = f"{above}{entry.name}"
        if isinstance(entry, pygit2.Tree):
            files += _files(repo, entry, f"{path}/")
        elif isinstance(entry, pygit2.Blob) and path.endswith(".py"):
            files.append((path, entry.data))
    return files
