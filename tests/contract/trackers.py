"""What people do with the issues of `ann/shop`, on a real Gitea and on the stubs of GitHub and GitLab."""

from itertools import count

from tests.support.processes.fleets import until
from tests.support.servers.gitlab_stub import PROJECT, USERS

LABELS = ("bug", "docs", "convoy later", "For Convoy")


class GitHubTracker:
    robot = "Copilot"

    def __init__(self, stub):
        self.stub = stub
        self.url = f"{stub.url}/ann/shop.git"
        self.environment = stub.environment
        stub.labels = list(LABELS)

    def file(self):
        number = len(self.stub.issues) + 1
        self.stub.issues[number] = self.stub.post("ann", "Text", title="Title", labels=[])
        return number

    def label(self, number, name, login="ann"):
        self.stub.issues[number]["labels"].append({"id": 1, "name": name})
        self._record(number, "labeled", name, login)

    def unlabel(self, number, name):
        self.stub.issues[number]["labels"].remove({"id": 1, "name": name})
        self._record(number, "unlabeled", name, "ann")

    def close(self, number):
        self.stub.issues[number]["state"] = "closed"

    def close_by_commit(self, number):
        self.close(number)
        self.stub.closers[number] = "Commit"

    def propose_fix(self, number, *, is_merged):
        if is_merged:
            self.close(number)
            self.stub.closers[number] = "PullRequest"

    def block(self, number, by):
        self.stub.blockers.setdefault(number, []).append(by)

    def _record(self, number, kind, name, login):
        post = self.stub.post(login, "")
        event = {"id": post["id"], "event": kind, "actor": post["user"], "label": {"name": name}}
        self.stub.events.setdefault(number, []).append(event)


class GitLabTracker:
    robot = "rabbit"

    def __init__(self, stub):
        self.stub = stub
        self.url = f"{stub.url}/{PROJECT}.git"
        self.environment = stub.environment
        self._ids = count(1)
        stub.labels = list(LABELS)

    def file(self):
        number = len(self.stub.issues) + 1
        self.stub.add_issue(number, "ann", "Title", "Text", labels=[])
        return number

    def label(self, number, name, login="ann"):
        self.stub.issues[number]["labels"].append(name)
        self._record(number, "add", name, login)

    def unlabel(self, number, name):
        self.stub.issues[number]["labels"].remove(name)
        self._record(number, "remove", name, "ann")

    def close(self, number, **source):
        self.stub.issues[number]["state"] = "closed"
        self.stub.state_events[number] = [{"id": next(self._ids), "state": "closed", **source}]

    def close_by_commit(self, number):
        self.close(number, source_commit="1" * 40)

    def propose_fix(self, number, *, is_merged):
        state = "merged" if is_merged else "opened"
        self.stub.closed_by[number] = [{"iid": 1, "title": "Fix", "state": state, "web_url": ""}]
        if is_merged:
            self.close(number)

    def block(self, number, by):
        self.stub.links.setdefault(number, []).append({**self.stub.issues[by], "link_type": "is_blocked_by"})
        self.stub.links.setdefault(by, []).append({**self.stub.issues[number], "link_type": "blocks"})

    def _record(self, number, action, name, login):
        user = {"id": USERS[login], "username": login}
        event = {"id": next(self._ids), "action": action, "user": user, "label": {"name": name}}
        self.stub.label_events.setdefault(number, []).append(event)


class GiteaTracker:
    robot = "triage-bot"
    _API = "/repos/ann/shop"

    def __init__(self, admin):
        self._people = {login: admin.add_user(login) for login in ("ann", "bot", self.robot)}
        self._ann = self._people["ann"]
        self._ann("POST", "/user/repos", name="shop", default_branch="main", auto_init=True)
        for login in ("bot", self.robot):
            self._ann("PUT", f"{self._API}/collaborators/{login}", permission="write")
        self._labels = {
            name: self._ann("POST", f"{self._API}/labels", name=name, color="#000000")["id"]
            for name in LABELS
        }
        token = self._people["bot"].new_token("write:repository", "write:issue", "read:user")
        self.url = f"{admin.url}/ann/shop.git"
        self.environment = {"GITEA_INSTANCE_URL": admin.url, "GITEA_TOKEN": token}

    def file(self):
        return self._ann("POST", f"{self._API}/issues", title="Title", body="Text")["number"]

    def label(self, number, name, login="ann"):
        self._people[login]("POST", f"{self._API}/issues/{number}/labels", labels=[name])

    def unlabel(self, number, name):
        self._ann("DELETE", f"{self._API}/issues/{number}/labels/{self._labels[name]}")

    def close(self, number):
        self._ann("PATCH", f"{self._API}/issues/{number}", state="closed")

    def close_by_commit(self, number):
        self._ann("POST", f"{self._API}/contents/{number}", content="MQ==", message=f"Fixes #{number}")
        self._wait_until_closed(number)

    def propose_fix(self, number, *, is_merged):
        branch = f"fix-{number}"
        self._ann("POST", f"{self._API}/contents/{number}", content="MQ==", new_branch=branch)
        pull = self._ann(
            "POST", f"{self._API}/pulls", title="Fix", body=f"Closes #{number}", head=branch, base="main"
        )
        if is_merged:
            path = f"{self._API}/pulls/{pull['number']}/merge"
            until(lambda: self._ann.request("POST", path, Do="squash").is_success, "Gitea has merged it")
            self._wait_until_closed(number)

    def block(self, number, by):
        self._ann("POST", f"{self._API}/issues/{number}/dependencies", owner="ann", repo="shop", index=by)

    def _wait_until_closed(self, number):
        until(lambda: self._ann("GET", f"{self._API}/issues/{number}")["state"] == "closed", "it is closed")
