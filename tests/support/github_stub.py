"""Stands for a GitHub Enterprise Server on loopback: its REST API, two calls of GraphQL, and git over HTTP.

Each REST request and reply is validated against GitHub's descriptions. The exceptions are the replies in
`failures`, since the descriptions list neither rate limits nor outages.
"""

import base64
import json
import os
import re
import subprocess
import threading
import traceback
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import parse_qsl, urlencode, urlsplit

from tests.support.git_repos import git
from tests.support.github_description import descriptions

TOKEN = "made-up-7f3a9c1e5b2d8046"
LOGIN = "bot"
PAGE_SIZE = 2
REPO = "/repos/{owner}/{repo}"
PULL = f"{REPO}/pulls/{{pull_number}}"


class Reply(NamedTuple):
    status: int
    body: Any = None
    headers: Mapping[str, str] = {}


@dataclass
class Failure:
    """Replaces the replies to some requests."""

    request: str
    """A pattern for `METHOD /path`."""
    reply: Reply
    times: int = 1
    takes_effect: bool = False
    """The request is carried out, and only its reply is lost."""


@dataclass
class GitHubStub:
    """The state of all repositories. Tests fill it with the fields that matter to them."""

    root: Path
    """Holds the bare repositories, as OWNER/NAME.git."""
    url: str = ""
    pulls: list[dict[str, Any]] = field(default_factory=list)
    issues: dict[int, dict[str, Any]] = field(default_factory=dict)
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
    failures: list[Failure] = field(default_factory=list)
    requests: list[tuple[str, int, str]] = field(default_factory=list)
    """`METHOD /path`, the status, and the header `Authorization`."""
    violations: list[str] = field(default_factory=list)
    _ids: Iterator[int] = field(default_factory=lambda: count(1_000))

    @property
    def environment(self) -> dict[str, str]:
        return {"GH_HOST": self.url, "GH_ENTERPRISE_TOKEN": TOKEN}

    def post(self, login: str, body: str, **fields: Any) -> dict[str, Any]:
        """Return a new review or comment."""
        number = next(self._ids)
        return {"id": number, "node_id": f"N{number}", "user": {"login": login}, "body": body, **fields}

    def comment_on_line(self, login: str, body: str, path: str, line: int, **fields: Any) -> dict[str, Any]:
        own = {"path": path, "original_line": line, "side": "RIGHT", "original_commit_id": "0" * 40}
        self.line_comments.append(self.post(login, body, **{**own, **fields}))
        return self.line_comments[-1]

    def answer(self, method: str, target: str, body: Any) -> Reply:
        path, query = urlsplit(target).path, dict(parse_qsl(urlsplit(target).query))
        if path == "/api/graphql":
            return Reply(200, {"data": self._graphql(body["query"], body["variables"])})
        for (known, template), handle in self._routes().items():
            found = re.fullmatch("/api/v3" + re.sub(r"\{(\w+)\}", r"(?P<\1>[^/]+)", template), path)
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
            ("GET", f"{REPO}/pulls"): lambda asked: Reply(
                200, [self._shown(one) for one in self.pulls if one["head"]["label"] == asked["head"]]
            ),
            ("POST", f"{REPO}/pulls"): self._create,
            ("GET", PULL): lambda asked: Reply(200, self._shown(self.pulls[int(asked["pull_number"]) - 1])),
            ("PATCH", PULL): self._edit,
            ("GET", f"{PULL}/reviews"): lambda _: Reply(200, self.reviews),
            ("GET", f"{PULL}/comments"): lambda _: Reply(200, self.line_comments),
            ("POST", f"{PULL}/comments/{{comment_id}}/replies"): self._reply_in_thread,
            ("GET", comments): lambda _: Reply(200, self.comments),
            ("POST", comments): self._comment,
            ("GET", f"{REPO}/commits/{{ref}}/status"): listed("statuses", self.statuses),
            ("GET", f"{REPO}/commits/{{ref}}/check-runs"): listed("check_runs", self.check_runs),
            ("GET", f"{REPO}/check-runs/{{check_run_id}}/annotations"): lambda _: Reply(
                200, self.annotations
            ),
            ("GET", f"{REPO}/actions/jobs/{{job_id}}/logs"): lambda _: Reply(
                302, None, {"Location": self.log_url}
            ),
        }

    def _page(self, reply: Reply, path: str, query: dict[str, str]) -> Reply:
        if "per_page" not in query:
            return reply
        key = next(iter(reply.body)) if isinstance(reply.body, dict) else None
        items, number = reply.body[key] if key else reply.body, int(query.get("page", 1))
        page = items[(number - 1) * PAGE_SIZE :][:PAGE_SIZE]
        link = f'<{self.url}{path}?{urlencode({**query, "page": number + 1})}>; rel="next"'
        return Reply(
            200, {key: page} if key else page, {"Link": link} if number * PAGE_SIZE < len(items) else {}
        )

    def _issue(self, asked: dict[str, Any]) -> Reply:
        number = int(asked["issue_number"])
        if number not in self.issues:
            return Reply(404, {"message": "Not Found"})
        return Reply(200, {"number": number, "state": "open", **self.issues[number]})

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
        page = f"{self.url}/{_name(asked)}/pull/{number}"
        self.pulls.append(self.post(LOGIN, asked["body"], number=number, html_url=page, **own))
        return Reply(201, self._shown(self.pulls[-1]))

    def _edit(self, asked: dict[str, Any]) -> Reply:
        pull = self.pulls[int(asked["pull_number"]) - 1]
        pull["body"] = asked["body"]
        return Reply(200, self._shown(pull))

    def _shown(self, pull: dict[str, Any]) -> dict[str, Any]:
        head = pull["head"]
        bare = self.root / f"{head['repo']['full_name']}.git"
        return {
            **pull,
            "head": {**head, "sha": git(bare, "rev-parse", head["ref"]) if bare.exists() else "1" * 40},
        }

    def _reply_in_thread(self, asked: dict[str, Any]) -> Reply:
        [first] = [one for one in self.line_comments if one["id"] == int(asked["comment_id"])]
        assert "in_reply_to_id" not in first, "GitHub takes no replies to replies"
        line = first["path"], first["original_line"]
        return Reply(201, self.comment_on_line(LOGIN, asked["body"], *line, in_reply_to_id=first["id"]))

    def _comment(self, asked: dict[str, Any]) -> Reply:
        self.comments.append(self.post(LOGIN, asked["body"]))
        return Reply(201, self.comments[-1])

    def _graphql(self, query: str, variables: dict[str, Any]) -> dict[str, Any]:
        [pull] = [one for one in self.pulls if one["node_id"] == variables["id"]]
        if mutation := re.search("convertPullRequestToDraft|markPullRequestReadyForReview", query):
            pull["draft"] = mutation[0] == "convertPullRequestToDraft"
            return {mutation[0]: {"pullRequest": {"isDraft": pull["draft"]}}}
        firsts = [one for one in self.line_comments if "in_reply_to_id" not in one]
        start = int(variables["after"] or 0)
        nodes = [
            {"isResolved": one["id"] in self.resolved, "comments": {"nodes": [{"id": one["node_id"]}]}}
            for one in firsts[start : start + PAGE_SIZE]
        ]
        page = {"hasNextPage": start + PAGE_SIZE < len(firsts), "endCursor": str(start + PAGE_SIZE)}
        return {"node": {"reviewThreads": {"nodes": nodes, "pageInfo": page}}}


def _name(asked: Mapping[str, Any]) -> str:
    return f"{asked['owner']}/{asked['repo']}"


def _invalid(message: str) -> Reply:
    return Reply(422, {"message": "Validation Failed", "errors": [{"code": "custom", "message": message}]})


class _Handler(BaseHTTPRequestHandler):
    stub: GitHubStub

    def do_GET(self) -> None:
        content = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request, stub = f"{self.command} {urlsplit(self.path).path}", self.stub
        failure = next((one for one in stub.failures if one.times and re.search(one.request, request)), None)
        try:
            reply = self._answer(content) if failure is None or failure.takes_effect else failure.reply
        except Exception:  # noqa: BLE001 - it fails the test when the server ends
            stub.violations.append(traceback.format_exc())
            reply = Reply(400, {"message": "see the violations"})
        if failure is not None:
            failure.times, reply = failure.times - 1, failure.reply
        body = reply.body if isinstance(reply.body, bytes) else json.dumps(reply.body).encode()
        headers = {
            "Content-Type": "application/json",
            "ETag": f'"{sha256(body).hexdigest()}"',
            **reply.headers,
        }
        is_known = reply.status == 200 and self.headers.get("If-None-Match") == headers["ETag"]
        status, body = (304, b"") if is_known else (reply.status, body)
        stub.requests.append((request, status, self.headers.get("Authorization", "")))
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_PATCH = do_GET

    def _answer(self, content: bytes) -> Reply:
        scheme, _, secret = self.headers.get("Authorization", "").partition(" ")
        if (base64.b64decode(secret).decode().partition(":")[2] if scheme == "Basic" else secret) != TOKEN:
            return Reply(401, {"message": "Bad credentials"}, {"WWW-Authenticate": 'Basic realm="GitHub"'})
        if self.path.startswith("/api/"):
            return self.stub.answer(self.command, self.path, json.loads(content) if content else None)
        variables = {
            "PATH": os.environ["PATH"],
            "GIT_PROJECT_ROOT": str(self.stub.root),
            "GIT_HTTP_EXPORT_ALL": "1",
            "REMOTE_USER": LOGIN,
            "REQUEST_METHOD": self.command,
            "PATH_INFO": urlsplit(self.path).path,
            "QUERY_STRING": urlsplit(self.path).query,
            "CONTENT_TYPE": self.headers.get("Content-Type", ""),
            "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
        }
        done = subprocess.run(
            ["git", "http-backend"], input=content, env=variables, capture_output=True, check=False
        )
        head, _, body = done.stdout.partition(b"\r\n\r\n")
        headers = dict(line.split(": ", 1) for line in head.decode().splitlines())
        return Reply(int(headers.pop("Status", "200")[:3]), body, headers)

    def log_message(self, format: str, *args: Any) -> None:
        pass


@contextmanager
def github_stub(root: Path) -> Iterator[GitHubStub]:
    """Serve a stub. If a request or a reply was invalid, its end fails."""
    descriptions()
    stub = GitHubStub(root)
    with ThreadingHTTPServer(("127.0.0.1", 0), type("Handler", (_Handler,), {"stub": stub})) as server:
        stub.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield stub
        finally:
            server.shutdown()
            assert not stub.violations, stub.violations[0]
