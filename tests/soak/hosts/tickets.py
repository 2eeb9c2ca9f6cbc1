"""The tickets of the soak, and the two witnesses of their work: the model's server and a fresh clone."""

from collections import Counter
from threading import Event

from tests.soak.hosts.agent import FILE
from tests.soak.hosts.host import TOOL
from tests.soak.submitter import Submitter
from tests.support.samples.git_repos import git
from tests.support.waits import WAIT_SECONDS

LINES = tuple(f"line {number}" for number in range(20))
FILES = {
    FILE: "".join(f"{line}\n" for line in LINES).encode(),
    # With so many files, workspaces share the listing of their base tree.
    **{f"src/part{number % 10}/file{number}.txt": b"%d\n" % number for number in range(300)},
}


class Vendor:
    """A model that records each finished turn."""

    def __init__(self):
        self.turns = []
        """The goal and the host of each turn that has made its last call."""
        self.answers = Event()
        """While this is clear, agents that have made their edits wait for their last reply."""
        self.answers.set()

    def __call__(self, asked):
        step, goal, host, _ = asked.prompt.split()
        if step == "begin":
            return f"work for {goal}"
        self.turns.append((goal, host))
        self.answers.wait(WAIT_SECONDS)
        return "Done."

    def hosts_of(self, goal):
        return [host for finished, host in tuple(self.turns) if finished == goal]


class Tickets(Submitter):
    """Each goal writes one line of the same file, and is named KEY:LINE."""

    def __init__(self, kafka, prefix, url, tool=TOOL):
        super().__init__(kafka, prefix)
        self._url = url
        self._tool = tool
        self._counts = Counter()
        self.goals = {}
        """The goals of each key, by their lines."""

    def submit(self, kind, lines, check="", **fields):
        self._counts[kind] += 1
        key = f"{kind.replace(' ', '-')}-{self._counts[kind]}"
        self.goals[key] = {line: f"{key}:{line}" for line in lines}
        job = {
            "repository": self._url,
            "workspace": key,
            "tasks": [{"role": "agent", "goal": f"Write {goal}"} for goal in self.goals[key].values()],
            # As in a script, neither status nor output shows a missing tool. The key prevents reused results.
            "check": check or f"{self._tool} {key} 2>/dev/null || exit 3",
        }
        self.send_job(key, job | fields)
        return key

    def submit_pair(self, kind):
        """Submit a ticket with one goal, and one with two that have to be merged. Return the goals."""
        keys = (self.submit(kind, [9]), self.submit(kind, [2, 17]))
        return [goal for key in keys for goal in self.goals[key].values()]

    def find_faults(self, keys, vendor, clone):
        """Yield what is wrong with sound tickets that have ended."""
        git(clone.parent, "clone", "--quiet", "--bare", self._url, clone.name)
        for key in keys:
            end = self.ends[key]
            if end["status"] != "succeeded":
                yield f"{key} has ended as {end['status']}: {end['reason']}"
                continue
            expected = list(LINES)
            for line, goal in self.goals[key].items():
                expected[line] = f"work for {goal}"
                if len(hosts := vendor.hosts_of(goal)) != 1:
                    yield f"{goal} was paid for {len(hosts)} times, on {hosts}"
            changed = git(clone, "diff", "--name-only", "main", end["branch"]).split()
            lines = git(clone, "show", f"{end['branch']}:{FILE}").splitlines()
            if (changed, lines) != ([FILE], expected):
                yield f"the branch of {key} changes {len(changed)} files, and has {lines}"
