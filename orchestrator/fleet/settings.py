"""The settings, from environment variables CONVOY_….

Only the entry point reads them; workers get theirs from `Settings.for_workers`. Secrets never show in a repr,
a message or a traceback.
"""

import dataclasses
import os
import re
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Literal
from urllib.parse import urlsplit

from pydantic import AfterValidator, AliasChoices, BeforeValidator, Field, SecretStr, ValidationError
from pydantic_settings import BaseSettings, NoDecode, SettingsConfigDict

from codeconvoy.orchestrator.fleet.migrated_prefixes import migrated_prefixes
from codeconvoy.schemas.budget import Ceilings
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.ids import sha256
from codeconvoy.schemas.job_spec import MAX_PARALLEL, MAX_PRIORITY
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.schemas.topics import DEFAULT_PARTITIONS, DEFAULT_PREFIX
from codeconvoy.workers.ecosystems.mirrors import WebOrigin
from codeconvoy.workers.git.linked_worktrees import common_directory, main_worktree
from codeconvoy.workers.git.remote.allowed import AllowedPlaces, check_repository_pattern
from codeconvoy.workers.git.writing.identity_settings import IdentitySettings
from codeconvoy.workers.llm.prompt_retention import KEEP_MEGABYTES, KEEP_SECONDS
from codeconvoy.workers.machine.operating_system import is_in_container
from codeconvoy.workers.roles.bounds import MAX_QUEUED_JOBS, JobBounds
from codeconvoy.workers.roles.pools import PoolMap, parse_rule
from codeconvoy.workers.roles.worker_settings import SandboxSettings, WorkerSettings
from codeconvoy.workers.runtime.engine.handler import GRACE_SECONDS
from codeconvoy.workers.sandbox.limits import CHECK_MEMORY_MEGABYTES, OVERLAY_FILES, PREPARED_MEGABYTES
from codeconvoy.workers.sandbox.toolchains.shared_files import split_entry

ENV_PREFIX = "CONVOY_"
DEFAULT_CONTAINER_BASE = "debian:12-slim"
DATA_NAME = ".convoy"
WORKTREES = "worktrees"
"""The name of the folder that holds the worktrees of `convoy open`."""
COMPOSE_LOGIN = Path("/run/codeconvoy")
"""In a container of Compose: the folder with the generated password, and a file for each setting with it."""
PREFIX_PATTERN = "[A-Za-z0-9][A-Za-z0-9._-]{0,99}"
MAX_CEILING_USD = 1_000_000_000
MAX_PARTITIONS = 1_000
MAX_GRACE_SECONDS = 7 * 24 * 3_600
MAX_LINGER_SECONDS = 24 * 3_600
MAX_KEEP_SECONDS = 10 * 366 * 24 * 3_600
MAX_KEEP_MEGABYTES = 1_000_000
MAX_MEMORY_MEGABYTES = 10_000_000


def find_root(directory: Path) -> Path:
    """Return the top of the working tree around a directory, or the directory if it is in none."""
    # A fleet's directory only poses as a repository.
    folders = (folder for folder in (directory, *directory.parents) if folder.name != DATA_NAME)
    return next((folder for folder in folders if os.path.exists(folder / ".git")), directory)


def find_outer_root(directory: Path) -> Path:
    """Return the top of the user's own working tree, also from within a worktree of `convoy open`."""
    root = find_root(directory)
    is_opened = root.parts[-3:-1] == (DATA_NAME, WORKTREES)
    if is_opened and common_directory(root) == common_directory(root.parents[2]):
        return root.parents[2]
    return root


def find_data(directory: Path | None = None) -> Path:
    """Return the fleet's directory, if none is given: one for a git repository and all its worktrees.

    Two fleets on one repository would publish two histories to one branch.
    """
    here = directory or Path.cwd()
    root = find_root(here)
    if root.parts[-3:-1] == (DATA_NAME, WORKTREES):
        return root.parent.parent
    # Earlier versions kept a fleet in each worktree, whose results must stay in reach.
    if os.path.isfile(root / ".git") and not os.path.isdir(root / DATA_NAME / "kafka"):
        root = main_worktree(root)
    if root == here and directory is None:
        return Path(DATA_NAME)
    return root / DATA_NAME


def find_worktrees(data: Path) -> Path:
    """Return the folder for the worktrees of a fleet.

    It is outside a clone, since tools such as Vitest also search the folders that git ignores. In
    `convoy container`, an editor sees only the repository. Worktrees that exist stay where they are.
    """
    if is_in_container():
        return find_outer_root(Path.cwd()) / DATA_NAME / WORKTREES
    data = data.resolve()
    is_in_clone = data.name == DATA_NAME and os.path.exists(data.parent / ".git")
    if is_in_clone and not any(data.glob(f"{WORKTREES}/*/.git")):
        return folder_outside(data.parent) / WORKTREES
    return data / WORKTREES


def folder_outside(clone: Path) -> Path:
    home = Path(os.environ.get("XDG_DATA_HOME") or Path.home() / ".local/share").resolve()
    return home / "codeconvoy" / f"{clone.name}-{sha256(bytes(clone))[:6]}"


def hosts_of(kafka: str, redis: str) -> tuple[str, ...]:
    """Return the hosts of a fleet's servers, by its list of brokers and the URL of its Redis."""
    brokers = [broker.rpartition("://")[2].rpartition(":")[0].strip("[] ") for broker in kafka.split(",")]
    return tuple(host for host in (*brokers, urlsplit(redis).hostname or "") if host)


def _vendor(name: str) -> AliasChoices:
    """Return the variables of a vendor's setting: `CONVOY_<NAME>` first, then the vendor's own `NAME`."""
    return AliasChoices(f"{ENV_PREFIX}{name}", name)


def _unless_kubernetes(port: object) -> object:
    """Return the port, or 0 if Kubernetes has set the variable.

    Kubernetes sets CONVOY_METRICS_PORT=tcp://… in each pod beside a Service named convoy-metrics.
    """
    if str(port).startswith("tcp://"):
        return 0
    return port


def _split_at(separators: str) -> BeforeValidator:
    """Read a list from a variable."""

    def split(value: object) -> object:
        if isinstance(value, str):
            return [item.strip() for item in re.split(f"[{separators}]", value) if item.strip()]
        return value

    return BeforeValidator(split)


def _check_package(text: str) -> str:
    if not re.fullmatch(r"\w[\w.-]*(?:[<>=]=?\d[\w.*]*)?", text, re.ASCII):
        raise ValueError("name packages of conda-forge, such as jq or nodejs=24")
    return text


def _check_shown_path(text: str) -> str:
    path = os.path.normpath(os.path.expanduser(text))
    if not os.path.isabs(path) or path.rstrip("/") in ("", "/tmp", "/home", "/etc", "/proc", "/dev", "/sys"):
        raise ValueError(f"{text!r} must be an absolute path, and not one of a sandbox's own directories")
    return path


def _check_shared_file(entry: str) -> str:
    name, named_source = split_entry(entry)
    source = os.path.normpath(os.path.expanduser(named_source))
    if not os.path.isabs(source):
        raise ValueError(f"{named_source!r} must be an absolute path, such as $PWD/{named_source}")
    if name and not is_normal(name):
        raise ValueError(f"{name!r} must be a path from the top of a checkout, such as config/.env")
    if name:
        return f"{name}={source}"
    return source


def _check_host(host: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9.-]*", host):
        raise ValueError("each entry must be a host name, without scheme, port or path")
    return host.lower()


def _check_pool_rule(entry: str) -> str:
    parse_rule(entry)
    return entry


def _check_url(url: str) -> str:
    try:
        WebOrigin.of(url)
    except ValueError:  # its message may quote a part of a password
        raise ValueError("each entry must be an HTTP or HTTPS URL") from None
    return url


_ShownPath = Annotated[str, AfterValidator(_check_shown_path)]
_SharedFile = Annotated[str, AfterValidator(_check_shared_file)]
_Variable = Annotated[str, Field(pattern=r"\A[A-Za-z_]\w*(=.*)?\z")]
_Dollars = Annotated[float, Field(ge=0, le=MAX_CEILING_USD, allow_inf_nan=False)]
_Host = Annotated[str, AfterValidator(_check_host)]
_PoolRule = Annotated[str, AfterValidator(_check_pool_rule)]
_Repository = Annotated[str, AfterValidator(check_repository_pattern)]
_Url = Annotated[str, AfterValidator(_check_url)]


class Settings(BaseSettings):
    """Every setting of every process, with its environment variable `CONVOY_<NAME>`."""

    model_config = SettingsConfigDict(
        env_prefix=ENV_PREFIX,
        frozen=True,
        extra="forbid",
        env_ignore_empty=True,
        populate_by_name=True,
        hide_input_in_errors=True,
    )

    kafka: str = ""
    """Bootstrap servers, HOST:PORT[,…]; empty: `convoy up` finds or starts a broker."""
    kafka_options: dict[str, str | int | float | bool] = Field(default_factory=dict, repr=False)
    """More librdkafka options as a JSON object, passed through: SASL and TLS."""
    redis: str = Field("", repr=False)
    """URL, redis[s]://[[user]:password@]HOST:PORT/DB; empty: `convoy up` finds or starts one."""
    prefix: Annotated[str, Field(pattern=rf"\A{PREFIX_PATTERN}\z")] = DEFAULT_PREFIX
    """Begins the names of all topics, groups and Redis keys."""
    partitions: Annotated[int, Field(ge=1, le=MAX_PARTITIONS)] = DEFAULT_PARTITIONS
    """The partition count of every topic, fixed when the topics are created."""
    roles: Path | None = None
    """A TOML file with roles of one's own."""
    parallel: Annotated[int, Field(ge=0, le=MAX_PARALLEL)] = 0
    """Tasks that each worker runs at once, if that is more than its role's `concurrency`."""
    data: Path = Field(default_factory=lambda: find_data())
    """The directory of `convoy up`: logs, a local broker's data, and fleet.json, which holds the addresses of
    broker and Redis if CONVOY_KAFKA and CONVOY_REDIS are not set."""
    cache: Path = Field(default_factory=lambda: Path.home() / ".cache" / "codeconvoy")
    """Directory for mirrors of repositories, and for a local broker's jars."""
    metrics_port: Annotated[int, Field(ge=0, le=65_535), BeforeValidator(_unless_kubernetes)] = 0
    """Port of /metrics and /healthz; 0: a free one."""
    metrics_host: str = "127.0.0.1"
    """The address on which /metrics and /healthz are served; in a container 0.0.0.0."""
    board_token: SecretStr | None = None
    """The token that the board asks for; if unset, a random one, which a local fleet keeps."""
    container_base: Annotated[str, Field(pattern=r"\A\w\S*\z")] = DEFAULT_CONTAINER_BASE
    """The image on which `convoy container` builds its own."""
    container_packages: Annotated[
        tuple[Annotated[str, AfterValidator(_check_package)], ...], NoDecode, _split_at(", ")
    ] = ()
    """Further packages of conda-forge for `convoy container`; `none` forgets the remembered ones."""
    published_ports: Annotated[
        tuple[Annotated[int, Field(ge=1, le=65_535)], ...], NoDecode, _split_at(",")
    ] = ()
    """In a container: ports that the host's loopback has under the same numbers, for boards and previews."""
    owner: str = ""
    """The owner of the jobs that this user starts, and that commands without an id mean; empty: the login."""
    notify: str = Field("", repr=False)
    """A shell command that gets JSON on its standard input when a job ends or needs a person."""
    schema_registry: str = ""
    """URL of a schema registry; empty: single-object framing, which needs none."""
    group_protocol: Literal["classic", "consumer"] = "classic"
    """Kafka's rebalance protocol; `consumer` is KIP-848."""
    keep_prompts_seconds: Annotated[int, Field(ge=0, le=MAX_KEEP_SECONDS)] = KEEP_SECONDS
    """How long what models were asked and answered is kept in Redis; 0: not at all."""
    keep_prompts_megabytes: Annotated[int, Field(ge=1, le=MAX_KEEP_MEGABYTES)] = KEEP_MEGABYTES
    """The size limit of those conversations in Redis. The oldest are removed first."""
    unsandboxed: bool = False
    """Run agents' tests even if there is no sandbox, or one of its limits can't be set."""
    sandbox_paths: Annotated[tuple[_ShownPath, ...], NoDecode, _split_at(":,")] = ()
    """Further files and directories that sandboxes show, read-only."""
    sandbox_variables: Annotated[tuple[_Variable, ...], NoDecode, _split_at(",")] = Field((), repr=False)
    """Further variables for sandboxes: NAME passes on the worker's value, NAME=VALUE sets one."""
    sandbox_mirrors: Annotated[tuple[_Url, ...], NoDecode, _split_at(", ")] = Field((), repr=False)
    """Further package repositories that `prepare` and agents may reach. Logins stay with the worker."""
    sandbox_files: Annotated[tuple[_SharedFile, ...], NoDecode, _split_at(":,")] = ()
    """Ignored files such as `.env` that checkouts get: /PATH inside a clone, or NAME=/PATH for every job."""
    agent_downloads: bool = True
    """Coding agents may download from package registries and mirrors."""
    check_memory_megabytes: Annotated[int, Field(ge=100, le=MAX_MEMORY_MEGABYTES)] = CHECK_MEMORY_MEGABYTES
    """The memory of each check, with its services and the files that it writes."""
    prepared_megabytes: Annotated[int, Field(ge=1)] = PREPARED_MEGABYTES
    """The size limit of all stored results of `prepare`. The least recently used are removed first."""
    overlay_files: Annotated[int, Field(ge=0)] = OVERLAY_FILES
    """Checkouts with at least this many files share one copy of them through overlayfs; 0: none do."""
    submodule_hosts: Annotated[tuple[_Host, ...], NoDecode, _split_at(", ")] = ()
    """The hosts from which submodules may be fetched, with the worker's git credentials."""
    own_machine: bool = False
    """The worker runs on its user's own machine, and follows that user's personal settings."""
    git_name: str = ""
    """The name of author and committer of published commits. It needs an address."""
    git_email: Annotated[str, Field(pattern=r"\A([^\s<>@]+@[^\s<>@]+)?\z")] = ""
    """The address of author and committer."""
    git_signing_key: str = ""
    """The key that signs published commits, as git's `user.signingKey`."""
    git_signing_format: Literal["", "openpgp", "ssh", "x509"] = ""
    """The kind of that key, as git's `gpg.format`."""
    log_level: Literal["debug", "info", "warning", "error"] = "info"
    otel_endpoint: Annotated[str, Field(pattern=r"\A(https?://\S+)?\z", repr=False)] = ""
    """The URL of an OpenTelemetry collector that takes OTLP over HTTP; empty: no spans are recorded."""
    openai_api_key: SecretStr | None = Field(None, validation_alias=_vendor("OPENAI_API_KEY"))
    openai_base_url: str = Field("", validation_alias=_vendor("OPENAI_BASE_URL"))
    """The URL of any server with OpenAI's API; empty: OpenAI's own."""
    anthropic_api_key: SecretStr | None = Field(None, validation_alias=_vendor("ANTHROPIC_API_KEY"))
    anthropic_base_url: str = Field("", validation_alias=_vendor("ANTHROPIC_BASE_URL"))
    anthropic_auth_token: SecretStr | None = Field(None, validation_alias=_vendor("ANTHROPIC_AUTH_TOKEN"))
    """A bearer token, as gateways take it."""
    anthropic_custom_headers: SecretStr | None = Field(
        None, validation_alias=_vendor("ANTHROPIC_CUSTOM_HEADERS")
    )
    """Lines of `Name: value`, sent with every request."""
    google_gemini_base_url: str = Field("", validation_alias=_vendor("GOOGLE_GEMINI_BASE_URL"))
    gemini_api_key: SecretStr | None = Field(None, validation_alias=_vendor("GEMINI_API_KEY"))
    """The key for Gemini CLI."""
    allow_ci: bool = True
    """Jobs may make CI their last check, which runs unread code on its runners again and again."""
    allow_merge: bool = True
    """Jobs may have the fleet merge the pull requests that people have accepted."""
    grace_seconds: Annotated[float, Field(ge=0, le=MAX_GRACE_SECONDS)] = GRACE_SECONDS
    """How long a worker lets its running agents finish after SIGTERM, before it hands over the rest."""
    linger_seconds: Annotated[float, Field(ge=0, le=MAX_LINGER_SECONDS)] = 600
    """How long a fleet on demand stays after the last command at a terminal."""
    ceiling_job_usd: _Dollars = 0
    """The most that a job and its retries may spend; 0: no ceiling."""
    ceiling_owner_day_usd: _Dollars = 0
    """The most that the jobs of one owner may spend in a day of UTC; 0: no ceiling."""
    ceiling_fleet_day_usd: _Dollars = 0
    """The most that all jobs may spend in a day of UTC; 0: no ceiling."""
    allow_repositories: Annotated[tuple[_Repository, ...], NoDecode, _split_at(",")] = Field((), repr=False)
    """Patterns of the repositories that jobs may use; empty: all."""
    allow_branches: Annotated[tuple[str, ...], NoDecode, _split_at(", ")] = ()
    """Patterns of the branches that jobs may write; empty: all."""
    pools: Annotated[tuple[_PoolRule, ...], NoDecode, _split_at(",\n")] = Field((), repr=False)
    """Entries NAME=PATTERN, which map repositories to pools of workers. The first match decides."""
    max_priority: Annotated[int, Field(ge=0, le=MAX_PRIORITY)] = MAX_PRIORITY
    """The highest priority of a job or a task."""
    max_open_jobs: Annotated[int, Field(ge=0)] = 0
    """The most open jobs of one owner; 0: no limit."""
    max_queued_jobs: Annotated[int, Field(ge=0, le=MAX_QUEUED_JOBS)] = 0
    """The most jobs of one owner that wait for room among the open ones; 0: such jobs are refused."""

    @property
    def names_fleet(self) -> bool:
        """Whether commands use a deployed fleet, whose workers may be on other machines."""
        return bool(self.kafka and self.redis)

    def for_workers(self, kafka: str = "", redis: str = "") -> WorkerSettings:
        """Return the settings that workers get. `kafka` and `redis` replace the addresses that are set."""
        return WorkerSettings(
            cache=self.cache,
            folders=self.written_folders,
            servers=hosts_of(kafka or self.kafka, redis or self.redis),
            unsandboxed=self.unsandboxed,
            own_machine=self.own_machine,
            sandbox=self.sandbox,
            identity=self.identity,
            allow_ci=self.allow_ci,
            allow_merge=self.allow_merge,
            grace_seconds=self.grace_seconds,
            ceilings=self.ceilings,
            bounds=self.bounds,
            pools=self.pool_map,
            parallel=self.parallel,
        )

    @property
    def written_folders(self) -> tuple[Path, ...]:
        """The folders that a fleet writes to on this machine. Only a local fleet has a data directory."""
        data = (self.data.absolute(),) if self.data.is_dir() else ()
        return (*data, self.cache.absolute(), Path(tempfile.gettempdir()))

    @property
    def ceilings(self) -> Ceilings:
        return Ceilings(
            job_usd=self.ceiling_job_usd,
            owner_day_usd=self.ceiling_owner_day_usd,
            fleet_day_usd=self.ceiling_fleet_day_usd,
        )

    @property
    def bounds(self) -> JobBounds:
        places = AllowedPlaces(repositories=self.allow_repositories, branches=self.allow_branches)
        return JobBounds(
            places=places,
            priority=self.max_priority,
            open_jobs=self.max_open_jobs,
            queued_jobs=self.max_queued_jobs,
        )

    @property
    def pool_map(self) -> PoolMap:
        return PoolMap(tuple(map(parse_rule, self.pools)))

    @property
    def identity(self) -> IdentitySettings:
        return IdentitySettings(
            name=self.git_name,
            email=self.git_email,
            signing_key=self.git_signing_key,
            signing_format=self.git_signing_format,
            follows_user=self.own_machine,
        )

    @property
    def own_identity(self) -> IdentitySettings:
        """The git author and signing key of a local fleet that this command would start.

        Such a fleet follows the user's own git settings.
        """
        return dataclasses.replace(self.identity, follows_user=True)

    @property
    def sandbox(self) -> SandboxSettings:
        return SandboxSettings(
            paths=self.sandbox_paths,
            variables=self.sandbox_variables,
            mirrors=self.sandbox_mirrors,
            check_memory_megabytes=self.check_memory_megabytes,
            prepared_megabytes=self.prepared_megabytes,
            submodule_hosts=self.submodule_hosts,
            overlay_files=self.overlay_files,
            files=self.sandbox_files,
            agent_downloads=self.agent_downloads,
        )

    @property
    def model_keys(self) -> Mapping[str, SecretStr | None]:
        return {
            "openai": self.openai_api_key,
            "anthropic": self.anthropic_api_key or self.anthropic_auth_token,
            "gemini": self.gemini_api_key,
        }


def load_settings(**overrides: object) -> Settings:
    """Return the settings: what is given (options of the command line) over the environment.

    Raises:
        BadInput: a value can't be used; the field is its environment variable, and the value,
            which may be a secret, is not shown.
    """
    login = COMPOSE_LOGIN if os.path.isdir(COMPOSE_LOGIN) else None
    try:
        settings = Settings(_secrets_dir=login, **overrides)  # type: ignore[arg-type, call-arg]
        if settings.max_queued_jobs and not settings.max_open_jobs:
            reason = "no job is ever queued without CONVOY_MAX_OPEN_JOBS"
            raise BadInput("CONVOY_MAX_QUEUED_JOBS", reason, "Set both, or neither")
        prefix = migrated_prefixes(settings.data, settings.kafka).get(settings.prefix)
        if prefix:
            return settings.model_copy(update={"prefix": prefix})
        return settings
    except ValidationError as error:
        first = error.errors(include_input=False, include_url=False)[0]
        name = str(first["loc"][0])
        field = name if name.isupper() else f"{ENV_PREFIX}{name.upper()}"
        raise BadInput(field, first["msg"], "Correct or unset it") from None
    except ValueError as error:
        # pydantic-settings' own: a variable that should be JSON and is not.
        raise BadInput(f"{ENV_PREFIX}KAFKA_OPTIONS", "it is not JSON", 'Write {"option": "value"}') from error
