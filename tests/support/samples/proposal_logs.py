"""Draws logs of proposals."""

from hypothesis import strategies as st

from codeconvoy.schemas.events import Consistency, Strategy
from codeconvoy.schemas.proposals import Close, Edit, Judged, MergeTry, ProposalRecord, Unmerged, Void
from codeconvoy.schemas.results import Checked, Result, Reviewed, Worked
from tests.support.samples.workspaces import ProposalLog, edit, proposed, record

PATHS = st.sampled_from(["a", "b", "d/a", "d/A", "D/a", "d", "e/f/g"])
CONTENTS = st.sampled_from([None, b"1", b"2", b"3"])
TASKS = st.sampled_from(["t1", "t2", "t3"])
FILES = {"a": b"1", "d/a": b"1", "d/A": b"2"}
CHECKED = Checked(passed=True, executed=True, exit_code=0)
RESULTS: st.SearchStrategy[Result] = st.sampled_from(
    (Worked(), Worked(), Reviewed(approved=True, lens="all"), CHECKED)
)
JOBS = {"t1": "j1", "t2": "j1", "t3": "j2"}
STRATEGIES = st.lists(st.sampled_from(list(Strategy)), max_size=3, unique=True).map(tuple)


SMALL = st.integers(1, 3)
ANY = st.integers(0, 3)
READS = st.lists(PATHS, max_size=2).map(tuple)
CONSISTENCIES = st.sampled_from(Consistency)
KINDS = st.sampled_from(["propose"] * 8 + ["merge", "merge", "unmerged", "void", "close", "again"])


@st.composite
def logs(draw: st.DrawFn) -> ProposalLog:
    log = ProposalLog(FILES)
    for _ in range(draw(st.integers(1, 25))):
        log.add(_next_record(draw, log))
    return log


# Not strategies themselves: Hypothesis would examine a new one for each record.


def _next_record(draw: st.DrawFn, log: ProposalLog) -> ProposalRecord:
    """Whatever may come next: mostly proposals on what is there, at times anything else."""
    task = draw(TASKS)
    round_ = draw(SMALL)
    kind = draw(KINDS)
    snapshots = st.integers(0, log.workspace.changes)
    known = log.workspace.rounds.get(task)
    tried = known.conflict.merge if known is not None and known.conflict is not None else None
    if tried is None or draw(ANY) == 0:
        tried = MergeTry(strategy=Strategy.THREE_WAY, number=draw(SMALL))
    if kind == "again":
        return log.records[draw(st.integers(0, len(log.records) - 1))]
    if kind == "void":
        return record(Void(reason="late"), task, round_, JOBS[task])
    if kind == "unmerged":
        return record(Unmerged(merge=tried, reason="no"), task, round_, JOBS[task])
    if kind == "close":
        judged = [Judged(path=draw(PATHS), snapshot=draw(snapshots)) for _ in range(draw(ANY) // 2)]
        close = Close(number=draw(SMALL), judged=tuple(judged), tasks=("t1", "t2"))
        return record(close, "", 0, JOBS[draw(TASKS)])
    edits = {one.path: one for one in [_edit(draw, log) for _ in range(draw(ANY))]}
    payload = proposed(
        *edits.values(),
        snapshot=draw(snapshots),
        reads=draw(READS),
        strategies=draw(STRATEGIES),
        consistency=draw(CONSISTENCIES),
        merge=tried if kind == "merge" else None,
        result=draw(RESULTS),
    )
    return record(payload, task, round_, JOBS[task])


def _edit(draw: st.DrawFn, log: ProposalLog) -> Edit:
    made = edit(draw(PATHS), draw(CONTENTS), draw(CONTENTS))
    if draw(ANY):  # made on what the file holds
        file = log.workspace.files.get(made.path)
        return Edit(
            path=made.path, base=file.entry if file else None, result=made.result, content=made.content
        )
    return made
