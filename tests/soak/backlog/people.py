"""A maintainer and an outsider. They use only the forge, and react to what it shows. Neither merges."""

from collections.abc import Iterator, Mapping
from random import Random

from tests.soak.backlog import issues
from tests.soak.backlog.issues import ISSUES, PAIRS, BacklogModel, Issue
from tests.soak.backlog.project import LABEL, Json, Project, issue_number
from tests.support.servers.gitea import Person


class People:
    def __init__(
        self,
        maintainer: Person,
        outsider: Person,
        projects: Mapping[str, Project],
        model: BacklogModel,
        seed: int,
    ) -> None:
        self.projects = projects
        self.numbers: dict[Issue, int] = {}
        self._maintainer = maintainer
        self._outsider = outsider
        self._model = model
        self._random = Random(f"people {seed}")
        self._proposed: set[Issue] = set()
        self._duties = [self._answer, self._accept, self._withdraw]

    def file_issues(self) -> None:
        for issue in ISSUES:
            author = self._outsider if issue is issues.OUTSIDERS else self._maintainer
            text = issue.text
            if issue is issues.DEPENDANT:
                text += f"\n\nDepends-On: {author.url}/{issues.LIBRARY}/issues/{self.numbers[issues.BLOCKER]}"
            filed = author("POST", f"/repos/{issue.repository}/issues", title=issue.title, body=text)
            self.numbers[issue] = filed["number"]
            self._maintainer("POST", f"{self._path(issue)}/labels", labels=[LABEL])

    def act(self) -> Iterator[str]:
        """Look at the forge once, and yield what has happened."""
        if self._model.requests[issues.DEPENDANT]:
            assert not self.projects[issues.LIBRARY].count_open_issues(), "a dependant has begun too early"
        for duty in tuple(self._duties):
            if done := duty():
                self._duties.remove(duty)
                yield done
        for project in self.projects.values():
            project.ci.work()
            open_pulls = {self.issue_of(project, pull): pull for pull in project.pulls("open")}
            # Only those of an earlier look: Gitea may still be about to start the CI of a new one.
            for issue in open_pulls.keys() & self._proposed:
                project.start_missing_ci(open_pulls[issue])
            opened = open_pulls.keys() - self._proposed
            self._proposed |= opened
            yield from sorted(f"pull request: {issue.title}" for issue in opened)
            pulls = project.list_awaiting_review()
            self._random.shuffle(pulls)
            for pull in pulls:
                yield from self._review(project, pull)

    def comments(self, issue: Issue) -> list[str]:
        """Return the fleet's comments."""
        return self.projects[issue.repository].fleet_comments(self.numbers[issue])

    def issue_of(self, project: Project, pull: Json) -> Issue:
        place = (project.name, issue_number(pull))
        return next(issue for issue in ISSUES if (issue.repository, self.numbers[issue]) == place)

    def _review(self, project: Project, pull: Json) -> Iterator[str]:
        issue = self.issue_of(project, pull)
        # Both of a pair must be written on a base that has neither, or they would not collide.
        if any(issue in pair and not self._proposed.issuperset(pair) for pair in PAIRS):
            return
        if issue is issues.REJECTED:
            self._maintainer("PATCH", f"{project.api}/pulls/{pull['number']}", state="closed")
            yield f"rejected: {issue.title}"
        else:
            project.approve(pull)
            yield f"approved: {issue.title}"

    def _answer(self) -> str:
        if not self._shows(issues.UNCLEAR, issues.QUESTION):
            return ""
        path = f"{self._path(issues.UNCLEAR)}/comments"
        self._outsider("POST", path, body=f"/convoy {issues.LATE_EDIT}")
        self._maintainer("POST", path, body=issues.REPLY)
        return "answered the question"

    def _accept(self) -> str:
        issue = issues.OUTSIDERS
        assert not self._model.requests[issue], "an outsider's text has reached an agent without approval"
        if not self._shows(issue, issue.text):
            return ""
        self._outsider("PATCH", self._path(issue), body=f"{issue.text} {issues.LATE_EDIT}")
        self._maintainer("POST", f"{self._path(issue)}/comments", body="/convoy go")
        return "accepted the quoted text, which its author has edited since"

    def _withdraw(self) -> str:
        if not (self._model.requests[issues.WITHDRAWN] and self.comments(issues.WITHDRAWN)):
            return ""
        self._maintainer("PATCH", self._path(issues.WITHDRAWN), state="closed")
        return "closed an issue while its agent works"

    def _shows(self, issue: Issue, text: str) -> bool:
        return any(text in comment for comment in self.comments(issue))

    def _path(self, issue: Issue) -> str:
        return f"/repos/{issue.repository}/issues/{self.numbers[issue]}"
