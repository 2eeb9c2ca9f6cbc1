"""Without bubblewrap, only a job that would fail for lack of it is refused."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.hosting.local.job_fleet import _check_sandbox
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job_spec import JobSpec


def test_prepare_alone_needs_a_sandbox_only_for_the_preflight(monkeypatch):
    monkeypatch.setattr("codeconvoy.orchestrator.hosting.local.job_fleet.roles_asked", lambda spec: ())
    settings = SimpleNamespace(unsandboxed=False)
    spec = JobSpec(repository=".", prepare="make")
    _check_sandbox(settings, replace(spec, preflight=False), {})
    with pytest.raises(Unavailable, match="bubblewrap is not installed"):
        _check_sandbox(settings, spec, {})
