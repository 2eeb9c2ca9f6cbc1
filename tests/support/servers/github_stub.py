"""Stands for a GitHub Enterprise Server on loopback: its REST API, some calls of GraphQL, and git over HTTP.

Each REST request and reply is validated against GitHub's descriptions. The exceptions are the replies in
`failures`, since the descriptions list neither rate limits nor outages.
"""

import re
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from tests.support.samples.git_repos import git
from tests.support.servers.forge_stub import LOGIN, TOKEN, ForgeStub, Reply, serving
from tests.support.servers.github_description import descriptions
from tests.support.servers.github_rules import METHODS, BranchRules

REPO = "/repos/{owner}/{repo}"
PULL = f"{REPO}/pulls/{{pull_number}}"
_NOW = "2026-01-01T00:00:00Z"


@dataclass
class GitHubStub(ForgeStub):
    pulls: list[dict[str, Any]] = field(default_factory=list)
    issues: dict[int, dict[str, Any]] = field(default_factory=dict)
    blockers: dict[int, list[int]] = field(default_factory=dict)
    editors: list[dict[str, str]] = field(default_factory=list)
    reviews: list[dict[str, Any]] = field(default_factory=list)
    line_comments: list[dict[str, Any]] = field(default_factory=list)
    comments: list[dict[str, Any]] = field(default_factory=list)
    resolved: set[int] = field(default_factory=set)
    statuses: dict[str, list[dict[str, Any]]] = field(default_factory=dict)
    check_runs: dict[str, list[dict[str, Any]]] = field(default_factory=dict)
    annotations: list[dict[str, Any]] = field(default_factory=list)
    log_url: str = ""
    permissions: dict[str, str] = field(default_factory=lambda: {LOGIN: "write", "ann": "admin"})
    has_drafts: bool = True
    workflow_runs: list[dict[str, Any]] = field(default_factory=list)
    jobs: dict[int, list[dict[str, Any]]] = field(default_factory=dict)
    """The jobs of each workflow run."""
    protection: dict[str, Any] = field(default_factory=dict)
    rules: list[dict[str, Any]] = field(default_factory=list)
    review_decision: str | None = None
    hides_decision: bool = False
    """GitHub may give no decision if only a ruleset requires reviews."""
    review_requests: int = 0
    labels: list[str] = field(default_factory=list)
    requested: list[str] = field(default_factory=list)
    """The logins, and the teams as `/SLUG`, whose review is requested."""
    merge_state: str = ""
    """Replaces the state that follows from the rules, as `review_decision` does for the decision."""
    methods: tuple[str, ...] = METHODS
    is_signed: bool = False
    is_behind: bool = False
    enqueue_refusal: str = ""
    deleted: list[str] = field(default_factory=list)
    has_merge_queue: bool = False
    queued: list[int] = field(default_factory=list)
    removals: list[str | None] = field(default_factory=list)
    """The reasons for the removals from the merge queue."""
    commit_dates: dict[str, str] = field(default_factory=dict)
    default_method: str = "SQUASH"
    parent_counts: tuple[int, ...] = (1,)
    """The number of parents of each commit of a pull request."""
    merged_by: str = ""
    events: dict[int, list[dict[str, Any]]] = field(default_factory=dict)
    """The events of each issue."""
    closers: dict[int, str] = field(default_factory=dict)
    """The GraphQL type of the object that has closed an issue."""

    @property
    def environment(self) -> dict[str, str]:
        return {"GH_HOST": self.url, "GH_ENTERPRISE_TOKEN": TOKEN}

    def log_git_in(self, monkeypatch, folder) -> None:
        """Give git credentials of its own, which it needs for a job on a URL."""
        config = folder / "gitconfig"
        config.write_text(f'[credential]\nhelper = "!echo username={LOGIN}; echo password={TOKEN}; :"\n')
        monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(config))

    def post(self, login: str, body: str, **fields: Any) -> dict[str, Any]:
        """Return a new review or comment."""
        number = next(self._ids)
        user = {"login": login, "type": "Bot" if login == "Copilot" else "User"}
        return {"id": number, "node_id": f"N{number}", "user": user, "body": body, **fields}

    def comment_on_line(self, login: str, body: str, path: str, line: int, **fields: Any) -> dict[str, Any]:
        own = {"path": path, "original_line": line, "side": "RIGHT", "original_commit_id": "0" * 40}
        self.line_comments.append(self.post(login, body, **{**own, **fields}))
        return self.line_comments[-1]

    def answer(self, method: str, target: str, body: Any) -> Reply:
        path = urlsplit(target).path
        query = dict(parse_qsl(urlsplit(target).query))
        if path == "/api/graphql" and "enqueuePullRequest" in body["query"]:
            return self._enqueue(body["query"], body["variables"])
        if path == "/api/graphql":
            return Reply(200, {"data": self._graphql(body["query"], body["variables"])})
        for (known, template), handle in self._routes().items():
            pattern = re.sub(r"(/git/refs?/)\{ref\}", r"\1(?P<ref>.+)", template)
            found = re.fullmatch("/api/v3" + re.sub(r"\{(\w+)\}", r"(?P<\1>[^/]+)", pattern), path)
            if known == method and found:
                for description in descriptions():
                    description.check_request(method, template, query, body)
                reply = self._page(handle({**found.groupdict(), **query, **(body or {})}), path, query)
                bodies = [one.reply(method, template, reply.status, reply.body) for one in descriptions()]
                return reply._replace(body=bodies[0])
        raise AssertionError(f"no route for {method} {target}")

    def _routes(self) -> dict[tuple[str, str], Callable[[dict[str, Any]], Reply]]:
        def listed(name: str, of: Mapping[str, list[Any]]) -> Callable[[dict[str, Any]], Reply]:
            return lambda asked: Reply(200, {name: of.get(asked["ref"], [])})

        comments = f"{REPO}/issues/{{issue_number}}/comments"
        return {
            ("GET", "/user"): lambda _: Reply(200, {"login": LOGIN}),
            ("GET", REPO): lambda asked: Reply(
                200, {"full_name": _name(asked), "fork": asked["owner"] == LOGIN}
            ),
            ("GET", f"{REPO}/collaborators/{{username}}/permission"): lambda asked: Reply(
                200, {"permission": self.permissions.get(asked["username"], "read")}
            ),
            ("GET", f"{REPO}/issues/{{issue_number}}"): self._issue,
            ("GET", f"{REPO}/issues/{{issue_number}}/dependencies/blocked_by"): self._list_blockers,
            ("GET", f"{REPO}/issues"): self._list_issues,
            ("GET", f"{REPO}/labels"): lambda _: Reply(200, [{"name": name} for name in self.labels]),
            ("GET", f"{REPO}/issues/{{issue_number}}/events"): lambda asked: Reply(
                200, self.events.get(int(asked["issue_number"]), [])
            ),
            ("PATCH", f"{REPO}/issues/comments/{{comment_id}}"): self._edit_comment,
            ("DELETE", f"{REPO}/issues/comments/{{comment_id}}"): self._delete_comment,
            ("GET", f"{REPO}/pulls"): self._list_pulls,
            ("POST", f"{REPO}/pulls"): self._create,
            ("GET", PULL): self._pull,
            ("PATCH", PULL): self._edit,
            ("PUT", f"{PULL}/merge"): self._merge,
            ("POST", f"{REPO}/issues/{{issue_number}}/labels"): self._label,
            ("DELETE", f"{REPO}/issues/{{issue_number}}/labels/{{name}}"): self._label,
            ("POST", f"{PULL}/requested_reviewers"): self._request_review,
            ("DELETE", f"{PULL}/requested_reviewers"): self._withdraw_request,
            ("GET", f"{PULL}/reviews"): lambda _: Reply(200, self.reviews),
            ("GET", f"{PULL}/comments"): lambda _: Reply(200, self.line_comments),
            ("POST", f"{PULL}/comments/{{comment_id}}/replies"): self._reply_in_thread,
            ("GET", comments): lambda _: Reply(200, self.comments),
            ("POST", comments): self._comment,
            ("GET", f"{REPO}/commits/{{ref}}/status"): listed("statuses", self.statuses),
            ("POST", f"{REPO}/statuses/{{sha}}"): self._set_status,
            ("GET", f"{REPO}/commits/{{ref}}/check-runs"): listed("check_runs", self.check_runs),
            ("GET", f"{REPO}/check-runs/{{check_run_id}}/annotations"): lambda _: Reply(
                200, self.annotations
            ),
            ("GET", f"{REPO}/actions/runs"): lambda asked: Reply(
                200,
                {
                    "workflow_runs": [
                        one for one in self.workflow_runs if one["head_sha"] == asked["head_sha"]
                    ]
                },
            ),
            ("GET", f"{REPO}/actions/runs/{{run_id}}/jobs"): lambda asked: Reply(
                200, {"jobs": self.jobs[int(asked["run_id"])]}
            ),
            ("POST", f"{REPO}/actions/runs/{{run_id}}/rerun-failed-jobs"): lambda _: Reply(201, {}),
            ("GET", f"{REPO}/branches/{{branch}}"): lambda _: Reply(200, {"protection": self.protection}),
            ("GET", f"{REPO}/branches/{{branch}}/protection"): self._protection,
            ("DELETE", f"{REPO}/git/refs/{{ref}}"): self._delete_ref,
            ("GET", f"{REPO}/git/ref/{{ref}}"): self._ref,
            ("GET", f"{REPO}/rules/branches/{{branch}}"): lambda _: Reply(200, self.rules),
            ("GET", f"{REPO}/actions/jobs/{{job_id}}/logs"): lambda _: Reply(
                302, None, {"Location": self.log_url}
            ),
        }

    @property
    def _base_rules(self) -> BranchRules:
        return BranchRules(self.protection, self.rules)

    @property
    def _is_admin(self) -> bool:
        return self.permissions.get(LOGIN) == "admin"

    def _protection(self, asked: dict[str, Any]) -> Reply:
        return Reply(200, self.protection) if self._is_admin else Reply(404, {"message": "Not Found"})

    def _decide_reviews(self, head: str) -> str | None:
        rules = self._base_rules
        if self.review_decision or not rules.approvals:
            return self.review_decision
        opinions = [one for one in self.reviews if one["state"] not in ("COMMENTED", "PENDING")]
        latest = {one["user"]["login"]: one for one in opinions}.values()
        if any(one["state"] == "CHANGES_REQUESTED" for one in latest):
            return "CHANGES_REQUESTED"
        approved = [one.get("commit_id", head) for one in latest if one["state"] == "APPROVED"]
        is_stale = rules.needs_last_push_approved and head not in approved
        return "REVIEW_REQUIRED" if is_stale or len(approved) < rules.approvals else "APPROVED"

    def _list_violations(self, head: str) -> list[str]:
        rules = self._base_rules
        passed = {one["context"] for one in self.statuses.get(head, ()) if one["state"] == "success"}
        runs = self.check_runs.get(head, ())
        passed |= {one["name"] for one in runs if one.get("conclusion") in ("success", "skipped", "neutral")}
        threads = {one["id"] for one in self.line_comments if "in_reply_to_id" not in one}
        found = rules.list_violations(
            passed=passed, has_open_thread=bool(threads - self.resolved), is_signed=self.is_signed
        )
        if self._decide_reviews(head) not in (None, "APPROVED"):
            found.append(
                f"At least {rules.approvals} approving review is required by reviewers with write access."
            )
        if not rules.may_push(LOGIN):
            found.append("You're not authorized to push to this branch.")
        return found

    def _decide_state(self, head: str) -> str:
        if self.merge_state:
            return self.merge_state
        if self.is_behind and self._base_rules.is_strict:
            return "BEHIND"
        return "BLOCKED" if self._list_violations(head) else "CLEAN"

    def _show_settings(self) -> dict[str, Any]:
        classic = None if self._is_admin else self._base_rules.show_classic(LOGIN)
        return {
            "viewerPermission": self.permissions[LOGIN].upper(),
            "viewerDefaultMergeMethod": self.default_method,
            "mergeCommitAllowed": "merge" in self.methods,
            "squashMergeAllowed": "squash" in self.methods,
            "rebaseMergeAllowed": "rebase" in self.methods,
            "ref": {"refUpdateRule": classic},
        }

    def _pull(self, asked: dict[str, Any]) -> Reply:
        shown = self._shown(self.pulls[int(asked["pull_number"]) - 1])
        return Reply(200, {"mergeable_state": self._decide_state(shown["head"]["sha"]).lower(), **shown})

    def _list_pulls(self, asked: dict[str, Any]) -> Reply:
        pulls = [one for one in self.pulls if asked.get("head") in (None, one["head"]["label"])]
        return Reply(
            200, [self._shown(one) for one in pulls if asked.get("base") in (None, one["base"]["ref"])]
        )

    def _delete_ref(self, asked: dict[str, Any]) -> Reply:
        self.deleted.append(unquote(asked["ref"]))
        if (bare := self.root / f"{_name(asked)}.git").exists():
            git(bare, "update-ref", "-d", f"refs/{self.deleted[-1]}")
        return Reply(204)

    def _ref(self, asked: dict[str, Any]) -> Reply:
        ref = f"refs/{unquote(asked['ref'])}"
        if tip := self._tip(_name(asked), ref):
            return Reply(200, {"ref": ref, "object": {"sha": tip}})
        return Reply(404, {"message": "Not Found"})

    def _issue(self, asked: dict[str, Any]) -> Reply:
        number = int(asked["issue_number"])
        if number not in self.issues:
            return Reply(404, {"message": "Not Found"})
        return Reply(
            200, {"number": number, "state": "open", "comments": len(self.comments), **self.issues[number]}
        )

    def _list_blockers(self, asked: dict[str, Any]) -> Reply:
        page = f"{self.url}/{asked['owner']}/{asked['repo']}/issues"
        numbers = self.blockers.get(int(asked["issue_number"]), ())
        return Reply(200, [{"html_url": f"{page}/{number}"} for number in numbers])

    def _list_issues(self, asked: dict[str, Any]) -> Reply:
        def matches(issue: dict[str, Any]) -> bool:
            names = [label["name"].lower() for label in issue.get("labels", ())]
            return issue["state"] == asked["state"] and asked["labels"].lower() in names

        issues = [self._issue({"issue_number": number}).body for number in self.issues]
        return Reply(200, list(filter(matches, issues)))

    def _edit_comment(self, asked: dict[str, Any]) -> Reply:
        [comment] = [one for one in self.comments if one["id"] == int(asked["comment_id"])]
        comment["body"] = asked["body"]
        return Reply(200, comment)

    def _delete_comment(self, asked: dict[str, Any]) -> Reply:
        self.comments = [one for one in self.comments if one["id"] != int(asked["comment_id"])]
        return Reply(204)

    def _create(self, asked: dict[str, Any]) -> Reply:
        owner, _, branch = asked["head"].rpartition(":")
        owner = owner or asked["owner"]
        label = f"{owner}:{branch}"
        if label == f"{asked['owner']}:{asked['base']}":
            return _invalid(f"No commits between {branch} and {branch}")
        if any(one["head"]["label"] == label and one["state"] == "open" for one in self.pulls):
            return _invalid(f"A pull request already exists for {label}.")
        if asked["draft"] and not self.has_drafts:
            return _invalid("Draft pull requests are not supported in this repository.")
        number = len(self.pulls) + 1
        head = {"label": label, "ref": branch, "repo": {"full_name": f"{owner}/{asked['repo']}"}}
        own = {name: asked[name] for name in ("title", "draft")} | {"state": "open", "head": head}
        own["base"] = {"ref": asked["base"], "repo": {"full_name": _name(asked)}}
        page = f"{self.url}/{_name(asked)}/pull/{number}"
        self.pulls.append(self.post(LOGIN, asked["body"], number=number, html_url=page, **own))
        return Reply(201, self._shown(self.pulls[-1]))

    def _edit(self, asked: dict[str, Any]) -> Reply:
        pull = self.pulls[int(asked["pull_number"]) - 1]
        pull |= {name: asked[name] for name in ("body", "title", "state") if name in asked}
        return Reply(200, self._shown(pull))

    def _set_status(self, asked: dict[str, Any]) -> Reply:
        status = {key: asked[key] for key in ("context", "state", "description")}
        others = [one for one in self.statuses.get(asked["sha"], []) if one["context"] != status["context"]]
        self.statuses[asked["sha"]] = [*others, status]
        return Reply(201, status)

    def _merge(self, asked: dict[str, Any]) -> Reply:
        """Merge if the rules allow it. An administrator bypasses them without a warning."""
        pull = self.pulls[int(asked["pull_number"]) - 1]
        if asked["sha"] != self._shown(pull)["head"]["sha"]:
            return Reply(409, {"message": "Head branch was modified"})
        refusals = self._list_violations(asked["sha"])
        if self._decide_state(asked["sha"]) == "BEHIND":
            refusals.append("The head branch is not up to date with the base branch.")
        if self.has_merge_queue:
            refusals.append("Changes must be made through the merge queue")
        if refusal := self._base_rules.refuse_method(asked["merge_method"], self.methods):
            refusals.append(refusal)
        if refusals and not self._is_admin:
            heading = ["Repository rule violations found"] if self.rules else []
            return Reply(405, {"message": "\n\n".join(heading + refusals)})
        pull.update(state="closed", merged_at=_NOW)
        pull["head"]["sha"] = asked["sha"]  # it outlasts the branch
        self.merged_by = asked["merge_method"]
        return Reply(200, {"merged": True})

    def _enqueue(self, query: str, variables: dict[str, Any]) -> Reply:
        assert "expectedHeadOid: $head, jump: false" in query
        [pull] = [one for one in self.pulls if one["node_id"] == variables["id"]]
        if variables["head"] != self._shown(pull)["head"]["sha"]:
            return Reply(200, {"errors": [{"type": "UNPROCESSABLE", "message": "Head branch was modified"}]})
        if refusal := self.enqueue_refusal or " ".join(self._list_violations(variables["head"])):
            return Reply(200, {"errors": [{"type": "UNPROCESSABLE", "message": refusal}]})
        self.queued.append(pull["number"])
        return Reply(200, {"data": {"enqueuePullRequest": {"clientMutationId": None}}})

    def _label(self, asked: dict[str, Any]) -> Reply:
        names = dict.fromkeys((*self.labels, *asked.get("labels", ())))
        self.labels = [name for name in names if name != unquote(asked.get("name", ""))]
        return Reply(200, [{"name": name} for name in self.labels])

    def _request_review(self, asked: dict[str, Any]) -> Reply:
        users = [login for login in asked["reviewers"] if login in self.permissions]
        teams = asked.get("team_reviewers", ())
        self.requested += [*users, *(f"/{slug}" for slug in teams)]
        shown = {"requested_reviewers": [{"login": login} for login in users]}
        return Reply(201, {**shown, "requested_teams": [{"slug": slug} for slug in teams]})

    def _withdraw_request(self, asked: dict[str, Any]) -> Reply:
        names = [*asked["reviewers"], *(f"/{slug}" for slug in asked.get("team_reviewers", ()))]
        self.requested = [name for name in self.requested if name not in names]
        return Reply(200, {})

    def _shown(self, pull: dict[str, Any]) -> dict[str, Any]:
        head = pull["head"]
        bare = self.root / f"{head['repo']['full_name']}.git"
        sha = head.get("sha") or (git(bare, "rev-parse", head["ref"]) if bare.exists() else "1" * 40)
        return {
            **pull,
            "labels": [{"name": name} for name in self.labels],
            "requested_reviewers": [{"login": name} for name in self.requested if "/" not in name],
            "updated_at": str(len([*self.comments, *self.line_comments, *self.reviews])),
            "head": {**head, "sha": sha},
        }

    def _reply_in_thread(self, asked: dict[str, Any]) -> Reply:
        [first] = [one for one in self.line_comments if one["id"] == int(asked["comment_id"])]
        assert "in_reply_to_id" not in first, "GitHub takes no replies to replies"
        line = first["path"], first["original_line"]
        return Reply(201, self.comment_on_line(LOGIN, asked["body"], *line, in_reply_to_id=first["id"]))

    def _comment(self, asked: dict[str, Any]) -> Reply:
        self.comments.append(self.post(LOGIN, asked["body"]))
        return Reply(201, self.comments[-1])

    def _opinion(self, review: dict[str, Any], pull: dict[str, Any]) -> dict[str, Any]:
        """Show a review in GraphQL. One that names no commit is of the head at which it is first shown."""
        oid = review.setdefault("commit_id", self._shown(pull)["head"]["sha"])
        commit = {"oid": oid, "committedDate": self.commit_dates.get(oid, _NOW)} if oid else None
        own = {"id": review["node_id"], "state": review["state"], "author": review["user"]}
        return {**own, "submittedAt": _NOW, "commit": commit}

    def _graphql(self, query: str, variables: dict[str, Any]) -> dict[str, Any]:
        if "userContentEdits" in query:
            edits = {"nodes": [{"editor": editor} for editor in self.editors]}
            return {"repository": {"issue": {"userContentEdits": edits}}}
        if "qualifiedName" in query:
            return {"repository": self._show_settings()}
        if "ClosedEvent" in query:
            kind = self.closers.get(variables["number"])
            events = [{"closer": {"__typename": kind} if kind else None}]
            issue = {"timelineItems": {"nodes": events}, "closedByPullRequestsReferences": {"nodes": []}}
            return {"repository": {"issue": issue}}
        [pull] = [one for one in self.pulls if one["node_id"] == variables["id"]]
        if mutation := re.search("convertPullRequestToDraft|markPullRequestReadyForReview", query):
            pull["draft"] = mutation[0] == "convertPullRequestToDraft"
            return {mutation[0]: {"pullRequest": {"isDraft": pull["draft"]}}}
        head = self._shown(pull)["head"]["sha"]
        shared = {
            "reviewDecision": None if self.hides_decision else self._decide_reviews(head),
            "isMergeQueueEnabled": self.has_merge_queue,
            "isInMergeQueue": pull["number"] in self.queued,
        }
        if "mergeStateStatus" in query:
            settings = self._show_settings()
            signature = {"isValid": True} if self.is_signed else None
            commits = [
                {"commit": {"parents": {"totalCount": count}, "signature": signature}}
                for count in self.parent_counts
            ]
            node = {
                **shared,
                "mergeStateStatus": self._decide_state(head),
                "commits": {"nodes": commits},
                "baseRef": settings.pop("ref"),
                "repository": settings,
            }
            return {"node": node}
        if "reviewDecision" in query:
            opinions = [one for one in self.reviews if one["state"] not in ("COMMENTED", "PENDING")]
            latest = {one["user"]["login"]: self._opinion(one, pull) for one in opinions}
            dismissals = [
                {**one["dismissal"], "review": self._opinion(one, pull)}
                for one in opinions
                if "dismissal" in one
            ]
            node = {
                **shared,
                "reviewRequests": {"totalCount": self.review_requests},
                "dismissals": {"nodes": dismissals},
                "latestOpinionatedReviews": {"nodes": list(latest.values())},
                "timelineItems": {"nodes": [{"reason": reason} for reason in self.removals[-1:]]},
            }
            return {"node": node}
        firsts = [one for one in self.line_comments if "in_reply_to_id" not in one]
        start = int(variables["after"] or 0)
        nodes = [
            {"isResolved": one["id"] in self.resolved, "comments": {"nodes": [{"id": one["node_id"]}]}}
            for one in firsts[start : start + self.page_size]
        ]
        page = {"hasNextPage": start + self.page_size < len(firsts), "endCursor": str(start + self.page_size)}
        return {"node": {"reviewThreads": {"nodes": nodes, "pageInfo": page}}}


def _name(asked: Mapping[str, Any]) -> str:
    return f"{asked['owner']}/{asked['repo']}"


def _invalid(message: str) -> Reply:
    return Reply(422, {"message": "Validation Failed", "errors": [{"code": "custom", "message": message}]})


def github_stub(root: Path) -> AbstractContextManager[GitHubStub]:
    descriptions()
    return serving(GitHubStub(root))
