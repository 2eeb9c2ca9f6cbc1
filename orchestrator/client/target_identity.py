"""Recognises a group's target in another clone, worktree or spelling."""

import os
from contextlib import suppress
from pathlib import Path

from codeconvoy.schemas.errors import BadInput, ConvoyError
from codeconvoy.schemas.job_spec import JobSpec, PullRequestSpec
from codeconvoy.workers.forge.hosts import canonical_name, ssh_destination
from codeconvoy.workers.git.linked_worktrees import common_directory
from codeconvoy.workers.git.remote.access import read_transport
from codeconvoy.workers.git.remote.remotes import find_target
from codeconvoy.workers.git.source import Remote, locate, open_source


def identify(spec: JobSpec, wanted: PullRequestSpec | None, cache: Path) -> str:
    """Return the name by which a group recognises a job's repository and folder, in any clone or spelling.

    It is the canonical name of the remote for a URL, or if `wanted` asks for a pull request. Otherwise it is
    the path of the git directory. The job's folder is appended. No server is asked.
    """
    try:
        repository = _repository_of(spec, wanted, cache)
    except ValueError as error:
        raise BadInput("target", "its URL is invalid", "Correct its host and port") from error
    return f"{repository}/{spec.directory}".rstrip("/")


def _repository_of(spec: JobSpec, wanted: PullRequestSpec | None, cache: Path) -> str:
    location = locate(spec.repository)
    if isinstance(location, Remote):
        return canonical_name(wanted.remote if wanted and wanted.remote else location.url, os.environ)
    if wanted is None:
        return os.path.realpath(common_directory(location.path))
    source = open_source(spec.repository, "HEAD", cache)
    url = find_target(source, spec.ref, wanted).base_url
    host_name = read_transport(source, follows_user=True).host_name if ssh_destination(url) else None
    return canonical_name(url, os.environ, host_name)


def identities_of(spec: JobSpec, wanted: PullRequestSpec | None, cache: Path) -> set[str]:
    """Return the names, as `identify` makes them, under which a later command can find an earlier job.

    `wanted` is the later command's pull request. The name that the job has stored is not enough: it may have
    none, or one from before `--pr` was added.
    """
    identities = {spec.target} - {""}
    with suppress(ConvoyError, OSError):  # its clone may be gone, or on another machine
        identities.add(identify(spec, wanted and (spec.pull_request or wanted), cache))
    return identities
