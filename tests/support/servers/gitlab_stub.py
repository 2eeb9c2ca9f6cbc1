"""Stands for a self-managed GitLab on loopback: its REST API, and git over HTTP.

GitLab's OpenAPI description is in none of its packages, so the tests can't validate by it. Check a new route
against `doc/api/openapi/openapi_v3.yaml` in GitLab's source. The paths below are spelled as they are there.
"""

import base64
import re
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from tests.support.samples.git_repos import git
from tests.support.servers.forge_stub import LOGIN, TOKEN, ForgeStub, Reply, serving

PROJECT = "acme/web/shop"
FORK = "bot/shop"
PROJECTS = {PROJECT: 1, FORK: 2, "other/shop": 3}
USERS = {LOGIN: 1, "ann": 2, "eve": 3, "rabbit": 4, "outsider": 5}
_REQUEST = "/projects/{id}/merge_requests/{merge_request_iid}"
_ISSUE = "/projects/{id}/issues/{issue_iid}"
_NOTED = "/projects/{id}/merge_requests/{noteable_id}"
_PIPELINE = "/projects/{id}/pipelines/{pipeline_id}"
_TRAIN = "/projects/{id}/merge_trains/merge_requests/{merge_request_iid}"
_MISSING = Reply(404, {"message": "404 Not found"})

Json = dict[str, Any]


@dataclass
class GitLabStub(ForgeStub):
    scopes: list[str] = field(default_factory=lambda: ["api"])
    levels: dict[str, int] = field(default_factory=lambda: {LOGIN: 30, "ann": 40, "eve": 20, "rabbit": 30})
    issues: dict[int, Json] = field(default_factory=dict)
    links: dict[int, list[Json]] = field(default_factory=dict)
    merge_requests: list[Json] = field(default_factory=list)
    discussions: list[Json] = field(default_factory=list)
    jobs: dict[int, list[Json]] = field(default_factory=dict)
    """The jobs of each pipeline. Those with a `downstream_pipeline` are trigger jobs."""
    external: list[Json] = field(default_factory=list)
    logs: dict[int, Reply] = field(default_factory=dict)
    parents: dict[str, list[str]] = field(default_factory=dict)
    files: dict[tuple[str, str], bytes] = field(default_factory=dict)
    """By commit and path."""
    pipelines: list[Json] = field(default_factory=list)
    must_succeed: bool = False
    settings: Json = field(default_factory=dict)
    """Further fields of the project."""
    train: list[Json] = field(default_factory=list)
    """The requests that have added merge requests to the merge train."""
    mergers: list[Json] = field(default_factory=list)
    """Who may merge into the base; empty if it is not protected."""
    push_rule: Json | None = None
    may_retry: bool = False
    approvals: Json = field(default_factory=lambda: {"approved_by": []})
    reviewers: list[Json] = field(default_factory=list)
    labels: list[str] = field(default_factory=list)
    label_events: dict[int, list[Json]] = field(default_factory=dict)
    state_events: dict[int, list[Json]] = field(default_factory=dict)
    closed_by: dict[int, list[Json]] = field(default_factory=dict)
    """The merge requests that close each issue if they are merged."""

    @property
    def environment(self) -> dict[str, str]:
        return {"GITLAB_HOST": self.url, "GITLAB_TOKEN": TOKEN}

    def add_issue(self, number: int, login: str, title: str, text: str | None, **fields: Any) -> None:
        own = {"iid": number, "title": title, "description": text, "state": "opened", "author": _user(login)}
        self.issues[number] = {**own, "web_url": f"{self.url}/{PROJECT}/-/issues/{number}", **fields}

    def discuss(self, login: str, body: str, **position: Any) -> Json:
        """Start a discussion, on the diff if it has a position."""
        self.discussions.append({"id": f"{next(self._ids):040x}", "notes": []})
        self.note(self.discussions[-1], login, body, **({"position": position} if position else {}))
        return self.discussions[-1]

    def note(self, discussion: Json, login: str, body: str, **fields: Any) -> Json:
        note = {"id": next(self._ids), "author": _user(login), "body": body, "system": False, **fields}
        discussion["notes"].append(note)
        return note

    def log_event(self, login: str, body: str) -> None:
        self.discuss(login, body)["notes"][0]["system"] = True

    def approve(self, login: str) -> None:
        assert {"user": _user(login)} not in self.approvals["approved_by"], "nobody can approve twice"
        self.approvals["approved_by"].append({"user": _user(login)})
        self.log_event(login, "approved this merge request")

    def pipeline(self, sha: str, **fields: Any) -> Json:
        self.jobs[number := next(self._ids)] = []
        own = {"id": number, "project_id": 1, "sha": sha, "ref": "convoy/x", "status": "failed"}
        self.pipelines.append(own | fields)
        return self.pipelines[-1]

    def job(self, pipeline: Json, name: str, log: bytes = b"", **fields: Any) -> Json:
        job = {"id": next(self._ids), "name": name, "status": "failed", "allow_failure": False, **fields}
        self.jobs[pipeline["id"]].append(job)
        self.logs[job["id"]] = Reply(200, log, {"Content-Type": "text/plain"})
        return job

    def answer(self, method: str, target: str, body: Any) -> Reply:
        path = urlsplit(target).path
        query = dict(parse_qsl(urlsplit(target).query))
        if method != "GET" and "api" not in self.scopes:
            return Reply(
                403, {"error": "insufficient_scope", "error_description": "It needs higher privileges"}
            )
        for (known, template), handle in self._routes().items():
            found = re.fullmatch("/api/v4" + re.sub(r"\{(\w+)\}", r"(?P<\1>[^/]+)", template), path)
            if known == method and found:
                asked = {name: unquote(value) for name, value in found.groupdict().items()}
                return self._page(handle({**asked, **query, **(body or {})}), path, query)
        raise AssertionError(f"no route for {method} {target}")

    def _routes(self) -> dict[tuple[str, str], Callable[[Json], Reply]]:
        def of_issue(lists: dict[int, list[Json]]) -> Callable[[Json], Reply]:
            return lambda asked: Reply(200, lists.get(int(asked["issue_iid"]), []))

        return {
            ("GET", "/user"): lambda _: Reply(200, _user(LOGIN)),
            ("GET", "/users"): lambda asked: Reply(
                200, [_user(one) for one in USERS if one == asked["username"]]
            ),
            ("GET", "/users/{id}"): lambda asked: Reply(
                200, {**_user(login := _login(asked["id"])), "bot": login == "rabbit"}
            ),
            ("GET", "/personal_access_tokens/self"): lambda _: Reply(200, {"scopes": self.scopes}),
            ("GET", "/projects/{id}"): self._project,
            ("GET", "/projects/{id}/members/all/{user_id}"): self._member,
            ("GET", "/projects/{id}/labels"): lambda asked: Reply(
                200, [{"name": name} for name in self.labels if asked["search"].lower() in name.lower()]
            ),
            ("GET", "/projects/{id}/issues"): self._list_issues,
            ("GET", _ISSUE): self._issue,
            ("GET", f"{_ISSUE}/links"): of_issue(self.links),
            ("GET", f"{_ISSUE}/discussions"): lambda _: Reply(200, self.discussions),
            ("GET", f"{_ISSUE}/resource_label_events"): of_issue(self.label_events),
            ("GET", f"{_ISSUE}/resource_state_events"): of_issue(self.state_events),
            ("GET", f"{_ISSUE}/closed_by"): of_issue(self.closed_by),
            ("POST", f"{_ISSUE}/notes"): self._comment,
            ("PUT", f"{_ISSUE}/notes/{{note_id}}"): self._edit_note,
            ("DELETE", f"{_ISSUE}/notes/{{note_id}}"): self._delete_note,
            ("GET", "/projects/{id}/merge_requests"): self._list,
            ("POST", "/projects/{id}/merge_requests"): self._create,
            ("GET", _REQUEST): self._edit,
            ("PUT", _REQUEST): self._edit,
            ("PUT", f"{_REQUEST}/merge"): self._merge,
            ("GET", _TRAIN): self._on_train,
            ("POST", _TRAIN): self._add_to_train,
            ("GET", f"{_REQUEST}/pipelines"): lambda _: Reply(200, self.pipelines[::-1]),
            ("GET", f"{_NOTED}/discussions"): lambda _: Reply(200, self.discussions),
            ("POST", f"{_NOTED}/discussions/{{discussion_id}}/notes"): self._comment,
            ("POST", f"{_NOTED}/notes"): self._comment,
            ("GET", f"{_REQUEST}/approvals"): lambda _: Reply(200, self.approvals),
            ("GET", f"{_REQUEST}/reviewers"): lambda _: Reply(200, self.reviewers),
            ("GET", "/projects/{id}/pipelines"): lambda asked: Reply(
                200,
                [one for one in self.pipelines if (one["ref"], one["sha"]) == (asked["ref"], asked["sha"])],
            ),
            ("POST", "/projects/{id}/jobs/{job_id}/retry"): self._retry,
            ("GET", f"{_PIPELINE}/jobs"): lambda asked: self._jobs(asked, are_triggers=False),
            ("GET", f"{_PIPELINE}/bridges"): lambda asked: self._jobs(asked, are_triggers=True),
            ("GET", "/projects/{id}/jobs/{job_id}/trace"): lambda asked: self.logs[int(asked["job_id"])],
            ("GET", "/projects/{id}/push_rule"): lambda _: Reply(200, self.push_rule),
            ("GET", "/projects/{id}/protected_branches"): lambda _: Reply(
                200, [{"merge_access_levels": self.mergers}]
            ),
            ("GET", "/projects/{id}/repository/branches/{branch}"): lambda _: Reply(
                200,
                {"can_push": not self.mergers, "developers_can_merge": {"access_level": 30} in self.mergers},
            ),
            ("GET", "/projects/{id}/repository/commits"): lambda _: Reply(
                200, [{"id": sha, "parent_ids": parents} for sha, parents in self.parents.items()]
            ),
            ("GET", "/projects/{id}/repository/commits/{sha}"): self._commit,
            ("GET", "/projects/{id}/repository/commits/{sha}/statuses"): self._statuses,
            ("POST", "/projects/{id}/statuses/{sha}"): self._set_status,
            ("GET", "/projects/{id}/repository/files/{file_path}"): self._file,
        }

    def _project(self, asked: Json) -> Reply:
        origin = {"forked_from_project": {"id": 1}} if asked["id"] == FORK else {}
        own = {"id": PROJECTS[asked["id"]], "archived": False, "can_create_merge_request_in": True}
        own["only_allow_merge_if_pipeline_succeeds"] = self.must_succeed
        return Reply(200, {**own, "visibility": "public", **origin, **self.settings})

    def _commit(self, asked: Json) -> Reply:
        if asked["sha"] in self.parents:
            return Reply(200, {"parent_ids": self.parents[asked["sha"]]})
        if tip := self._tip(asked["id"], asked["sha"]):
            return Reply(200, {"id": tip})
        return _MISSING

    def _member(self, asked: Json) -> Reply:
        level = 50 if asked["id"] == FORK else self.levels.get(_login(asked["user_id"]))
        if level:
            return Reply(200, {"access_level": level, "membership_state": "active"})
        return _MISSING

    def _issue(self, asked: Json) -> Reply:
        if issue := self.issues.get(int(asked["issue_iid"])):
            return Reply(200, {"labels": [], "user_notes_count": len(self._notes()), **issue})
        return _MISSING

    def _list_issues(self, asked: Json) -> Reply:
        issues = [self._issue({"issue_iid": number}).body for number in self.issues]
        return Reply(
            200,
            [one for one in issues if one["state"] == asked["state"] and asked["labels"] in one["labels"]],
        )

    def _notes(self) -> dict[int, Json]:
        return {note["id"]: note for discussion in self.discussions for note in discussion["notes"]}

    def _edit_note(self, asked: Json) -> Reply:
        _refuse_quick_actions(asked["body"])
        note = self._notes()[int(asked["note_id"])]
        note["body"] = asked["body"]
        return Reply(200, note)

    def _delete_note(self, asked: Json) -> Reply:
        if (note := self._notes().get(int(asked["note_id"]))) is None:
            return _MISSING
        for discussion in self.discussions:
            discussion["notes"] = [one for one in discussion["notes"] if one is not note]
        return Reply(204)

    def _list(self, asked: Json) -> Reply:
        found = [
            self._shown(one)
            for one in self.merge_requests
            if asked.get("source_branch") in (None, one["source_branch"])
        ]
        return Reply(200, [{key: one[key] for key in one if key != "head_pipeline"} for one in found])

    def _create(self, asked: Json) -> Reply:
        assert asked["target_project_id"] == PROJECTS[PROJECT]
        source = {"source_project_id": PROJECTS[asked["id"]], "source_branch": asked["source_branch"]}
        if any(source.items() <= one.items() and one["state"] == "opened" for one in self.merge_requests):
            return Reply(
                409, {"message": ["Another open merge request already exists for this source branch"]}
            )
        number = len(self.merge_requests) + 1
        own = {"iid": number, "state": "opened", "author": _user(LOGIN), "head_pipeline": None, **source}
        own["target_project_id"] = asked["target_project_id"]
        own["force_remove_source_branch"] = asked.get("remove_source_branch", False)
        self.merge_requests.append({**own, "web_url": f"{self.url}/{PROJECT}/-/merge_requests/{number}"})
        return self._edit({**asked, "merge_request_iid": number})._replace(status=201)

    def _edit(self, asked: Json) -> Reply:
        _refuse_quick_actions(asked.get("description", ""))
        request = self.merge_requests[int(asked["merge_request_iid"]) - 1]
        request |= {key: asked[key] for key in ("title", "description", "target_branch") if key in asked}
        labels = (*request.get("labels", ()), asked.get("add_labels"))
        request["labels"] = [name for name in labels if name and name != asked.get("remove_labels")]
        if "reviewer_ids" in asked:  # the free edition keeps one
            request["reviewers"] = [_user(_login(number)) for number in asked["reviewer_ids"][:1]]
        if asked.get("state_event") == "close":
            request["state"] = "closed"
        return Reply(200, self._shown(request))

    def _merge(self, asked: Json) -> Reply:
        request = self.merge_requests[int(asked["merge_request_iid"]) - 1]
        if asked["sha"] != self._shown(request)["sha"]:
            return Reply(409, {"message": "SHA does not match HEAD of source branch"})
        request.update(state="merged", squash=asked["squash"])
        request["should_remove_source_branch"] = asked.get("should_remove_source_branch")
        return Reply(200, self._shown(request))

    def _on_train(self, asked: Json) -> Reply:
        if any(one["merge_request_iid"] == asked["merge_request_iid"] for one in self.train):
            return Reply(200, {"status": "fresh"})
        return _MISSING

    def _add_to_train(self, asked: Json) -> Reply:
        self.train.append(asked)
        return Reply(201, [{"status": "idle"}])

    def _request_review(self, login: str) -> None:
        reviewer = next((one for one in self.reviewers if one["user"]["username"] == login), None)
        if reviewer is None:
            self.reviewers.append({"state": "unreviewed", "user": _user(login)})
        else:
            reviewer["state"] = "unreviewed"
            approvers = self.approvals["approved_by"]
            approvers[:] = [one for one in approvers if one["user"]["username"] != login]

    def _shown(self, request: Json) -> Json:
        bare = self.root / f"{PROJECT}.git"
        sha = git(bare, "rev-parse", request["source_branch"]) if bare.exists() else "1" * 40
        is_draft = request["title"].lower().startswith(("draft:", "[draft]", "(draft)"))
        notes = sum(len(one["notes"]) for one in self.discussions)
        return {**request, "sha": sha, "draft": is_draft, "user_notes_count": notes}

    def _comment(self, asked: Json) -> Reply:
        if action := re.fullmatch(r"/request_review @(\w+)", asked["body"]):
            self._request_review(action[1])
            return Reply(202, {"commands_changes": {}, "summary": []})
        _refuse_quick_actions(asked["body"])
        if "discussion_id" not in asked:
            return Reply(201, self.discuss(LOGIN, asked["body"])["notes"][0])
        [discussion] = [one for one in self.discussions if one["id"] == asked["discussion_id"]]
        return Reply(201, self.note(discussion, LOGIN, asked["body"]))

    def _jobs(self, asked: Json, *, are_triggers: bool) -> Reply:
        jobs = self.jobs[int(asked["pipeline_id"])]
        return Reply(200, [one for one in jobs if ("downstream_pipeline" in one) == are_triggers])

    def _retry(self, asked: Json) -> Reply:
        if not self.may_retry:
            return Reply(403, {"message": "403 Forbidden"})
        [job] = [one for jobs in self.jobs.values() for one in jobs if one["id"] == int(asked["job_id"])]
        job.update(id=next(self._ids), status="pending")
        return Reply(201, job)

    def _statuses(self, asked: Json) -> Reply:
        number = int(asked["pipeline_id"])
        keys = ("id", "name", "status", "allow_failure")
        jobs = [{key: one[key] for key in keys} for one in self.jobs[number]]
        return Reply(200, [{**one, "pipeline_id": number} for one in (*jobs, *self.external)])

    def _set_status(self, asked: Json) -> Reply:
        """Add a status to its pipeline. If it names none exactly, a new one replaces the head pipeline."""
        if asked["state"] == "pending" and self.external and self.external[-1]["status"] == "pending":
            return Reply(400, {"message": "Cannot transition status via :enqueue from :pending"})
        named = (asked.get("pipeline_id"), asked["sha"], asked.get("ref"))
        pipeline = next((one for one in self.pipelines if (one["id"], one["sha"], one["ref"]) == named), None)
        if pipeline is None:
            pipeline = self.pipeline(asked["sha"])
            self.merge_requests[-1]["head_pipeline"] = pipeline
        if all(job["status"] == "success" for job in self.jobs[pipeline["id"]]):
            pipeline["status"] = asked["state"]
        own = {"name": asked["name"], "status": asked["state"], "description": asked["description"]}
        self.external.append({"id": next(self._ids), **own})
        return Reply(201, self.external[-1])

    def _file(self, asked: Json) -> Reply:
        content = self.files.get((asked["ref"], asked["file_path"]))
        if content is None:
            return _MISSING
        return Reply(200, {"content": base64.b64encode(content).decode()})


def _user(login: str) -> Json:
    return {"id": USERS[login], "username": login}


def _login(user_id: str) -> str:
    return next(login for login, number in USERS.items() if number == int(user_id))


def _refuse_quick_actions(text: str) -> None:
    assert not re.search(r"(?m)^/\w+( |$)", text), "GitLab might run a quick action"


def gitlab_stub(root: Path) -> AbstractContextManager[GitLabStub]:
    return serving(GitLabStub(root))
