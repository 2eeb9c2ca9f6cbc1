"""The settings of a worker.

`Settings.for_workers` reads them from the environment variables CONVOY_…, `Fleet.settings` carries them
whole, and `Handlers` gives each executor the ones that it uses.
"""

from dataclasses import dataclass, field
from pathlib import Path

from codeconvoy.schemas.budget import Ceilings
from codeconvoy.workers.git.writing.identity_settings import IdentitySettings
from codeconvoy.workers.roles.bounds import UNBOUNDED, JobBounds
from codeconvoy.workers.roles.pools import NO_POOLS, PoolMap
from codeconvoy.workers.runtime.engine.handler import GRACE_SECONDS
from codeconvoy.workers.sandbox.limits import CHECK_MEMORY_MEGABYTES, OVERLAY_FILES, PREPARED_MEGABYTES


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class SandboxSettings:
    """A worker's settings for its sandboxes, such as the extra paths, variables and mirrors that they get.

    Each is documented at its field in `Settings`.
    """

    paths: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    mirrors: tuple[str, ...] = ()
    prepared_megabytes: int = PREPARED_MEGABYTES
    submodule_hosts: tuple[str, ...] = ()
    overlay_files: int = OVERLAY_FILES
    files: tuple[str, ...] = ()
    agent_downloads: bool = True
    check_memory_megabytes: int = CHECK_MEMORY_MEGABYTES


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerSettings:
    """The settings that all workers of a process share."""

    cache: Path
    """The directory for mirrors of repositories and for the results of `prepare`."""
    folders: tuple[Path, ...] = ()
    """The folders that the fleet writes to on this machine. No agent starts while one of them is full."""
    servers: tuple[str, ...] = ()
    """The hosts of the broker and of Redis, which agents must not reach."""
    unsandboxed: bool = False
    """Run tests and agents even if there is no sandbox, or one of its limits can't be set."""
    own_machine: bool = False
    """The worker runs on its user's own machine, and follows that user's personal settings."""
    sandbox: SandboxSettings = field(default_factory=SandboxSettings)
    identity: IdentitySettings = field(default_factory=IdentitySettings)
    """The name and key with which git workers commit and sign."""
    allow_ci: bool = True
    grace_seconds: float = GRACE_SECONDS
    """How long a worker that stops lets its running tasks finish."""
    ceilings: Ceilings = field(default_factory=Ceilings)
    bounds: JobBounds = UNBOUNDED
    pools: PoolMap = NO_POOLS
    parallel: int = 0
    """The slots of a worker, if that is more than its role has."""
    allow_merge: bool = True
