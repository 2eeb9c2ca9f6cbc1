"""Turns the plan of `convoy prune` into its report: what is deleted, what is kept, and why."""

from collections import Counter
from dataclasses import dataclass
from typing import NamedTuple

from codeconvoy.orchestrator.admin.pruning.plan import Holder, PruneHold, PrunePlan, SubjectKind
from codeconvoy.orchestrator.admin.pruning.survey import FleetSurvey
from codeconvoy.orchestrator.fleet.wording import SHORT_ID


class _Cause(NamedTuple):
    reason: str
    remedy: str


_FORGET = "give the work up with `convoy forget {workspace}`"
_CAUSES = {
    PruneHold.OPEN_JOB: _Cause("{subject} has not ended", "Wait for its end, or run `convoy cancel {name}`"),
    PruneHold.OPEN_PULL_REQUEST: _Cause(
        "{subject} has an open pull request", "Merge or close {pull_request}"
    ),
    PruneHold.PENDING_RESULT: _Cause(
        "{subject} has a pending result", "Merge or delete {branch} in {repository}, or " + _FORGET
    ),
    PruneHold.STOPPED_GOAL: _Cause(
        "{subject} has an unfinished goal", "Retry the goal, or drop it with `convoy {drop}`"
    ),
    PruneHold.UNREACHABLE_REMOTE: _Cause(
        "{subject} has a result at {repository}, which can't be fetched",
        "Prune with the git workers' access to that URL, or " + _FORGET,
    ),
    PruneHold.UNFINISHED_GROUP: _Cause(
        "{subject} is unfinished", "Its owner finds the next step with `convoy status GROUP`"
    ),
    PruneHold.NEW_ATTACHMENT: _Cause(
        "{subject} was stored for a job that may still come", "Prune again 24 hours after its upload"
    ),
    PruneHold.TODAYS_SPENDING: _Cause(
        "today's spending counts until midnight UTC", "Prune again after 00:10 UTC"
    ),
    PruneHold.RECENT: _Cause("{subject} is too recent", "Prune again later, or with a shorter --older-than"),
}
_UNREAD = _Cause("the orchestrator has yet to read them", "Prune again; if they stay, run `convoy doctor`")


@dataclass(frozen=True, slots=True)
class KeptWorkspace:
    """A workspace that `convoy prune` keeps for another reason than its age, with that reason."""

    workspace: str
    reason: str


@dataclass(frozen=True, slots=True)
class HeldRecords:
    """Unneeded records of a topic that can't be deleted, because an earlier record must be kept."""

    topic: str
    records: int
    by: str
    remedy: str


@dataclass(frozen=True, slots=True)
class PruneReport:
    dry_run: bool
    workspaces: list[str]
    jobs: int
    records: dict[str, int]
    kept: list[KeptWorkspace]
    held_back: list[HeldRecords]
    given_up: list[str]


def report_of(survey: FleetSurvey, plan: PrunePlan, *, dry_run: bool) -> PruneReport:
    records = Counter[str]()
    held = Counter[tuple[str, _Cause]]()
    for at, cut in sorted(plan.cuts.items()):
        records[at.topic] += cut.records
        if cut.holder:
            held[at.topic, _describe(cut.holder, survey)] += cut.held_back
    held[survey.fleet.topics.submissions, _UNREAD] = survey.unread_submissions
    return PruneReport(
        dry_run=dry_run,
        workspaces=sorted(plan.names(SubjectKind.WORKSPACE)),
        jobs=len(survey.jobs.keys() & plan.names(SubjectKind.JOB)),
        records={topic: count for topic, count in records.items() if count},
        kept=[
            KeptWorkspace(subject.name, _describe(holder, survey).reason)
            for subject, holder in sorted(plan.kept.items())
            if subject.kind is SubjectKind.WORKSPACE and holder.hold is not PruneHold.RECENT
        ],
        held_back=[HeldRecords(topic, count, *cause) for (topic, cause), count in held.items() if count],
        given_up=[
            f"{survey.branches[name]} in {survey.kept_by_git[name]}"
            for name in sorted(survey.kept_by_git.keys() & plan.names(SubjectKind.WORKSPACE))
        ],
    )


def _describe(holder: Holder, survey: FleetSurvey) -> _Cause:
    names = {"subject": "an earlier record"}
    if holder.subject is not None:
        kind, name = holder.subject
        shown = name if kind in (SubjectKind.WORKSPACE, SubjectKind.GROUP) else name[:SHORT_ID]
        names = {"subject": f"{kind} {shown}", "name": shown}
        if kind is SubjectKind.JOB:
            names |= _places_of(name, survey)
    reason, remedy = _CAUSES[holder.hold]
    if holder.hold is PruneHold.PENDING_RESULT and not survey.gives_up:
        remedy += ". --give-up also prunes old results whose branches have all their changes"
    return _Cause(reason.format_map(names), remedy.format_map(names))


def _places_of(job_id: str, survey: FleetSurvey) -> dict[str, str]:
    """Return where a job's work is now, which a later job may have carried to another workspace."""
    job = survey.jobs.get(job_id)
    if job is None or job.spec is None:
        return {}
    goal = survey.pending.get(job_id)
    workspace = goal.workspace if goal else job.spec.workspace
    drop = f"undo {goal.drop_id[:SHORT_ID]}" if goal and goal.drop_id else f"forget {workspace}"
    link = job.pull.link or job.membership.pull_request
    branch = survey.branches.get(workspace, "its branch")
    return {
        "repository": job.spec.repository,
        "drop": drop,
        "workspace": workspace,
        "branch": branch,
        "pull_request": link.url if link and link.url else f"the pull request of {branch}",
    }
