"""Finds out by a trial which programs the hooks need and the sandbox lacks.

Hook managers exit with 1 both for a missing program and for a refusal. A run with other file contents can't
tell the two apart, since a hook may forbid a path whatever it contains. So the hooks run again with
*stand-ins* at the end of the PATH: scripts that record their call and succeed. Every word of the failed run's
output gets a stand-in of that name. A program is missing only if its stand-in is called, and a failure that
remains has another cause. A linter that accepts a file prints nothing, whereas a formatter prints the file,
so stand-ins can do either. No stand-in can be written at an absolute path, so a trial replaces that path in
the hooks' definition.
"""

import contextlib
import os
import posixpath
import re
from collections.abc import Collection, Mapping

from codeconvoy.schemas import ids
from codeconvoy.schemas.events import Mode
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.sandbox import Sandbox

MAX_WORDS = 1_000
_FOLDER = ".convoy-stand-ins"
"""A folder in the home."""
EXTEND_PATH = f"""\
PATH="$HOME/{_FOLDER}/first:$PATH:$HOME/{_FOLDER}/bin"
if [ -d ~/{_FOLDER}/bin ]; then
  ln -sf "${{npm_config_prefix:-$HOME/.local}}"/bin/* ~/{_FOLDER}/bin
  export npm_config_prefix="$HOME/{_FOLDER}"
fi"""
"""Makes the stand-ins available. npx ignores the PATH, and looks last among npm's global programs."""
REPLACE_DEFINITIONS = f"""\
if [ -d ~/{_FOLDER}/definitions ]; then
  cp -R ~/{_FOLDER}/definitions/. .
  git diff --name-only -z | git update-index -z --assume-unchanged --stdin
fi"""
"""Installs the files that `redirect_to_stand_ins` has rewritten. Hooks must not take them for edits."""
_UNUSABLE = frozenset({"docker"})
"""Programs that can't work even if they are installed, because no sandbox reaches their daemon."""
_WORD = re.compile(r"[\w./+-]*[\w+]", re.ASCII)
_URL_FOLDER = re.compile(r"://\S*/")
"""Matches a URL up to its last part, which may name a program that could not be downloaded."""
_PROGRAM = re.compile(r"(?:(?:\.?\w[\w.-]*/)*\.?bin/)?\w[\w.+-]{0,63}")
"""Matches a name, or a path in the checkout such as `.venv/bin/ruff`."""
_ABSOLUTE_PROGRAM = re.compile(r"(?<![\w./@+])(?:/[\w.@+-]+)*/s?bin/[\w.+-]*[\w+](?![\w.+-]*/)", re.ASCII)
_PREFER_REAL = """\
IFS=:
for folder in $PATH; do
  real="$folder/${0##*/}"
  if [ -f "$real" ] && [ -x "$real" ] && [ ! "$real" -ef "$0" ]; then exec "$real" "$@"; fi
done
"""
"""A hook may append to the PATH, and a stand-in must not hide the programs there."""
_PRINT_INPUT = """
for last; do :; done
if [ -f "$last" ]; then cat -- "$last"; else timeout 1 cat; fi
exit 0"""
"""Prints the last argument's file, or else the standard input, which a hook manager may never close."""


def possible_programs(output: str) -> frozenset[str]:
    """Return the words in a hook's output that could name a program; at most the last `MAX_WORDS`."""
    found = _WORD.findall(_URL_FOLDER.sub(" ", output))
    words = dict.fromkeys(posixpath.normpath(word) for word in reversed(found))
    return frozenset([word for word in words if _PROGRAM.fullmatch(word)][:MAX_WORDS])


def absolute_programs(text: str) -> set[str]:
    return set(_ABSOLUTE_PROGRAM.findall(text))


def write_stand_ins(sandbox: Sandbox, programs: Collection[str], as_formatters: bool) -> None:
    with Directory(sandbox.home) as home, Directory(sandbox.checkout) as checkout:
        for program in programs:
            record = f"echo >~/{_record_of(program)}"
            if as_formatters:
                record += _PRINT_INPUT
            if posixpath.isabs(program):
                sandbox.add_to_library(_file_name(program), f"#!/bin/sh\n{record}\n".encode(), 0o755)
            elif "/" in program:
                with contextlib.suppress(OSError):  # without this stand-in, the failure counts as a refusal
                    if checkout.blocking_path(program) is None:
                        _write_script(checkout, program, record)
            elif program in _UNUSABLE:
                _write_script(home, f"{_FOLDER}/first/{program}", record)
            else:
                _write_script(home, f"{_FOLDER}/bin/{program}", _PREFER_REAL + record)
        home.make_folder(f"{_FOLDER}/called")


def redirect_to_stand_ins(
    sandbox: Sandbox, programs: Collection[str], command: str, definitions: Mapping[str, str]
) -> str:
    """Make the hooks call stub scripts in place of those `programs` that they name by an absolute path.

    `definitions` has the text of each file that defines hooks. Rewritten copies of these are stored in the
    sandbox's home, and the rewritten `command` is returned.
    """
    targets = {path: f"{sandbox.library}/{_file_name(path)}" for path in filter(posixpath.isabs, programs)}

    def redirect(text: str) -> str:
        return _ABSOLUTE_PROGRAM.sub(lambda path: targets.get(path[0], path[0]), text)

    with Directory(sandbox.home) as home:
        for path, text in definitions.items():
            if (redirected := redirect(text)) != text:
                home.write(f"{_FOLDER}/definitions/{path}", os.fsencode(redirected))
    return redirect(command)


def called_stand_ins(sandbox: Sandbox, programs: Collection[str]) -> frozenset[str]:
    with Directory(sandbox.home) as home:
        return frozenset(program for program in programs if home.read(_record_of(program), 1))


def _record_of(program: str) -> str:
    return f"{_FOLDER}/called/{_file_name(program)}"


def _file_name(program: str) -> str:
    """Return a plain name for a program, whose path may be long or contain `..`."""
    return ids.sha256(program.encode())


def _write_script(directory: Directory, path: str, script: str) -> None:
    directory.write(path, f"#!/bin/sh\n{script}\n".encode(), mode=Mode.EXECUTABLE)
