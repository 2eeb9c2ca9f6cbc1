"""Decides which of a user's files their agent gets, and where in its sandbox.

Only the user's own files count, as they are on the host. A tracked file or symlink never brings another file
along, and nothing is read from an agent's checkout.
"""

import json
import os
import re
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

import tomli_w

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.file_limits import parse_document
from codeconvoy.workers.coding.programs.agent_settings import AgentSettings, read_settings
from codeconvoy.workers.coding.programs.personal.committed import CommittedFiles, real_path
from codeconvoy.workers.coding.programs.personal.filters import (
    chosen_settings,
    forbidding_rules,
    is_document,
    shareable_files,
)
from codeconvoy.workers.coding.programs.personal.imports import find_imports, replace_imports
from codeconvoy.workers.coding.programs.personal.notes_index import INDEX, limit_index, with_notes
from codeconvoy.workers.coding.programs.personal.omissions import Omission
from codeconvoy.workers.coding.programs.restrictions.moved_paths import MovedPaths
from codeconvoy.workers.git.linked_worktrees import main_worktree, memory_folder
from codeconvoy.workers.presets.presets import Login, Personal

MAX_PERSONAL_BYTES = 200 * 1024**2
HOME = PurePosixPath("~")
CHECKOUT = PurePosixPath("/checkout")
_OUTSIDE = HOME / "imported"
"""The place of imported files that are neither in the user's home nor in their clone."""
OF_HOST = ".convoy-instructions"
"""The folder of a container's home with each program's `instructions` on the host, or the error there."""


class Copy(NamedTuple):
    """The content and mode of one of the user's files, as it is written into an agent's sandbox."""

    content: bytes
    mode: Mode = Mode.FILE


class PersonalCopies:
    """Reads the user's own instructions and settings for one coding agent, to copy them into a sandbox.

    They come from the user's home, and from the untracked files of the job's clone.
    """

    def __init__(
        self, personal: Personal, login: Login | None, environment: Mapping[str, str], clone: str
    ) -> None:
        """Read the files. `clone` is empty if the job's repository has no working tree here.

        Raises:
            BadInput: a settings file can't be read, or the files are too large.
        """
        self.files: dict[PurePosixPath, Copy] = {}
        """The copies, by their places below `HOME` and `CHECKOUT`."""
        self.settings: list[Mapping[str, Any]] = []
        """The whole content of each settings file, which must stay outside the sandbox."""
        self.settings_files: list[Path] = []
        """The possible paths of all settings, also the committed ones."""
        self.omissions: list[Omission] = []
        self.command_rules: list[str] = []
        """The project's files with Codex's rules that forbid a command."""
        self.unread_rules: list[str] = []
        """The files with rules of Codex that can't be copied, since they are not written as literals."""
        self.memory: PurePosixPath | None = None
        """The place of the program's notes on the clone; None if it keeps none."""
        self._personal = personal
        self._home = real_path(Path(environment.get("HOME") or "/nonexistent"))
        self.directory = login.directory_in(environment) if login else self._home / personal.directory
        self._clone = real_path(Path(clone)) if clone else None
        self._committed = CommittedFiles(self._clone, self._home)
        self._room = MAX_PERSONAL_BYTES
        self._importing = deque[tuple[Path, PurePosixPath]]()
        self._followed = set[tuple[Path, PurePosixPath]]()
        self._copy_home()
        self.variables = self._chosen_variables(environment, *(one.get("env") for one in self.settings))
        if self._clone:
            self._copy_project()
            self._copy_parents(self._clone)
            if personal.memory:
                self._copy_memory(self._clone)
            self.files |= {HOME / path: Copy(text.encode()) for path, text in personal.files.items()}
        self._follow_imports()
        if (stored := self._home / OF_HOST / personal.directory).is_file():
            of_host = decoding.from_json(stored.read_bytes(), type=dict[str, Copy] | tuple[str, str, str])
            if isinstance(of_host, tuple):
                raise BadInput(*of_host)
            self.files |= {PurePosixPath(place): copy for place, copy in of_host.items()}

    def instructions(self) -> dict[str, Copy]:
        """Return the user's instruction files and the files that they import, by their paths in the sandbox.

        Those of the project may be symlinks that leave the clone.
        """
        places = {place for _, place in self._followed}
        places.update(place for place in self.files if place.is_relative_to(CHECKOUT) and place.match("*.md"))
        return {str(place): copy for place, copy in self.files.items() if place in places}

    def below(self, root: PurePosixPath) -> dict[str, Copy]:
        files = self.files.items()
        return {str(place.relative_to(root)): copy for place, copy in files if place.is_relative_to(root)}

    def make_memory_a_rule(self) -> None:
        """Copy the index of the user's memory notes to `rules/users-notes.md` in the agent's settings folder.

        An agent whose memory is switched off can then still find those notes.
        """
        if self.memory and (index := self.files.get(self.memory / INDEX)):
            rule = f"These notes are in {self.memory}:\n\n".encode() + limit_index(index.content)
            self.files[HOME / self._personal.directory / "rules/users-notes.md"] = Copy(rule)

    def read_committed(self, file: Path) -> Mapping[str, Any]:
        """Return the settings of a file as the clone's last commit has them."""
        try:
            settings = parse_document(self._committed.read_at_head(file).removeprefix("\ufeff"), file.name)
        except ValueError:
            return {}
        return settings if isinstance(settings, dict) else {}

    def read_settings_for(self, directory: str) -> list[AgentSettings]:
        """Return the settings files that apply to an agent that starts in `directory` of the user's clone.

        The user's own file comes first, and then the project's files from the clone's root down.
        """
        path = self.directory / self._personal.settings
        files = [AgentSettings(self.with_tilde(path), read_settings(path, dict[str, Any]), is_users=True)]
        start = PurePosixPath(directory)
        for folder in (*reversed(start.parents), start) if self._clone else ():
            for path in (Path(self._clone or "", folder, name) for name in self._personal.project_settings):
                if not self._committed.redirects(path):
                    with suppress(BadInput):  # the program itself applies nothing of such a file
                        files.append(
                            AgentSettings(self.with_tilde(path), read_settings(path, dict[str, Any]))
                        )
        return files

    def move_to(self, copy: str) -> MovedPaths:
        return MovedPaths(str(self._home), str(self._clone or ""), copy)

    def read_further_settings(self) -> Iterator[Mapping[str, Any]]:
        """Yield the content of each file in the preset's `further_settings`, and its `projects.CLONE` table.

        Nothing of these files is copied into a sandbox.
        """
        for name in self._personal.further_settings:
            for folder in (self._home, self.directory):
                with suppress(BadInput):  # the program may be writing it
                    settings = read_settings(folder / name, dict[str, Any])
                    yield settings
                    yield settings.get("projects", {}).get(str(self._clone), {})

    def _copy_home(self) -> None:
        personal = self._personal
        place = HOME / personal.directory
        for file in self._find(self.directory, personal.paths):
            self._take(file, place / file.relative_to(self.directory))
        for file in self._find(self._home, personal.home_paths):
            self._take(file, HOME / file.relative_to(self._home))
        self.settings_files += (self.directory / name for name in personal.further_settings)
        if personal.settings:
            self.settings_files.append(self.directory / personal.settings)
            self._copy_settings(self.directory / personal.settings, place / personal.settings)

    def _copy_project(self) -> None:
        paths = (*self._personal.project_paths, *self._personal.project_settings)
        names = {path.partition("/")[0] for path in paths}
        for folder in self._committed.folders:
            if not any(os.path.lexists(f"{folder}/{name}") for name in names):
                continue
            for file in self._find(folder, self._personal.project_paths):
                self._take(file, self._place_of(file))
            for file in (folder / name for name in self._personal.project_settings):
                self.settings_files.append(file)
                if os.path.isfile(file) and not self._committed.holds(file):
                    self._copy_settings(file, self._place_of(file))

    def _copy_parents(self, clone: Path) -> None:
        """Copy the instructions above a clone to the user's rules, since no folder is above a checkout."""
        for depth, folder in enumerate(reversed(clone.parents)):
            for file in self._find(folder, self._personal.parent_paths):
                parts = file.relative_to(folder).parts
                if real_path(folder / parts[0]) != real_path(self.directory):  # else it came with the home
                    name = "-".join(("parent", f"{depth:02}", *parts))
                    self._take(file, HOME / self._personal.directory / "rules" / name)

    def _copy_memory(self, clone: Path) -> None:
        """Copy the user's own notes, and those of applied goals. Of two with one name, the newer counts."""
        pattern = self._personal.memory
        self.memory = HOME / self._personal.directory / pattern.format(project=_project_name(CHECKOUT))
        written_at: dict[str, float] = {}
        # All worktrees share the memory of the main one, so that replaces any of the clone's own.
        for worktree in dict.fromkeys((clone, main_worktree(clone))):
            source = self.directory / pattern.format(project=_project_name(worktree))
            for file in self._find(source, ["*"]):
                self._copy(file, self.memory / file.relative_to(source))
                written_at[str(file.relative_to(source))] = file.stat().st_mtime
        notes: dict[str, bytes] = {}
        for file in sorted(self._find(memory_folder(clone), ["*.md"]), key=os.path.getmtime, reverse=True):
            if os.path.getmtime(file) >= written_at.get(file.name, 0):
                self._copy(file, self.memory / file.name)
                notes[file.name] = self.files[self.memory / file.name].content
        if notes:
            index = self.files.get(self.memory / INDEX, Copy(b"")).content
            self.files[self.memory / INDEX] = Copy(with_notes(index, notes))

    def _find(self, folder: Path, globs: Iterable[str]) -> Iterator[Path]:
        for glob in globs:
            for matched in sorted(folder.glob(glob)):
                yield from shareable_files(matched, is_refused=self._committed.redirects)

    def _take(self, file: Path, place: PurePosixPath) -> None:
        if file.match("rules/*.rules"):
            self._copy_rules(file, place)
            return
        self._copy(file, place)
        if file.suffix == ".md" and any(part in self._personal.importing for part in place.parts):
            self._importing.append((file, place))

    def _copy(self, file: Path, place: PurePosixPath) -> None:
        if self._is_in_checkout(file, place):
            return
        self._room -= file.stat().st_size
        if self._room < 0:
            reason = (
                f"with this file, the personal setup for agents is over {MAX_PERSONAL_BYTES // 1024**2} MB"
            )
            raise BadInput(str(file), reason, "Move it away, or set the role's option personal = false")
        mode = Mode.EXECUTABLE if os.access(file, os.X_OK) else Mode.FILE
        self.files[place] = Copy(file.read_bytes(), mode)

    def _copy_rules(self, file: Path, place: PurePosixPath) -> None:
        source = file.read_bytes()
        content, is_complete = forbidding_rules(source)
        if place.is_relative_to(CHECKOUT) and (content or not is_complete):
            self.command_rules.append(self.with_tilde(file))
        if self._is_in_checkout(file, place):
            if source.decode(errors="replace").split() == self._committed.read_at_head(file).split():
                return
            # The checkout's file lacks the uncommitted rules, and can't be replaced.
            place = HOME / self._personal.directory / "rules" / f"project-{len(self.files)}.rules"
        if not is_complete:
            self.unread_rules.append(self.with_tilde(file))
        self.files[place] = Copy(content)

    def _copy_settings(self, file: Path, place: PurePosixPath) -> None:
        if self._committed.redirects(file):
            return
        settings = read_settings(file, dict[str, Any])
        self.settings.append(settings)
        chosen = chosen_settings(settings, self._personal.keys)
        if place.is_relative_to(CHECKOUT) and (variables := self._chosen_variables(settings.get("env"))):
            chosen["env"] = variables
        if not chosen:
            return
        text = tomli_w.dumps(chosen) if file.suffix == ".toml" else json.dumps(chosen, ensure_ascii=False)
        self.files[place] = Copy(text.encode())

    def _chosen_variables(self, *tables: Mapping[str, object] | None) -> dict[str, str]:
        names = self._personal.variables
        return {name: str(table[name]) for table in filter(None, tables) for name in names if name in table}

    def _follow_imports(self) -> None:
        wanted_by_repository: list[Path] = []
        while self._importing:
            file, place = self._importing.popleft()
            if (file, place) in self._followed:
                continue
            self._followed.add((file, place))
            text = os.fsdecode(file.read_bytes())
            targets = {path: target for path in find_imports(text) if (target := self._locate(path, file))}
            if self._committed.holds(real_path(file)):
                wanted_by_repository += targets.values()
            else:
                moved = {path: self._import(target, path, place) for path, target in targets.items()}
                self.files[place] = Copy(os.fsencode(replace_imports(text, moved)))
        for target in wanted_by_repository:
            if not (self._committed.holds(target) or self._place_of(target) in self.files):
                self._omit("the repository's import of", target, "import it in your own instructions")

    def _locate(self, path: str, importer: Path) -> Path | None:
        if path.startswith("~/"):
            candidates = [self._home / path.removeprefix("~/")]
        else:
            candidates = [real_path(importer).parent / path, importer.parent / path]
        return next((Path(one) for one in map(os.path.normpath, candidates) if os.path.isfile(one)), None)

    def _import(self, target: Path, path: str, importer: PurePosixPath) -> str:
        """Copy an imported file, and return the path by which the sandbox's `importer` finds it."""
        place = self._place_of(target)
        if is_document(target) and not self._committed.redirects(target):
            if place not in self.files:
                self._copy(target, place)
            self._importing.append((target, place))
        elif not self._is_in_checkout(target, place):
            self._omit("the import of", target, "if it holds no secret, copy it into a Markdown file")
            return path
        if os.path.normpath(importer.parent / path) == str(place):
            return path
        return str(place)

    def _is_in_checkout(self, file: Path, place: PurePosixPath) -> bool:
        return place.is_relative_to(CHECKOUT) and self._committed.holds(file)

    def _place_of(self, file: Path) -> PurePosixPath:
        roots = {self._clone: CHECKOUT, self.directory: HOME / self._personal.directory}
        roots.setdefault(self._home, HOME)
        for root, place in roots.items():
            if root and file.is_relative_to(root):
                return place / file.relative_to(root)
        return _OUTSIDE / file.relative_to(file.anchor)

    def _omit(self, kind: str, file: Path, remedy: str) -> None:
        self.omissions.append(Omission(kind, self.with_tilde(file), remedy))

    def with_tilde(self, path: Path) -> str:
        return str(HOME / path.relative_to(self._home) if path.is_relative_to(self._home) else path)


def _project_name(root: os.PathLike[str]) -> str:
    return re.sub(r"[^a-zA-Z\d]", "-", os.fspath(root))
