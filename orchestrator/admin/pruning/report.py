"""A plan, as the operator reads it."""

from collections import Counter
from dataclasses import dataclass

from codeconvoy.orchestrator.admin.pruning.plan import Hold, Holder, PrunePlan, SubjectKind
from codeconvoy.orchestrator.admin.pruning.survey import Survey
from codeconvoy.orchestrator.fleet.wording import SHORT_ID

_PHRASES = {
    Hold.OPEN_JOB: "{} has not ended",
    Hold.OPEN_PULL_REQUEST: "{} has an open pull request",
    Hold.PENDING_RESULT: "{} has a pending result: apply or undo it",
    Hold.UNFINISHED_GROUP: "{} is unfinished",
    Hold.GROUP_BUDGET: "{} has spent a part of its budget",
    Hold.NEW_ATTACHMENT: "{} was stored for a job that may still come",
    Hold.TODAYS_SPENDING: "today's spending counts until midnight UTC",
    Hold.RECENT: "{} is too recent",
}


@dataclass(frozen=True, slots=True)
class KeptWorkspace:
    """A workspace that stays whatever its age."""

    workspace: str
    reason: str


@dataclass(frozen=True, slots=True)
class HeldRecords:
    """Records that stay only because an earlier one in their partition does."""

    topic: str
    records: int
    by: str


@dataclass(frozen=True, slots=True)
class PruneReport:
    """The effects of a plan."""

    dry_run: bool
    workspaces: list[str]
    jobs: int
    records: dict[str, int]
    kept: list[KeptWorkspace]
    held_back: list[HeldRecords]


def report_of(survey: Survey, plan: PrunePlan, *, dry_run: bool) -> PruneReport:
    records = Counter[str]()
    held = Counter[tuple[str, str]]()
    for at, cut in sorted(plan.cuts.items()):
        records[at.topic] += cut.records
        if cut.holder:
            held[at.topic, _describe(cut.holder)] += cut.held_back
    held[survey.fleet.topics.submissions, "the orchestrator has yet to read them"] = survey.unread_submissions
    return PruneReport(
        dry_run=dry_run,
        workspaces=sorted(plan.names(SubjectKind.WORKSPACE)),
        jobs=len(survey.jobs.keys() & plan.names(SubjectKind.JOB)),
        records={topic: count for topic, count in records.items() if count},
        kept=[
            KeptWorkspace(subject.name, _describe(holder))
            for subject, holder in sorted(plan.kept.items())
            if subject.kind is SubjectKind.WORKSPACE and holder.hold is not Hold.RECENT
        ],
        held_back=[HeldRecords(topic, count, by) for (topic, by), count in held.items() if count],
    )


def _describe(holder: Holder) -> str:
    if holder.subject is None:
        return _PHRASES[holder.hold].format("an earlier record")
    kind, name = holder.subject
    shown = name if kind in (SubjectKind.WORKSPACE, SubjectKind.GROUP) else name[:SHORT_ID]
    return _PHRASES[holder.hold].format(f"{kind} {shown}")
