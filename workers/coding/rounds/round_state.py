"""The state that the steps of a round of edits share."""

from codeconvoy.schemas.parts.meetings import Meeting
from codeconvoy.schemas.parts.messages import MAX_QUESTIONS
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.proposals import ScriptRun
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.coding.rounds.agent_check import AgentCheck
from codeconvoy.workers.coding.rounds.others_work import OthersWork
from codeconvoy.workers.coding.rounds.unseen_files import UnseenFiles
from codeconvoy.workers.coding.rounds.weakening_notes import WeakeningNotes
from codeconvoy.workers.coding.turns.agent_run import AgentRun
from codeconvoy.workers.git.writing.commit_text import default_message
from codeconvoy.workers.meetings.other_side import MetChange

READ_SECONDS = (0.5, 10.0)
"""The first and the longest pause before an unavailable workspace is read again."""


class RoundState:
    """What one step of a round finds out, and a later step needs."""

    def __init__(self, run: AgentRun, work: EditWork, check: AgentCheck, others: OthersWork) -> None:
        self.run = run
        self.work = work
        self.check = check
        self.others = others
        self.weakening = WeakeningNotes(run)
        self.unseen = UnseenFiles(run.checkout)
        self.script: ScriptRun | None = None
        self.author = run.task.role
        """The role that the edits are credited to."""
        self.objection = ""
        """The message about the last fault that was found in the edits."""
        self.met: list[MetChange] = []
        """The changes that the draft has met in a function, until the agent gets a turn with them."""
        self.meetings: tuple[Meeting, ...] = ()
        """The draft's earlier meetings, which no message shows."""
        self.failed_turns = 0
        """See `Worked.failed_turns`."""
        self.agent_ended_at = 0
        """See `Worked.agent_ended_at`."""
        self.earlier_message = ""
        """The commit message of the continued draft."""
        self.users_message = ""
        """See `StoredResult.users_message`."""
        self.given_message = ""
        """The last commit message that the agent has ended a turn with."""
        self.only_checks_rules = False
        """The task's work has landed, and the round only brings rules that it may already follow."""
        self.report = work.report
        """The report on the whole goal, up to the last turn."""
        follow_ups = (message for message in reversed(run.task.messages) if message.is_follow_up)
        self.default_message = default_message(run.task, follow_ups)
        """The commit message if the agent provides none."""

    def report_with_memory(self) -> AgentReport | None:
        """Return the report on the goal, together with the notes that the agent has written to its memory."""
        return self.run.memory.add_to(self.report) if self.run.memory else self.report

    @property
    def may_ask(self) -> bool:
        """Whether the agent may ask its user another question."""
        return self.work.questions < MAX_QUESTIONS
