"""An agent's edits after some changes of others, from plain texts."""

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import Notice
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.merge.concurrent.authorship import follow_authors
from codeconvoy.workers.merge.concurrent.fate import trace_changes
from codeconvoy.workers.merge.concurrent.undoings import list_undoings
from codeconvoy.workers.merge.concurrent.work import ConcurrentWork
from codeconvoy.workers.merge.history.file_history import HistoryStep, trace_files


class Script(str):
    """The text of an executable file."""


class Meeting:
    """Each step maps paths to texts, or to None for a deletion. The last one is the agent's."""

    def __init__(self, base, *steps, has_notice=False, own_sides=frozenset()):
        self._contents = {}
        self.files = dict(base)
        *theirs, mine = (HistoryStep(number, self._apply(step)) for number, step in enumerate(steps, 1))
        notices = {Notice(path=file.path, change=number) for number, files in theirs for file in files}
        work = ConcurrentWork(
            {edit.path: edit for edit in mine.files},
            trace_files(theirs, self._contents),
            self._contents,
            notices=notices if has_notice else set(),
            own_sides=own_sides,
            paths={number: {file.path for file in files} for number, files in theirs},
        )
        work = follow_authors(work)
        self.traces = trace_changes(work)
        overwritten = (trace for trace in self.traces if trace.is_overwritten)
        self.questions = [undoing.path for undoing in list_undoings(overwritten)]
        self.is_altered = any(trace.is_altered for trace in self.traces)

    def _apply(self, step):
        changed = [Changed(path, self._store(self.files.get(path)), self._store(step[path])) for path in step]
        self.files = {path: text for path, text in (self.files | step).items() if text is not None}
        return [file for file in changed if file.before != file.after]

    def _store(self, text):
        if text is None:
            return None
        blob = blob_id(text.encode())
        self._contents[blob] = text.encode()
        return Entry(blob=blob, mode=Mode.EXECUTABLE if isinstance(text, Script) else Mode.FILE)
