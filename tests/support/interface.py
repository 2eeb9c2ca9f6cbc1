"""Lists the names that users' programs depend on, one a line: `python -m tests.support.interface`.

The JSON keys of commands are recorded with their output instead: see `tests.support.processes.recordings`.
"""

import ast
import enum
import inspect
import pkgutil
import re
from contextlib import redirect_stdout, suppress
from io import StringIO
from pathlib import Path

import msgspec
import typer
from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator import merge_command
from codeconvoy.orchestrator.fleet.settings import ENV_PREFIX, Settings
from codeconvoy.orchestrator.hosting.processes.status_server import StatusServer
from codeconvoy.orchestrator.service.job_metrics import JobMetrics
from codeconvoy.orchestrator.ui import cli
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.submissions import SubmissionAnswer
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.coding.programs.program import OWN_OPTIONS
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.roles import factory, registry
from codeconvoy.workers.runtime.engine.metrics import Families

PAGE = Path(__file__).parents[2] / "docs" / "reference" / "python-api.md"
PYTHON = "python "


def names():
    """Yield everything but the Python names."""
    yield from _command("convoy", typer.main.get_command(cli.make_app()))
    with redirect_stdout(StringIO()) as usage, suppress(SystemExit):
        merge_command.parse(["--help"])
    yield from (f"flag convoy merge {flag}" for flag in re.findall(r"\[(--[\w-]+)", usage.getvalue()))
    yield from (f"exit-code {error.__name__} {code}" for error, code in cli.EXIT_CODES)
    for kind, struct in (("job", JobSpec), ("role", registry._RoleEntry), ("answer", SubmissionAnswer)):
        yield from _fields(f"{kind}-field ", msgspec.inspect.type_info(struct))
    yield from (f"role {name} {role.kind}" for name, role in registry.load_roles(None).items())
    options = (table for name, table in vars(factory).items() if name.endswith("_OPTIONS"))
    yield from (f"role-option {option}" for table in (OWN_OPTIONS, *options) for option in table)
    groups = (registry.ROLES_GROUP, factory.PROVIDERS_GROUP, factory.VALIDATORS_GROUP)
    yield from (f"entry-point {group}" for group in groups)
    for name, field in Settings.model_fields.items():
        variables = getattr(field.validation_alias, "choices", [ENV_PREFIX + name.upper()])
        yield from (f"setting {variable}" for variable in variables)
    yield from (f"topic {topic.name}" for topic in Topics().settings(("role",)))
    yield from _metrics()


def _command(name, command):
    yield f"command {name}"
    arguments = [one for one in command.params if one.param_type_name == "argument"]
    for one in command.params:
        if one in arguments:
            spellings = [f"argument {name} {arguments.index(one) + 1}"]
        else:
            value = "" if one.is_flag else " VALUE"
            spellings = [f"flag {name} {flag}{value}" for flag in (*one.opts, *one.secondary_opts)]
        yield from spellings
        yield from (f"{spellings[0]} = {choice}" for choice in one.type_descriptor.choices or ())
        if one in arguments and not one.required:
            yield f"{spellings[0]} is optional"
    for word, subcommand in getattr(command, "commands", {}).items():
        yield from _command(f"{name} {word}", subcommand)


def _fields(path, info):
    match info:
        case msgspec.inspect.StructType():
            for field in info.fields:
                yield f"{path}.{field.encode_name}"
                yield from _fields(f"{path}.{field.encode_name}", field.type)
        case msgspec.inspect.CollectionType():
            yield from _fields(f"{path}[]", info.item_type)
        case msgspec.inspect.DictType():
            yield from _fields(f"{path}.NAME", info.value_type)
        case msgspec.inspect.UnionType():
            yield from (line for member in info.types for line in _fields(path, member))
        case msgspec.inspect.EnumType():
            yield from (f"{path} = {member.value}" for member in info.cls)


def _metrics():
    metrics = CollectorRegistry(auto_describe=True)
    Families(metrics)
    ModelMetrics(metrics)
    JobMetrics(metrics, lambda: 0)
    StatusServer(metrics, (), "127.0.0.1", 0).close()
    for collector in metrics._collector_to_names:
        for family in collector.collect():
            yield f"metric {family.name} {family.type}"
            labels = getattr(collector, "_labelnames", ()) or getattr(family, "_labelnames", ())
            yield from (f"metric {family.name} label {label}" for label in labels)


def python_names():
    """Yield the Python names that the manual lists and their members, with their parameters."""
    tables = PAGE.read_text().partition("## Stable names")[2].partition("\n## ")[0]
    for short, cell in re.findall(r"^\| `([\w.]+)` \|(.*?)\|", tables, re.MULTILINE):
        chosen = re.findall(r"`(\w+)`", cell)
        module = pkgutil.resolve_name(f"codeconvoy.{short}")
        for name in chosen or _defined_in(module):
            value = getattr(module, name)
            line = f"{PYTHON}{module.__name__}:{name}"
            yield line + _parameters(value)
            if inspect.isclass(value):
                for member in _members(value):
                    yield f"{line}.{member}{_parameters(getattr(value, member, None))}"


def _defined_in(module):
    for node in ast.parse(inspect.getsource(module)).body:
        targets = getattr(node, "targets", [getattr(node, "target", node)])
        found = (getattr(target, "id", getattr(target, "name", "_")) for target in targets)
        yield from (name for name in found if not name.startswith("_") and name != "logger" and name[1:])


def _members(cls):
    own = [base for base in cls.__mro__ if base.__module__.startswith("codeconvoy")]
    found = {name for base in own for name in (*vars(base), *inspect.get_annotations(base))}
    return {name for name in (*found, *getattr(cls, "__members__", ())) if not name.startswith("_")}


def _parameters(value):
    """Return the parameters as Python source, without types, and with `...` for each default."""
    is_built = inspect.isclass(value) and not isinstance(value, enum.EnumType)
    if not (is_built or inspect.isroutine(value)) or getattr(value, "_is_protocol", False):
        return ""
    try:
        parameters = inspect.signature(value).parameters.values()
    except (TypeError, ValueError):  # such as an exception without a constructor of its own
        return ""
    bare = [
        one.replace(annotation=one.empty, default=one.empty if one.default is one.empty else ...)
        for one in parameters
    ]
    return str(inspect.Signature(bare)).replace("=Ellipsis", "=...")


def python_break(line):
    """Return why code that uses a recorded Python name would fail today, or None."""
    name, is_called, parameters = line.removeprefix(PYTHON).partition("(")
    module, _, path = name.partition(":")
    top, _, member = path.partition(".")
    try:
        value = pkgutil.resolve_name(f"{module}:{top}")
        if member and (is_called or member not in _members(value)):
            value = getattr(value, member)
    except (ImportError, AttributeError) as error:
        return str(error)
    if is_called:
        return call_break(inspect.signature(eval(f"lambda {parameters[:-1]}: 0")), value)
    return None


def call_break(recorded, function):
    """Return why a call that fitted the recorded signature would fail or mean something else, or None."""
    current = inspect.signature(function)
    named = [p for p in recorded.parameters.values() if p.kind not in (p.VAR_POSITIONAL, p.VAR_KEYWORD)]
    positional = [p.name for p in named if p.kind is not p.KEYWORD_ONLY]
    try:
        current.bind(**{p.name: None for p in named})
        current.bind(**{p.name: None for p in named if p.default is p.empty})
        bound = list(current.bind_partial(*positional).arguments)
    except TypeError as error:
        return str(error)
    if bound == positional:
        return None
    return f"the positional parameters are now {bound}"


if __name__ == "__main__":
    print(*sorted({*names(), *python_names()}), sep="\n")
