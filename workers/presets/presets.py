"""How each coding agent is run: its command line, its environment, its events and its files."""

import base64
import glob
import json
import re
import shlex
import tomllib
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache
from importlib.resources import files
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.presets.event_paths import EventPaths

Api = Literal["anthropic", "openai", "gemini"]


class Login(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The login of a subscription, with which a program needs no key."""

    directory: str
    """The directory of the login, relative to the program's home."""
    variable: str
    """The environment variable that overrides `directory`."""
    token: str
    """The variable for the token that the vendor offers for unattended use."""
    servers: tuple[str, ...]
    """The URLs that the program calls with that token."""
    remedy: str
    """How a user without a key sets up a subscription."""
    consent: str = ""
    """The variable by which a user lets agents use their login; empty if the vendor does not allow that."""
    files: tuple[str, ...] = ()
    """The files of that directory that hold the login."""
    check: tuple[str, ...] = ()
    """Arguments with which the program exits with status 0 if it is logged in."""
    renew: str = ""
    """The command that logs in."""

    def directory_in(self, environment: Mapping[str, str]) -> Path:
        """Return the program's directory for the user who has these environment variables."""
        home = Path(environment.get("HOME") or "/nonexistent")
        return Path(environment.get(self.variable) or home / self.directory)


class OmittedSetting(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A personal setting that agents don't get, since it holds secrets or needs the user's machine."""

    key: str
    """The setting's place in a settings file, in JMESPath."""
    remedy: str
    project_file: str = ""
    """The committed file whose entries replace personal ones of the same names."""


class Personal(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Lists the user's own files and settings that a coding agent gets. None of them may hold credentials."""

    directory: str
    """The directory of these files, relative to the program's home."""
    paths: tuple[str, ...]
    """Globs for files and folders of that directory."""
    home_paths: tuple[str, ...] = ()
    """Files and folders, relative to the home."""
    settings: str = ""
    """A JSON or TOML file of the directory, of which only `keys` are taken."""
    keys: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    """The variables that are copied from the environment, and from the table `env` of the settings."""
    project_paths: tuple[str, ...] = ()
    """Files and folders in any folder of the user's clone. They are copied unless git tracks them."""
    project_settings: tuple[str, ...] = ()
    """Settings files in those folders, of which only `keys` and `variables` are taken."""
    parent_paths: tuple[str, ...] = ()
    """Instructions in the folders above the clone. They are copied to the folder `rules` of `directory`."""
    memory: str = ""
    """The folder of `directory` with the program's notes on a {project}."""
    importing: tuple[str, ...] = ()
    """The names of the files and folders whose Markdown can import files with `@path`."""
    files: Mapping[str, str] = {}
    """Files of the home without which the program would not load the copies."""
    further_settings: tuple[str, ...] = ()
    """Settings files of the home or of `directory` that are only searched for the `omitted` settings."""
    omitted: Mapping[str, OmittedSetting] = {}
    """The settings that stay behind, by the name that users are shown."""
    runs_committed_hooks: bool = False
    """Whether an agent runs the hooks in a project's committed settings."""
    guards_remedy: str = ""
    """How to replace a guard that an agent can't get."""
    irrelevant: tuple[str, ...] = ()
    """Globs for the keys, and for variables as `env.NAME`, that an agent does not miss."""
    variable_prefixes: tuple[str, ...] = ()
    """The prefixes by which the program's variables are found in the user's shell."""
    session_variable: str = ""
    """Set in a shell that the program has started. Its variables there are not the user's settings."""


class Instructions(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Where a program takes standing instructions, apart from its messages."""

    arguments: tuple[str, ...] = ()
    """Arguments with the instructions as {text}, a quoted string, or in the file {path}."""
    option: str = ""
    """The option that `arguments` set. If the user has set it too, `files` are used instead."""
    settings: str = ""
    """A file of the home and of the project in which the user can set that option."""
    files: tuple[str, ...]
    """Files of the home. The instructions are appended to the first that has content, or else the last."""


class Preset(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How one coding agent, such as Claude Code, is run: its command line, environment, files and events.

    The strings hold placeholders such as `{message}`, which `presets.toml` explains.
    """

    title: str
    program: str
    install: str = ""
    """The command that installs it with a package manager. npm 12 runs only the scripts that it allows."""
    installer: str = ""
    """The command that runs its vendor's own installer."""
    api: Api = "openai"
    """The API by which the program calls its model."""
    argv: tuple[str, ...]
    choose: tuple[str, ...] = ()
    """The arguments that select the role's model, if it names one. Empty if the program has no default."""
    connect: tuple[str, ...] = ()
    """The arguments that point the program at the worker's proxy. They are not used with a login."""
    offline: tuple[str, ...] = ()
    """Arguments that turn its web search off."""
    resume: tuple[str, ...] = ()
    """The arguments that resume a session; empty if the program always starts a new one."""
    stdin_line: str = ""
    environment: Mapping[str, str] = {}
    files: Mapping[str, str] = {}
    """The contents of the files to write, by their paths in the program's home."""
    session: str = ""
    """A glob for the program's session files, relative to its home."""
    events: EventPaths | None = None
    """How the program's JSON events are read; None if its output is plain text."""
    login: Login | None = None
    """The program's login for subscriptions; None if it needs a key."""
    personal: Personal | None = None
    instructions: Instructions | None = None
    """Where the program takes standing instructions; None if they go into its first message."""
    managed: Literal["", "claude-code", "codex"] = ""
    """The folder of /etc with the rules that an administrator has set for the program."""
    managed_on_macos: str = ""
    """The path of that folder on macOS, if it is not in /etc."""
    held_back: tuple[str, ...] = ()
    """The project's files that can make the program run a command, as `.gitignore` patterns in lower case.

    `convoy open` holds back an agent's changes to them, since the user's own program has no sandbox.
    """
    generated: tuple[str, ...] = ()
    """The files that the program leaves in a project, as `.gitignore` patterns. They are not its work."""
    file_variables: tuple[str, ...] = ()
    """The program's variables that name a file, which a fleet in a container must be able to read."""
    has_own_arguments: bool = False
    """A role has given arguments or a program of its own, so `--help` may not list the preset's options."""
    calls_model: bool = True
    """False for a program without a preset. It may be a script that searches its message for words."""
    picture: tuple[str, ...] = ()
    """The arguments that add the picture in the file {path} to the first message."""
    opens_files: bool = True
    """Whether the program can open a file outside the repository."""
    tools: tuple[str, ...] = ()
    """The option that limits the program's own tools to a list, and that list."""
    all_sessions: str = ""
    """A glob for the files with the calls of the program and its subagents, relative to its home."""
    failed_server: str = ""
    """A regular expression that finds the name of a failed MCP server in stderr, if no event has it."""
    effort: tuple[str, ...] = ()
    """The arguments that select a goal's effort."""
    effort_variable: str = ""
    """The variable that selects it, if that takes precedence over the program's arguments."""
    no_memory: Mapping[str, str] = {}
    """The variables that keep the program from promising its model a memory, if that would not be kept."""

    @property
    def takes_effort(self) -> bool:
        return bool(self.effort or self.effort_variable)

    @property
    def listens(self) -> bool:
        """Whether the program accepts messages while it runs."""
        return bool(self.stdin_line)

    @property
    def shows_pictures(self) -> bool:
        """Whether a message to the program can hold pictures."""
        return self.listens or bool(self.picture)

    @property
    def home_paths(self) -> tuple[str, ...]:
        """The files and folders of the user's home that hold the program's login and personal setup."""
        of_login = (self.login.directory,) if self.login else ()
        personal = (self.personal.directory, *self.personal.home_paths) if self.personal else ()
        return (*of_login, *personal)

    @property
    def needs_model(self) -> bool:
        return any("{model}" in text for text in (*self.argv, *self.environment.values()))


class Picture(NamedTuple):
    """A picture in a message."""

    path: str
    """The path in the sandbox."""
    media_type: str
    content: bytes


class PresetValues(msgspec.Struct, frozen=True, kw_only=True):
    url: str
    """The address of the model; empty if the program uses its login."""
    key: str
    """The key that the proxy expects. It is not a real key."""
    model: str
    session: str = ""
    """The session to resume; empty starts a new one."""
    message: str = ""
    effort: str = ""


class Start(msgspec.Struct, frozen=True, kw_only=True):
    """The command line, environment, files and stdin for one run of a coding agent's program."""

    argv: tuple[str, ...]
    environment: Mapping[str, str]
    files: Mapping[str, str]
    stdin: bytes
    """The first input of the program."""


def start_of(
    preset: Preset, places: PresetValues, instructions: Sequence[str] = (), pictures: Sequence[Picture] = ()
) -> Start:
    """Return the command line, environment, files and stdin for one run of a preset's program.

    `places` has the values of the preset's placeholders. `instructions` are the arguments that pass the
    standing instructions.
    """
    values = {name: getattr(places, name) for name in places.__struct_fields__}
    groups = {
        "{resume}": preset.resume if places.session else (),
        "{choose}": preset.choose if places.model else (),
        "{think}": preset.effort if places.effort else (),
        "{connect}": preset.connect if places.url else (),
        "{offline}": preset.offline,
        "{tools}": preset.tools,
        "{pictures}": tuple(
            word.replace("{path}", shown.path) for shown in pictures for word in preset.picture
        ),
    }
    environment = {
        name: value
        for name, value in preset.environment.items()
        if places.url or not ("{url}" in value or "{key}" in value)
    }
    if places.effort and preset.effort_variable:
        environment[preset.effort_variable] = places.effort
    arguments: list[str] = []
    for argument in preset.argv:
        words = (_filled(word, values) for word in groups.get(argument, (argument,)))
        arguments += instructions if argument == "{instructions}" else words
    in_argv = any("{message}" in argument for argument in preset.argv)
    stdin = b"" if in_argv else encode_message(preset, places.message, pictures)
    return Start(
        argv=(preset.program, *arguments),
        environment={name: _filled(value, values) for name, value in environment.items()},
        files={path: _filled(content, values) for path, content in preset.files.items()},
        stdin=stdin,
    )


def encode_message(preset: Preset, message: str, pictures: Sequence[Picture] = ()) -> bytes:
    if not preset.stdin_line:
        return message.encode()
    content: object = message
    if pictures:  # the text comes last, since only there it can be a slash command
        content = [*map(_image_block, pictures), {"type": "text", "text": message}]
    return preset.stdin_line.replace("{message}", json.dumps(content)).encode() + b"\n"


def _image_block(picture: Picture) -> dict[str, object]:
    data = base64.b64encode(picture.content).decode()
    return {"type": "image", "source": {"type": "base64", "media_type": picture.media_type, "data": data}}


def _filled(text: str, values: Mapping[str, str]) -> str:
    for name, value in values.items():
        text = text.replace(f"{{{name}}}", value)
    return text


@cache
def presets() -> Mapping[str, Preset]:
    text = files(__package__).joinpath("presets.toml").read_text()
    return decoding.convert(tomllib.loads(text), dict[str, Preset])


def of_all_presets(part: Callable[[Preset], Iterable[str]]) -> tuple[str, ...]:
    """Call `part` on each preset, and return all the strings that it gives, in order and without repeats."""
    return tuple(dict.fromkeys(entry for preset in presets().values() for entry in part(preset)))


def is_agent_setup(path: str) -> bool:
    """Return whether a file in any folder of a project has an agent's settings, instructions or skills."""
    return _agent_setup_pattern().fullmatch(path) is not None


@cache
def _agent_setup_pattern() -> re.Pattern[str]:
    personals = [preset.personal for preset in presets().values() if preset.personal]
    names = [name for one in personals for name in (*one.project_paths, *one.project_settings)]
    globs = (f"**/{name}{below}" for name in names for below in ("", "/**"))
    return re.compile("|".join(glob.translate(one, recursive=True, include_hidden=True) for one in globs))


def preset_of(name: str, argv: Sequence[str], field: str) -> Preset:
    """Return a role's preset: a built-in one by `name`, or the user's own program in `argv`.

    If both are given, `argv` replaces the preset's command. Errors name the options `field`.

    Raises:
        BadInput: the preset is unknown, or neither `name` nor `argv` is set.
    """
    known = presets()
    if name and name not in known:
        raise BadInput(f"{field}.preset", f"unknown preset {name!r}", f"Use one of: {', '.join(known)}")
    if not argv:
        if not name:
            raise BadInput(
                f"{field}.preset", "no program is set", f"Use one of: {', '.join(known)}, or set argv"
            )
        return known[name]
    program, *arguments = argv
    if name:
        words = (*arguments, *known[name].argv)
        if "--settings" in known[name].connect and any(word.startswith("--settings") for word in arguments):
            reason = f"{known[name].title} takes only one --settings, so the worker's would replace yours"
            raise BadInput(f"{field}.argv", reason, "Move them to your own or the project's settings.json")
        tools = known[name].tools
        if any(argument.partition("=")[0] in tools[:1] for argument in arguments):
            tools = ()  # the program would join both lists, and so lift the role's limit
        return msgspec.structs.replace(
            known[name], program=program, argv=words, tools=tools, has_own_arguments=bool(arguments)
        )
    title = " ".join(shlex.join(argv).split())[:60]  # the first line of a reason must hold more than a script
    return Preset(
        title=title, program=program, argv=tuple(arguments), has_own_arguments=True, calls_model=False
    )
