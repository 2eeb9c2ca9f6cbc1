"""The oracle of a user's week: a tiny project, and what the rules of a result say about it. Pure."""

import re
from dataclasses import dataclass, field
from enum import Enum, auto
from posixpath import basename, dirname

SCRIPT = """read name < api
status=0
exec > report.xml
echo '<testsuite><testcase name="base"/>'
for file in *.call; do
    [ -e "$file" ] || continue
    read called < "$file"
    echo "<testcase name='$file'>"
    [ "$called" = "$name" ] || { echo '<failure/>'; status=1; }
    echo '</testcase>'
done
echo '</testsuite>'
exit $status
"""
"""Has a test for each caller, which has to use the present name of the function."""


def settings_for(script):
    return f'check = ". ./{script}"\ncheck_report = "report.xml"\n'


FILES = {
    "api": "total\n",
    "list": "names:\n",
    "CHANGELOG.md": "# Changes\n\n- The start\n",
    "notes": "notes:\n",
    "lib/index": "the library\n",
    "check.sh": SCRIPT,
    "convoy.toml": settings_for("check.sh"),
}


def failing_tests(files):
    return {path for path, text in files.items() if path.endswith(".call") and text != files["api"]}


def library_of(files):
    return next(dirname(path) for path in files if basename(path) == "index")


def marks_in(*texts):
    return set(re.findall(r"\bn\d+\b", " ".join(texts)))


def marks_of(files):
    return marks_in(*files, files["list"], files["CHANGELOG.md"])


def unordered(files):
    """Agents sign the list and extend the changelog in any order."""
    return files | {path: sorted(files[path].split()) for path in ("list", "CHANGELOG.md")}


class State(Enum):
    PENDING = auto()
    SQUASHED = auto()
    """It is in a squash that does not name it, and that no job, apply, update or undo has seen yet."""
    APPLIED = auto()
    DROPPED = auto()


@dataclass
class Request:
    """`call` writes a caller, `sign` extends the only line of `list`, and `add` extends the library.

    `note` adds a line to the changelog. `wire` calls, signs and notes, so it can both conflict and fail.
    """

    verb: str
    mark: str
    """The word by which its work is found."""
    state: State = State.PENDING
    built_on: str | None = None
    """What `needs` returned when an agent last worked on it."""

    def __str__(self):
        return f"{self.verb} {self.mark}"

    def needs(self, files):
        """Return the text on which the work depends. While that stays, the work merges and passes."""
        return "".join({"call": files["api"], "sign": files["list"]}.get(verb, "") for verb in self.parts)

    @property
    def parts(self):
        return ("call", "sign", "note") if self.verb == "wire" else (self.verb,)

    def edit(self, files):
        return {path: text for verb in self.parts for path, text in self._edit_for(verb, files).items()}

    def _edit_for(self, verb, files):
        if verb == "note":
            line = f"- Note {self.mark}\n"
            log = files["CHANGELOG.md"]
            return {"CHANGELOG.md": log if line in log else log + line}
        if verb == "call":
            return {f"{self.mark}.call": files["api"]}
        if verb == "add":
            return {f"{library_of(files)}/{self.mark}": f"{self.mark}\n"}
        return {"list": " ".join(dict.fromkeys([*files["list"].split(), self.mark])) + "\n"}


def with_work(files, requests):
    for request in requests:
        files = files | request.edit(files)
    return files


@dataclass
class Goal:
    requests: list[Request]
    """The goal and its follow-ups."""
    goal_id: str = ""

    @property
    def states(self):
        return {request.state for request in self.requests}

    @property
    def labels(self):
        """The states that `convoy status` may show."""
        if State.DROPPED in self.states:
            return {"DROPPED"}
        if State.PENDING not in self.states:
            return {"APPLIED"}
        return {"READY", "CONFLICTS"}


@dataclass
class Result:
    """The goals of one branch."""

    goals: list[Goal] = field(default_factory=list)

    def requests(self, state):
        return [request for goal in self.goals for request in goal.requests if request.state is state]

    def marks(self, state):
        return {request.mark for request in self.requests(state)}

    @property
    def pending(self):
        return self.requests(State.PENDING)

    def tree_on(self, files):
        """Return the user's files plus each pending goal. So nothing that they have removed returns."""
        return with_work(files, self.pending)

    def follow_git(self, patched, named):
        """Take the marks in the branch's patches and messages. Only an unseen squash can be taken back."""
        for request in (*self.pending, *self.requests(State.SQUASHED)):
            if request.mark not in patched:
                request.state = State.PENDING
            else:
                request.state = State.APPLIED if request.mark in named else State.SQUASHED

    def record(self, state):
        for request in self.requests(state):
            request.state = State.APPLIED
