"""The agent of a user's week. It notes each call that the model does not allow."""

from tests.support.week.model import Result, State, marks_of, with_work


class WeekAgent:
    def __init__(self):
        self.result = Result()
        self.visible = set()
        """The marks that the user's tip and the pending goals have."""
        self.meanwhile = None
        """What the user does during the next round."""
        self.faults = []
        """A failed assertion would only fail the round, which the fleet repeats."""

    def __call__(self, task, text, files):
        print(f"    agent: {text}")
        if (meanwhile := self.meanwhile) is not None:
            self.meanwhile = None
            meanwhile()
        if surplus := marks_of(files) - self.visible:
            self.faults.append(f"the agent of {text!r} sees {surplus}, which was removed")
        requests = self._asked_for(task, text, files)
        if all(request.built_on == request.needs(files) for request in requests):
            self.faults.append(f"an agent is called for {text!r}, which is applied, or merges and passes")
        for request in requests:
            request.built_on = request.needs(files)
        return dict(with_work(files, requests).items() - files.items())

    def _asked_for(self, task, text, files):
        """Return the pending requests of a round. A carried change can hold several of one goal."""
        goals = (goal for goal in self.result.goals if text in map(str, goal.requests))
        carried = set(task.carried.paths if task.carried else ())
        return [
            request
            for goal in goals
            for request in goal.requests
            if request.state is State.PENDING
            and (str(request) == text or (request.built_on and carried.intersection(request.edit(files))))
        ]
