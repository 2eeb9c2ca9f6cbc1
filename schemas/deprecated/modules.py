"""Lets modules that have moved be imported by their old names. To move a module, add a row to `MOVED`."""

import sys
import warnings
from collections.abc import Mapping
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType

_PACKAGE = "codeconvoy."
MOVED: Mapping[str, tuple[str, ...]] = {
    "orchestrator.connection": ("orchestrator.fleet.connection",),
    "orchestrator.job_file": ("orchestrator.jobs.job_file",),
    "orchestrator.settings": ("orchestrator.fleet.settings",),
    "orchestrator.submit": ("orchestrator.jobs.submit",),
    "schemas.codec": ("schemas.encoding.codec",),
    "schemas.delay_causes": ("schemas.job.delay_causes",),
    "schemas.job_deadlines": ("schemas.job.deadlines",),
    "schemas.job_ends": ("schemas.job.ends",),
    "schemas.job_fold": ("schemas.job.fold",),
    "schemas.job_parallel": ("schemas.job.parallel",),
    "schemas.job_plan": ("schemas.job.plan",),
    "schemas.job_preflight": ("schemas.job.preflight",),
    "schemas.job_replies": ("schemas.job.replies",),
    "schemas.job_restore": ("schemas.job.restore",),
    "schemas.job_stages": ("schemas.job.stages",),
    "schemas.job_state": ("schemas.job.state",),
    "schemas.job_step": ("schemas.job.step",),
    "schemas.job_tests": ("schemas.job.written_tests",),
    "schemas.job_waits": ("schemas.job.waits",),
    "schemas.landing": ("schemas.workspace.landing",),
    "schemas.path_names": ("schemas.workspace.path_names",),
    "schemas.proposal_checks": ("schemas.workspace.proposal_checks",),
    "schemas.record_rules": ("schemas.encoding.record_rules",),
    "schemas.registry": ("schemas.encoding.registry",),
    "schemas.test_paths": ("schemas.job.test_paths",),
    "workers.git.globs": ("schemas.globs",),
    "workers.llm.adapting": ("workers.llm.safeguards.adapting",),
    "workers.llm.anthropic_provider": ("workers.llm.providers.anthropic_provider",),
    "workers.llm.breaker": ("workers.llm.safeguards.breaker",),
    "workers.llm.budget": ("workers.llm.safeguards.budget",),
    "workers.llm.budget_log": ("workers.llm.safeguards.budget_log",),
    "workers.llm.budget_state": ("workers.llm.safeguards.budget_state",),
    "workers.llm.certificates": ("workers.llm.providers.transport",),
    "workers.llm.chain": ("workers.llm.safeguards.chain",),
    "workers.llm.concurrency": ("workers.llm.safeguards.concurrency",),
    "workers.llm.context_window": ("workers.llm.providers.context_window",),
    "workers.llm.dialect": ("workers.llm.providers.dialect",),
    "workers.llm.exchange": ("workers.llm.providers.exchange",),
    "workers.llm.finish_reasons": ("workers.llm.providers.finish_reasons",),
    "workers.llm.http_errors": ("workers.llm.providers.http_errors",),
    "workers.llm.model_lookup": ("workers.llm.providers.model_lookup",),
    "workers.llm.openai_provider": ("workers.llm.providers.openai_provider",),
    "workers.llm.prompt_storing": ("workers.llm.safeguards.prompt_storing",),
    "workers.llm.rate_limit": ("workers.llm.safeguards.rate_limit",),
    "workers.llm.recorded_replies": ("workers.llm.safeguards.recorded_replies",),
    "workers.llm.redacting": ("workers.llm.safeguards.redacting",),
    "workers.llm.replies": ("workers.llm.providers.replies",),
    "workers.llm.retry": ("workers.llm.safeguards.retry",),
    "workers.llm.servers": ("workers.llm.providers.servers",),
    "workers.llm.shared_state": ("workers.llm.safeguards.shared_state",),
    "workers.llm.traced": ("workers.llm.safeguards.traced",),
    "workers.llm.worst_case": ("workers.llm.safeguards.worst_case",),
    "workers.roles.agents": ("workers.roles.factory",),
    "workers.roles.role": ("schemas.roles", "workers.agents.contract", "workers.agents.old_contract"),
    "workers.roles.validators": ("workers.agents.validators",),
    "workers.tasks.coding_agent_check": ("workers.tasks.coding.check",),
    "workers.tasks.coding_agent_drafts": ("workers.tasks.coding.drafts",),
    "workers.tasks.coding_agent_tasks": ("workers.tasks.coding.executor",),
    "workers.tasks.coding_agent_work": ("workers.tasks.coding.editing",),
}
"""The modules that hold the names of each old one now. A package that has moved needs a row, too."""


class _MovedModules:
    """The finder and loader of the old names. Python asks it last, so other imports do not pay for it."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if not name.startswith(_PACKAGE) or name.removeprefix(_PACKAGE) not in MOVED:
            return None
        # Inheriting from importlib.abc.Loader would slow down each start of `convoy merge`.
        return ModuleSpec(name, self, is_package=True)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        successors = [_PACKAGE + name for name in MOVED[module.__name__.removeprefix(_PACKAGE)]]
        message = f"{module.__name__} is deprecated. Its names are now in {', '.join(successors)}"
        warnings.warn(message, DeprecationWarning, stacklevel=2)
        if len(successors) == 1:
            # One object under both names, so that setting an attribute has its effect under either.
            sys.modules[module.__name__] = import_module(successors[0])
            return
        for successor in reversed(successors):
            names = vars(import_module(successor))
            vars(module).update({name: value for name, value in names.items() if not name.startswith("_")})


_FINDER = _MovedModules()


def find_moved_modules() -> None:
    """Add the old names to Python's import system. Each top-level package calls this."""
    if _FINDER not in sys.meta_path:
        sys.meta_path.append(_FINDER)
