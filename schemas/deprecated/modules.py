"""Keeps the old names of moved modules importable. To move a module or a package, add a row to `MOVED`."""

import os
import sys
import warnings
from collections.abc import Mapping
from importlib import import_module
from importlib.machinery import ModuleSpec, SourceFileLoader
from types import CodeType, ModuleType

_PACKAGE = "codeconvoy."
_ROOT = os.path.dirname(os.path.dirname(os.path.dirname(__file__)))
_SUBMIT = ("orchestrator.actions.submit", "orchestrator.actions.cancel", "orchestrator.fleet.client")
MOVED: Mapping[str, tuple[str, ...]] = {
    "orchestrator.actions.applied_branches": ("orchestrator.actions.applying.applied_branches",),
    "orchestrator.actions.apply": ("orchestrator.actions.applying.apply",),
    "orchestrator.actions.apply_check": ("orchestrator.actions.applying.merge_check",),
    "orchestrator.actions.apply_plan": ("orchestrator.actions.applying.plan",),
    "orchestrator.actions.apply_result": ("orchestrator.actions.applying.selection",),
    "orchestrator.actions.applying.branch_checks": ("workers.result.merge_checks",),
    "orchestrator.actions.branch_checks": ("workers.result.merge_checks",),
    "orchestrator.actions.continuation": ("orchestrator.actions.continuing.continuation",),
    "orchestrator.actions.deleted_branch": ("orchestrator.actions.applying.deleted_branch",),
    "orchestrator.actions.diff": ("orchestrator.actions.applying.diff",),
    "orchestrator.actions.groups.admissions": ("orchestrator.upkeep.groups.admissions",),
    "orchestrator.actions.groups.advancing": ("orchestrator.upkeep.groups.advancing",),
    "orchestrator.actions.leftovers": ("orchestrator.actions.continuing.leftovers",),
    "orchestrator.actions.own_rounds": ("orchestrator.actions.publishing.own_rounds",),
    "orchestrator.actions.project.defaults": ("workers.project_settings.defaults",),
    "orchestrator.actions.project.goals": ("orchestrator.actions.project.job_of_goals",),
    "orchestrator.actions.project.kinds": ("workers.ecosystems.catalog",),
    "orchestrator.actions.project.manifests": ("workers.ecosystems.project",),
    "orchestrator.actions.project.native_kinds": ("workers.ecosystems.native",),
    "orchestrator.actions.project.node_kinds": ("workers.ecosystems.node_projects",),
    "orchestrator.actions.project.python_kinds": ("workers.ecosystems.python_projects",),
    "orchestrator.actions.project.reporting": ("workers.ecosystems.project",),
    "orchestrator.actions.project.working_tree": ("orchestrator.actions.project.uncommitted",),
    "orchestrator.actions.publish": ("orchestrator.actions.publishing.publish",),
    "orchestrator.actions.pull_requests.authors": ("orchestrator.actions.pull_requests.fixes",),
    "orchestrator.actions.pull_requests.ending": ("orchestrator.upkeep.pull_requests.ending",),
    "orchestrator.actions.pull_requests.fleet_work": ("orchestrator.upkeep.pull_requests.fleet_work",),
    "orchestrator.actions.pull_requests.poller": ("orchestrator.upkeep.pull_requests.poller",),
    "orchestrator.actions.pull_requests.polls": ("orchestrator.upkeep.pull_requests.polls",),
    "orchestrator.actions.pull_requests.upkeep": ("orchestrator.upkeep.pull_requests.visit",),
    "orchestrator.actions.record_applied": ("orchestrator.actions.applying.record_applied",),
    "orchestrator.actions.requests": ("orchestrator.actions.send_request",),
    "orchestrator.actions.rescue": ("orchestrator.actions.by_hand.rescue",),
    "orchestrator.actions.resolutions": ("orchestrator.actions.by_hand.resolutions",),
    "orchestrator.actions.resolve": ("orchestrator.actions.by_hand.resolve",),
    "orchestrator.actions.retry": ("orchestrator.actions.continuing.retry",),
    "orchestrator.actions.successor": ("orchestrator.actions.continuing.successor",),
    "orchestrator.actions.take_over": ("orchestrator.actions.by_hand.take_over",),
    "orchestrator.actions.tell": ("orchestrator.actions.continuing.tell",),
    "orchestrator.actions.undo": ("orchestrator.actions.publishing.undo",),
    "orchestrator.actions.update": ("orchestrator.actions.continuing.update",),
    "orchestrator.actions.vote": ("orchestrator.actions.by_hand.vote",),
    "orchestrator.admin.audit.undone": ("orchestrator.admin.audit.overwritten_work",),
    "orchestrator.admin.migration.plan": ("orchestrator.admin.migration.record_plan",),
    "orchestrator.admin.operations.findings": ("orchestrator.admin.operations.doctor_findings",),
    "orchestrator.admin.operations.sandbox_view": ("orchestrator.admin.operations.doctor",),
    "orchestrator.audit": ("orchestrator.admin.audit",),
    "orchestrator.board": ("orchestrator.ui.board",),
    "orchestrator.cli": ("orchestrator.ui.cli",),
    "orchestrator.connection": ("orchestrator.fleet.connection",),
    "orchestrator.demo": ("orchestrator.ui.demo",),
    "orchestrator.fleet.client": ("orchestrator.fleet.client_records",),
    "orchestrator.history": ("orchestrator.views.history",),
    "orchestrator.hosting.container.plan": ("orchestrator.hosting.container.launcher",),
    "orchestrator.hosting.local.leases": ("orchestrator.hosting.local.reservations",),
    "orchestrator.hosting.local.maven_repositories": ("orchestrator.hosting.local.jar_download",),
    "orchestrator.hosting.local.programs": ("orchestrator.hosting.local.server_programs",),
    "orchestrator.hosting.local.services": ("orchestrator.hosting.local.kafka_and_redis",),
    "orchestrator.job_file.protect_checks": ("workers.project_settings.protect_checks",),
    "orchestrator.jobs": (
        "orchestrator.actions",
        "orchestrator.job_file",
        "orchestrator.service",
        "orchestrator.views",
    ),
    "orchestrator.jobs.job_file": ("orchestrator.job_file.loading",),
    "orchestrator.jobs.submit": _SUBMIT,
    "orchestrator.local": ("orchestrator.hosting.local",),
    "orchestrator.migration": ("orchestrator.admin.migration",),
    "orchestrator.operations": ("orchestrator.admin.operations",),
    "orchestrator.processes": ("orchestrator.hosting.processes",),
    "orchestrator.project": ("orchestrator.actions.project",),
    "orchestrator.pull_requests": ("orchestrator.actions.pull_requests",),
    "orchestrator.service.admissions": ("orchestrator.upkeep.groups.admissions",),
    "orchestrator.settings": ("orchestrator.fleet.settings",),
    "orchestrator.submit": _SUBMIT,
    "orchestrator.ui.board.address": ("orchestrator.ui.board.listening",),
    "orchestrator.ui.board.markdown": ("orchestrator.ui.board.rendering",),
    "orchestrator.ui.board.pages.lanes": ("orchestrator.ui.board.pages.job_lanes",),
    "orchestrator.ui.board.text": ("orchestrator.ui.board.display_text",),
    "orchestrator.ui.cli.git_outage": ("orchestrator.client.git_outage",),
    "orchestrator.ui.cli.running": ("orchestrator.ui.cli.run_job",),
    "orchestrator.ui.cli.terminal.events": ("orchestrator.ui.cli.terminal.job_events",),
    "orchestrator.ui.cli.terminal.requests": ("orchestrator.ui.cli.terminal.open_requests",),
    "orchestrator.ui.mcp.launches": ("orchestrator.client.launches",),
    "orchestrator.ui.mcp.results": ("orchestrator.ui.mcp.tool_results",),
    "orchestrator.views.agent_phrases": ("orchestrator.views.tasks.agent_phrases",),
    "orchestrator.views.applied_targets": ("orchestrator.views.groups.applied_targets",),
    "orchestrator.views.as_json": ("orchestrator.views.jobs.as_json",),
    "orchestrator.views.attention": ("orchestrator.views.needs_person.attention",),
    "orchestrator.views.campaign": ("orchestrator.views.jobs.campaign",),
    "orchestrator.views.conflict_sides": ("orchestrator.views.needs_person.conflict_sides",),
    "orchestrator.views.conflicts": ("orchestrator.views.needs_person.conflicts",),
    "orchestrator.views.cost": ("orchestrator.views.jobs.cost",),
    "orchestrator.views.decisions": ("orchestrator.views.needs_person.decisions",),
    "orchestrator.views.drafts": ("orchestrator.views.tasks.drafts",),
    "orchestrator.views.gate": ("orchestrator.views.jobs.gate",),
    "orchestrator.views.goals": ("orchestrator.views.jobs.goals",),
    "orchestrator.views.group": ("orchestrator.views.groups.group",),
    "orchestrator.views.inbox": ("orchestrator.views.results.inbox",),
    "orchestrator.views.job_report": ("orchestrator.views.jobs.job_report",),
    "orchestrator.views.job_result": ("orchestrator.views.results.job_result",),
    "orchestrator.views.job_view": ("orchestrator.views.jobs.job_view",),
    "orchestrator.views.left_work": ("orchestrator.views.results.left_work",),
    "orchestrator.views.person_requests": ("orchestrator.views.needs_person.person_requests",),
    "orchestrator.views.pull_request": ("orchestrator.views.pull_requests.description",),
    "orchestrator.views.pull_status": ("orchestrator.views.pull_requests.pull_status",),
    "orchestrator.views.result_commit": ("orchestrator.views.results.result_commit",),
    "orchestrator.views.result_goals": ("orchestrator.views.results.result_goals",),
    "orchestrator.views.results.next_step": ("schemas.next_step",),
    "orchestrator.views.row_names": ("orchestrator.views.groups.row_names",),
    "orchestrator.views.task_view": ("orchestrator.views.tasks.task_view",),
    "orchestrator.views.timeline": ("orchestrator.views.tasks.timeline",),
    "orchestrator.views.undone": ("orchestrator.views.results.undone",),
    "orchestrator.views.user_branch": ("orchestrator.views.results.user_branch",),
    "orchestrator.views.versions": ("orchestrator.views.tasks.versions",),
    "orchestrator.views.waiting": ("orchestrator.views.tasks.waiting",),
    "orchestrator.views.whole_result": ("orchestrator.views.results.whole_result",),
    "schemas.codec": ("schemas.encoding.codec",),
    "schemas.delay_causes": ("schemas.job.state_parts.delay_causes",),
    "schemas.encoding.registry": ("schemas.encoding.schema_registry",),
    "schemas.job.added_goals": ("schemas.job.steering.added_goals",),
    "schemas.job.beginning": ("schemas.job.life_cycle.beginning",),
    "schemas.job.campaign.finder": ("schemas.job.campaign_finder",),
    "schemas.job.campaign.goals": ("schemas.job.campaign.task_goal",),
    "schemas.job.campaign.progress": ("schemas.job.state_parts.campaign_progress",),
    "schemas.job.carrying": ("schemas.job.branch.carrying",),
    "schemas.job.deadlines": ("schemas.job.timing.deadlines",),
    "schemas.job.delay_causes": ("schemas.job.state_parts.delay_causes",),
    "schemas.job.earlier_votes": ("schemas.job.reviews.earlier_votes",),
    "schemas.job.ends": ("schemas.job.life_cycle.ending",),
    "schemas.job.follow_up": ("schemas.job.steering.follow_up",),
    "schemas.job.following": ("schemas.job.life_cycle.following",),
    "schemas.job.gate": ("schemas.job.branch.gate",),
    "schemas.job.need_answers": ("schemas.job.scheduling.need_answers",),
    "schemas.job.needs": ("schemas.job.scheduling.needs",),
    "schemas.job.pacing": ("schemas.job.scheduling.pacing",),
    "schemas.job.parallel": ("schemas.job.scheduling.parallel",),
    "schemas.job.parts": ("schemas.job.state_parts.features",),
    "schemas.job.pauses": ("schemas.job.timing.pauses",),
    "schemas.job.plan": ("schemas.job.life_cycle.beginning",),
    "schemas.job.preflight": ("schemas.job.life_cycle.preflight",),
    "schemas.job.prepare_runs": ("schemas.job.life_cycle.prepare_runs",),
    "schemas.job.publication": ("schemas.job.branch.publication",),
    "schemas.job.replies": ("schemas.job.life_cycle.submission_replies",),
    "schemas.job.restore": ("schemas.job.life_cycle.restore",),
    "schemas.job.resuming": ("schemas.job.steering.resuming",),
    "schemas.job.reverts": ("schemas.job.branch.reverts",),
    "schemas.job.review": ("schemas.job.reviews.review",),
    "schemas.job.review_held": ("schemas.job.reviews.before_landing",),
    "schemas.job.review_landed": ("schemas.job.reviews.after_landing",),
    "schemas.job.rules": ("schemas.job.user_rules",),
    "schemas.job.scheduling.group": ("schemas.group.record", "schemas.group.life"),
    "schemas.job.stages": ("schemas.job.reviews.stages",),
    "schemas.job.stopping": ("schemas.job.steering.stopping",),
    "schemas.job.submission_replies": ("schemas.job.life_cycle.submission_replies",),
    "schemas.job.talk": ("schemas.job.steering.conversations",),
    "schemas.job.task_commands": ("schemas.job.steering.task_commands",),
    "schemas.job.task_graph": ("schemas.job.scheduling.task_graph",),
    "schemas.job.test_paths": ("schemas.job.reviews.test_paths",),
    "schemas.job.voting": ("schemas.job.reviews.voting",),
    "schemas.job.waits": ("schemas.job.timing.waits",),
    "schemas.job.weakening": ("schemas.job.branch.weakening",),
    "schemas.job.written_tests": ("schemas.job.reviews.written_tests",),
    "schemas.job_deadlines": ("schemas.job.timing.deadlines",),
    "schemas.job_ends": ("schemas.job.life_cycle.ending",),
    "schemas.job_fold": ("schemas.job.fold",),
    "schemas.job_parallel": ("schemas.job.scheduling.parallel",),
    "schemas.job_plan": ("schemas.job.plan",),
    "schemas.job_preflight": ("schemas.job.life_cycle.preflight",),
    "schemas.job_replies": ("schemas.job.replies",),
    "schemas.job_restore": ("schemas.job.life_cycle.restore",),
    "schemas.job_stages": ("schemas.job.reviews.stages",),
    "schemas.job_state": ("schemas.job.state",),
    "schemas.job_step": ("schemas.job.step",),
    "schemas.job_tests": ("schemas.job.reviews.written_tests",),
    "schemas.job_waits": ("schemas.job.timing.waits",),
    "schemas.landing": ("schemas.workspace.landing",),
    "schemas.path_names": ("schemas.workspace.path_names",),
    "schemas.proposal_checks": ("schemas.workspace.proposal_checks",),
    "schemas.record_rules": ("schemas.encoding.record_rules",),
    "schemas.registry": ("schemas.encoding.registry",),
    "schemas.test_paths": ("schemas.job.reviews.test_paths",),
    "workers.agents.codemod.source": ("workers.agents.codemod.parsed_source",),
    "workers.agents.codemod.tidy_candidates": ("workers.agents.codemod.tidy_rules",),
    "workers.agents.coding": (
        "workers.coding.programs",
        "workers.coding.wording",
        "workers.coding.turns",
        "workers.coding.rounds",
    ),
    "workers.agents.coding.claude_presets": ("workers.coding.programs.program",),
    "workers.agents.coding.notices": ("workers.coding.wording.undo_notice",),
    "workers.agents.coding.progress": ("workers.coding.turns.activities",),
    "workers.agents.coding.refusals": ("workers.coding.turns.refused_requests",),
    "workers.agents.coding.run": ("workers.coding.turns.agent_run",),
    "workers.bus": ("workers.runtime.bus",),
    "workers.checkouts.build_caches": ("workers.prepared.build_caches",),
    "workers.checkouts.build_tools": ("workers.ecosystems.ecosystem",),
    "workers.checkouts.conversions": ("workers.snapshots.conversions",),
    "workers.checkouts.download_caches": ("workers.prepared.prepared",),
    "workers.checkouts.draft_rebase": ("workers.snapshots.draft_rebase",),
    "workers.checkouts.file_table": ("workers.snapshots.file_table",),
    "workers.checkouts.file_times": ("workers.snapshots.file_times",),
    "workers.checkouts.git_directory": ("workers.snapshots.git_directory",),
    "workers.checkouts.git_index": ("workers.snapshots.git_index",),
    "workers.checkouts.ignored": ("workers.snapshots.ignored",),
    "workers.checkouts.known_versions": ("workers.checkouts.working_tree",),
    "workers.checkouts.layers": ("workers.snapshots.layers",),
    "workers.checkouts.lfs": ("workers.snapshots.lfs",),
    "workers.checkouts.names": ("workers.snapshots.path_rules",),
    "workers.checkouts.prepare_inputs": ("workers.prepared.inputs",),
    "workers.checkouts.prepare_writes": ("workers.prepared.writes",),
    "workers.checkouts.prepared": ("workers.prepared.prepared",),
    "workers.checkouts.prepared_cache": ("workers.prepared.cache",),
    "workers.checkouts.repositories": ("workers.snapshots.repositories",),
    "workers.checkouts.shared_objects": ("workers.snapshots.shared_objects",),
    "workers.checkouts.snapshots": ("workers.snapshots.snapshots",),
    "workers.checkouts.submodules": ("workers.snapshots.submodules",),
    "workers.checkouts.update": ("workers.snapshots.update",),
    "workers.checks.preflight.durations": ("workers.checks.preflight.preflight",),
    "workers.coding.programs.presets": ("workers.presets.presets",),
    "workers.engine": ("workers.runtime.engine",),
    "workers.forge": ("workers.git.forge",),
    "workers.gate.regressions": ("workers.checks.regressions",),
    "workers.git.comparison": ("workers.result.comparison",),
    "workers.git.forge.address": ("workers.git.forge.hosts",),
    "workers.git.forge.common": ("workers.git.forge.github_and_gitea",),
    "workers.git.forge.description": ("orchestrator.views.pull_requests.description",),
    "workers.git.globs": ("schemas.globs",),
    "workers.git.history": ("workers.git.history_cache",),
    "workers.git.lifetime": ("workers.result.lifetime",),
    "workers.git.transport": ("workers.git.remote_access",),
    "workers.isolation.checkouts": ("workers.checkouts",),
    "workers.isolation.prepared": ("workers.prepared",),
    "workers.isolation.prepared.download_caches": ("workers.prepared.prepared",),
    "workers.isolation.sandbox": ("workers.sandbox",),
    "workers.isolation.services": ("workers.sandbox.services",),
    "workers.isolation.services.presets": ("workers.sandbox.services.ready_made",),
    "workers.isolation.snapshots": ("workers.snapshots",),
    "workers.isolation.toolchains": ("workers.sandbox.toolchains",),
    "workers.isolation.toolchains.maven_settings": ("workers.ecosystems.jvm",),
    "workers.isolation.toolchains.mirrors": (
        "workers.ecosystems.mirrors",
        "workers.sandbox.toolchains.web_access",
    ),
    "workers.isolation.toolchains.package_managers": ("workers.ecosystems.catalog",),
    "workers.isolation.toolchains.tool_settings": ("workers.ecosystems.tool_settings",),
    "workers.llm.adapting": ("workers.llm.safeguards.adapting",),
    "workers.llm.anthropic_provider": ("workers.llm.providers.anthropic_provider",),
    "workers.llm.breaker": ("workers.llm.safeguards.breaker",),
    "workers.llm.budget": ("workers.llm.safeguards.budget", "workers.llm.safeguards.metered"),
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
    "workers.llm.proxy.forwarding": ("workers.llm.proxy.upstream",),
    "workers.llm.proxy.identity": ("workers.llm.proxy.request_identity",),
    "workers.llm.proxy.waits": ("workers.llm.proxy.call_retries",),
    "workers.llm.rate_limit": ("workers.llm.safeguards.rate_limit",),
    "workers.llm.recorded_replies": ("workers.llm.safeguards.recorded_replies",),
    "workers.llm.redacting": ("workers.llm.safeguards.redacting",),
    "workers.llm.replies": ("workers.llm.providers.replies",),
    "workers.llm.retry": ("workers.llm.safeguards.retry",),
    "workers.llm.servers": ("workers.llm.providers.servers",),
    "workers.llm.shared_state": ("workers.llm.safeguards.shared_state",),
    "workers.llm.traced": ("workers.llm.safeguards.traced",),
    "workers.llm.worst_case": ("workers.llm.safeguards.worst_case",),
    "workers.merge.gone_work": ("workers.merge.concurrent.remains",),
    "workers.merge.names": ("workers.merge.validation.duplicate_names",),
    "workers.merge.regions": ("workers.merge.lines.regions",),
    "workers.merge.restoration": ("workers.merge.concurrent.undoings",),
    "workers.merge.structural.rules": ("workers.merge.structural.edit_rules",),
    "workers.projection": ("workers.runtime.projection",),
    "workers.repo_map": ("workers.agents.model.repo_map",),
    "workers.resolution": ("workers.merge",),
    "workers.roles.agents": ("workers.roles.factory",),
    "workers.roles.fleet_protocol": ("workers.roles.handlers",),
    "workers.roles.role": ("schemas.roles", "workers.agents.contract", "workers.agents.old_contract"),
    "workers.roles.validators": ("workers.agents.validators",),
    "workers.runtime.bus.limits": ("workers.runtime.bus.record_limits",),
    "workers.runtime.projection.job_fields": ("workers.runtime.projection.job_layout",),
    "workers.runtime.projection.job_projector": ("workers.job_projection.projector",),
    "workers.runtime.projection.job_search": ("workers.job_projection.job_search",),
    "workers.runtime.projection.jobs": ("workers.job_projection.stored_jobs",),
    "workers.runtime.projection.workspace_fields": ("workers.runtime.projection.workspace_layout",),
    "workers.sandbox.launcher.plan": ("workers.sandbox.launcher.places",),
    "workers.sandbox.launcher.usage": ("workers.sandbox.launcher.process_usage",),
    "workers.store": ("workers.runtime.store",),
    "workers.tasks.agent_context": ("workers.tasks.agent_work.contexts",),
    "workers.tasks.agent_proposals": ("workers.tasks.agent_work.proposals",),
    "workers.tasks.agent_tasks": ("workers.tasks.agent_work.executor",),
    "workers.tasks.agents": ("workers.tasks.agent_work",),
    "workers.tasks.agents.coding": ("workers.coding.rounds",),
    "workers.tasks.agents.coding.check": ("workers.coding.rounds.agent_check",),
    "workers.tasks.agents.coding.runs": ("workers.coding.rounds.agent_setup",),
    "workers.tasks.checks": ("workers.checks",),
    "workers.tasks.checks.command_outputs": ("workers.tasks.command_outputs",),
    "workers.tasks.checks.commands": ("workers.checks.runs",),
    "workers.tasks.checks.commands.junit_files": ("workers.checks.runs.reported_tests",),
    "workers.tasks.checks.executor": ("workers.runner.executor",),
    "workers.tasks.checks.finder": ("workers.campaigns",),
    "workers.tasks.checks.finder.listing": ("workers.campaigns.listed_problems",),
    "workers.tasks.checks.finder.rewritten": ("workers.campaigns.runner",),
    "workers.tasks.checks.finder.sharing": ("workers.campaigns.task_split",),
    "workers.tasks.checks.finder.totals": ("workers.campaigns.listed_problems",),
    "workers.tasks.checks.gate": ("workers.gate",),
    "workers.tasks.checks.gate.bursts": ("workers.gate.gate",),
    "workers.tasks.checks.hooks.agent_hooks": ("workers.coding.rounds.agent_hooks",),
    "workers.tasks.checks.preflight.diagnosis": ("workers.checks.diagnosis",),
    "workers.tasks.checks.sandbox_tasks": ("workers.runner.sandbox_tasks",),
    "workers.tasks.coding": ("workers.tasks.agents.coding",),
    "workers.tasks.coding.executor": ("workers.coding.rounds.agent",),
    "workers.tasks.coding_agent_check": ("workers.coding.rounds.agent_check",),
    "workers.tasks.coding_agent_drafts": ("workers.coding.rounds.drafts",),
    "workers.tasks.coding_agent_tasks": ("workers.coding.rounds.agent",),
    "workers.tasks.coding_agent_work": ("workers.coding.rounds.editing",),
    "workers.tasks.concurrent_work": ("workers.tasks.agent_work.concurrent_work",),
    "workers.tasks.diagnosis": ("workers.checks.diagnosis",),
    "workers.tasks.gate": ("workers.tasks.checks.gate",),
    "workers.tasks.git": ("workers.tasks.git_work",),
    "workers.tasks.git.checked_changes": ("workers.tasks.git_work.publish_changes",),
    "workers.tasks.git.git_tasks": ("workers.tasks.git_work.executor",),
    "workers.tasks.git.merge_ref": ("workers.tasks.git_work.enter_workspace",),
    "workers.tasks.git.protected_links": ("workers.tasks.git_work.import_files",),
    "workers.tasks.git_work.carry_change": ("workers.tasks.git_work.moving.change",),
    "workers.tasks.git_work.carry_plan": ("workers.tasks.git_work.moving.plan",),
    "workers.tasks.git_work.carry_resolution": ("workers.tasks.git_work.moving.resolution",),
    "workers.tasks.git_work.kept_changes": ("workers.result.carrying",),
    "workers.tasks.git_work.revert": ("workers.tasks.git_work.moving.revert", "workers.result.file_versions"),
    "workers.tasks.hooks": ("workers.tasks.checks.hooks",),
    "workers.tasks.ignored_files": ("workers.checks.preflight.ignored_files",),
    "workers.tasks.merge_sides": ("workers.tasks.merge_work.sides",),
    "workers.tasks.merge_tasks": ("workers.tasks.merge_work.executor",),
    "workers.tasks.merges": ("workers.tasks.merge_work",),
    "workers.tasks.missing_environment": ("workers.ecosystems.failures",),
    "workers.tasks.preflight": ("workers.checks.preflight.preflight",),
    "workers.tasks.runner_tasks": ("workers.runner.executor",),
    "workers.tasks.snapshot_commands": ("workers.checks.snapshot_commands",),
    "workers.tasks.weakening": ("workers.checks.weakening",),
    "workers.toolchains": ("workers.isolation.toolchains",),
}
"""The modules that now hold the names of each old one.

A package's row also covers the modules in it, unless they have their own. A target that has moved again is
followed. A name that is in use again keeps its new meaning.
"""


def _source_file(name: str) -> str | None:
    stem = os.path.join(_ROOT, *name.split("."))
    return next(filter(os.path.isfile, (os.path.join(stem, "__init__.py"), f"{stem}.py")), None)


def _closest_row(name: str) -> str:
    """Return the longest prefix of a name that is in `MOVED`, or "" if there is none."""
    while name and name not in MOVED:
        name = name.rpartition(".")[0]
    return name


def current_names(name: str, followed: tuple[str, ...] = ()) -> list[str]:
    """Return the existing modules that a name leads to. All names are without `codeconvoy.`.

    Args:
        name: an old or a current name.
        followed: the rows that led to it. A package that moved into itself would match its row for ever.
    """
    if _source_file(name):
        return [name]
    row = _closest_row(name)
    if not row or row in followed:
        return []
    targets = (target + name.removeprefix(row) for target in MOVED[row])
    return [current for target in targets for current in current_names(target, (*followed, row))]


def _has_moved_members(name: str) -> bool:
    return any(row.startswith(f"{name}.") for row in MOVED)


def _only_module(name: str) -> str | None:
    """Return the source file of an old name's successor, if that is one module and not a package."""
    files = [_source_file(successor) or "" for successor in current_names(name)]
    is_package = _has_moved_members(name) or any(file.endswith("__init__.py") for file in files)
    if len(files) == 1 and not is_package:
        return files[0]
    return None


class _MovedModules:
    """The finder and loader of the old names."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        old = name.removeprefix(_PACKAGE)
        if old == name or _source_file(old) or not (current_names(old) or _has_moved_members(old)):
            return None
        file = _only_module(old)
        # Inheriting from importlib.abc.Loader would slow down each start of `convoy merge`.
        return ModuleSpec(name, self, origin=file, is_package=file is None)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        old = module.__name__.removeprefix(_PACKAGE)
        successors = _warn(old)
        if _only_module(old):
            # One object under both names, so that setting an attribute has its effect under either.
            sys.modules[module.__name__] = import_module(successors[0])
            return
        # An old package stays an object of its own, with an empty path: imports from it then come back to
        # this finder. With its successor's path, Python would load each module a second time.
        for successor in reversed(successors):
            for name, value in vars(import_module(successor)).items():
                if not name.startswith("_") and value is not sys.modules.get(f"{successor}.{name}", module):
                    setattr(module, name, value)

    def get_code(self, name: str) -> CodeType | None:
        """Return the successor's code, for `python -m`."""
        old = name.removeprefix(_PACKAGE)
        _warn(old)
        file = _only_module(old)
        if file:
            return SourceFileLoader(name, file).get_code(name)
        return None


def _warn(old: str) -> list[str]:
    successors = [_PACKAGE + name for name in current_names(old)]
    if successors:  # otherwise a package was dissolved, and each of its modules warns
        message = f"{_PACKAGE}{old} is deprecated. Its names are now in {', '.join(successors)}"
        warnings.warn(message, DeprecationWarning, stacklevel=3)
    return successors


_FINDER = _MovedModules()


def find_moved_modules() -> None:
    """Add the old names to Python's import system. Each top-level package calls this."""
    if _FINDER not in sys.meta_path:
        # First, or the `__pycache__` that git leaves of a moved package would be imported as a namespace.
        sys.meta_path.insert(0, _FINDER)
