"""A team with its own repository on Gitea, its own tool, and a producer of tickets."""

from tests.soak.backlog.project import FLEET_LOGIN
from tests.soak.hosts.agent import FILE, REQUEST
from tests.soak.hosts.tickets import FILES, Tickets
from tests.support.processes.fleets import until
from tests.support.samples.git_repos import git, repository


class Team:
    def __init__(self, name, maintainer, kafka, fleet):
        self.name = name
        self.tool = f"{name}-lint"
        path = f"{maintainer.login}/{name}"
        self.url = f"{maintainer.url}/{path}.git"
        self.tickets = Tickets(kafka, fleet.prefix, self.url, self.tool)
        self._maintainer = maintainer
        self._api = f"/repos/{path}"
        maintainer("POST", "/user/repos", name=name, default_branch="main")
        maintainer("PUT", f"{self._api}/collaborators/{FLEET_LOGIN}", permission="write")
        # The workspaces of a large repository share a list of files, which holds back pruning.
        self._clone = repository(fleet.directory.parent / name, {FILE: FILES[FILE], "README": name.encode()})
        git(self._clone, "push", "--quiet", maintainer.git_url(path), "main")
        until(lambda: not maintainer("GET", self._api)["empty"], "Gitea has seen the push")

    def submit(self, kind, lines, **fields):
        return self.tickets.submit(f"{self.name} {kind}", lines, owner=self.name, **fields)

    def pass_ci(self, key):
        commit = self.tickets.ends[key]["commit"]
        self._maintainer("POST", f"{self._api}/statuses/{commit}", context="ci", state="success")

    def close_pull(self, key):
        self._maintainer("PATCH", f"{self._api}/pulls/{self._pull_number(key)}", state="closed")

    def request_line(self, key, line):
        """Ask for one more line in a comment on the ticket's pull request. Return the new goal."""
        goal = f"{key}:{line}"
        self.tickets.goals[key][line] = goal
        path = f"{self._api}/issues/{self._pull_number(key)}/comments"
        self._maintainer("POST", path, body=f"/convoy {REQUEST} {goal}")
        return goal

    def read_branch(self, key, path=FILE):
        git(self._clone, "fetch", "--quiet", self.url, self.tickets.ends[key]["branch"])
        return git(self._clone, "show", f"FETCH_HEAD:{path}")

    def _pull_number(self, key):
        return int(self.tickets.ends[key]["pull_request"].rpartition("/")[2])
