"""Reads how git reaches the remotes of a clone: its ssh command, proxies, certificates and credentials.

These settings name programs, so only those of the user's own clone are followed, on the user's own machine.
"""

import os
import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pygit2

from codeconvoy.workers.git.source import Local, Source
from codeconvoy.workers.git.transport.command import ConfigEntry, read_config
from codeconvoy.workers.machine.run_program import run_program

_KEY = re.compile(r"core\.sshcommand|ssh\.variant|(?:http|credential)\..+")
_LIST_KEY = re.compile(r".+\.(?:helper|extraheader)")
_SSH_SECONDS = 30.0


@dataclass(frozen=True, slots=True)
class Transport:
    """The settings with which git connects. The default is the worker's own configuration."""

    settings: Sequence[ConfigEntry] = field(default=(), repr=False)
    """The entries in git's order.

    They include the user's files, whose `includeIf` may depend on the clone.
    """
    directory: Path | None = None
    """The directory that relative paths in the settings start from."""
    ignored: Sequence[str] = ()
    """The names of the clone's settings that are not followed."""

    def config_file(self, *, has_token: bool) -> str:
        return "".join(_as_text(key, value) for key, value in self._entries(has_token))

    def host_name(self, destination: str) -> str:
        """Return the host that ssh connects to for `[user@]host`; empty if ssh does not report it."""
        configured = [setting.value for setting in self.settings if setting.key == "core.sshcommand"]
        command = (
            os.environ.get("GIT_SSH_COMMAND")
            or "".join(configured[-1:])
            or shlex.quote(os.environ.get("GIT_SSH") or "ssh")
        )
        if destination.startswith("-"):
            return ""
        argv = ["/bin/sh", "-c", f'{command} "$@"', "ssh", "-G", destination]
        directory = str(self.directory) if self.directory else None
        try:
            done = run_program(argv, _SSH_SECONDS, directory=directory, own_session=True)
        except OSError:  # git runs the same command next, and reports why it fails
            return ""
        match = re.search(r"(?m)^hostname ([\w.:-]+)$", done.stdout.decode(errors="replace"))
        if match:
            return match[1].lower()
        return ""

    def _entries(self, has_token: bool) -> Iterator[tuple[str, str]]:
        # git reads the user's files once more. An empty value clears the list that they have begun.
        lists = dict.fromkeys(setting.key for setting in self.settings if _LIST_KEY.fullmatch(setting.key))
        yield from ((key, "") for key in lists)
        for _, key, value in self.settings:
            # A CI system leaves its own token in such a header, which would take the place of the forge's.
            if not (has_token and value.lower().startswith("authorization:")):
                yield key, value


def read_transport(source: Source, *, follows_user: bool) -> Transport:
    """Read the settings for ssh, HTTP and credentials with which git reaches a clone's remotes.

    A mirror has none. `follows_user` means that this process runs on its user's own machine.

    Raises:
        BadInput: git's configuration is invalid.
    """
    if not isinstance(source.location, Local):
        return Transport()
    return transport_of(source.opened, follows_user=follows_user)


def transport_of(repo: pygit2.Repository, *, follows_user: bool) -> Transport:
    """Read a local repository's settings for ssh, HTTP and credentials.

    The repository's own settings can name programs. So they are only used if this process runs on its user's
    machine (`follows_user`), and that user owns the repository.
    """
    entries = [entry for entry in read_config(Path(repo.path)) if _KEY.fullmatch(entry.key)]
    if follows_user and os.stat(repo.path).st_uid == os.geteuid():
        return Transport(entries, Path(repo.workdir or repo.path))
    # The middle of a key is a URL, which may hold a password.
    names = (re.sub(r"\..*\.", ".", entry.key) for entry in entries if not entry.is_users)
    return Transport([entry for entry in entries if entry.is_users], ignored=tuple(dict.fromkeys(names)))


def _as_text(key: str, value: str) -> str:
    section, _, rest = key.partition(".")
    subsection, has_subsection, name = rest.rpartition(".")
    header = f"{section} {_quoted(subsection)}" if has_subsection else section
    return f"[{header}]\n\t{name} = {_quoted(value)}\n"


def _quoted(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") + '"'
