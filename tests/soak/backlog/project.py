"""A repository on Gitea with a protected branch and CI, as its maintainer sees it."""

import re
import subprocess
import sys
from collections.abc import Mapping
from itertools import count
from pathlib import Path
from typing import Any

from tests.soak.backlog.issues import FINAL_TEXTS
from tests.support.processes.fleets import until
from tests.support.samples.git_repos import git, repository
from tests.support.servers.gitea import PAGE_SIZE, Person
from tests.support.servers.gitea_runner import CHECK_NAME, GiteaRunner
from tests.support.waits import WAIT_SECONDS

LABEL = "convoy"
FLEET_LOGIN = "fleet"
Json = dict[str, Any]


class Project:
    def __init__(self, maintainer: Person, name: str, directory: Path, files: Mapping[str, bytes]) -> None:
        self.name = name
        self.api = f"/repos/{name}"
        self._maintainer = maintainer
        self._directory = directory
        self._approved: set[int] = set()
        directory.mkdir(parents=True)
        maintainer("POST", "/user/repos", name=name.partition("/")[2], default_branch="main")
        maintainer("PUT", f"{self.api}/collaborators/{FLEET_LOGIN}", permission="write")
        maintainer("POST", f"{self.api}/labels", name=LABEL, color="#000000")
        self.ci = GiteaRunner(maintainer, name, directory / "runner")
        first = repository(directory / "first", files)
        git(first, "push", "--quiet", maintainer.git_url(name), "main")
        self._first = git(first, "rev-parse", "HEAD")
        until(lambda: not maintainer("GET", self.api)["empty"], "Gitea has seen the push")
        maintainer("PATCH", self.api, has_pull_requests=True, default_merge_style="squash")
        maintainer(
            "POST",
            f"{self.api}/branch_protections",
            rule_name="main",
            enable_status_check=True,
            status_check_contexts=[CHECK_NAME],
            required_approvals=1,
            dismiss_stale_approvals=True,
            block_admin_merge_override=True,
        )

    def pulls(self, state: str) -> list[Json]:
        return self._listed(f"{self.api}/pulls?state={state}")

    def fleet_comments(self, number: int) -> list[str]:
        comments = self._maintainer("GET", f"{self.api}/issues/{number}/comments")
        return [comment["body"] for comment in comments if comment["user"]["login"] == FLEET_LOGIN]

    def count_open_issues(self) -> int:
        return int(self._maintainer("GET", self.api)["open_issues_count"])

    def start_missing_ci(self, pull: Json) -> None:
        """Start CI for a pull request that has had none.

        Gitea starts no CI if the client dies while it opens the pull request. The fleet then says "CI is
        missing", and leaves that to a person.
        """
        number = pull["number"]
        if not self.ci.runs[f"refs/pull/{number}/head"]:
            self._maintainer("PATCH", f"{self.api}/issues/{number}", assignees=[self._maintainer.login])

    def list_awaiting_review(self) -> list[Json]:
        """Return the pull requests that are no drafts, and are new or ask for another review.

        They are listed as issues, for which Gitea runs no git.
        """
        asking = {
            pull["id"] for pull in self._listed("/repos/issues/search?type=pulls&review_requested=true")
        }
        pulls = self._listed(f"{self.api}/issues?type=pulls")
        ready = [pull for pull in reversed(pulls) if not pull["pull_request"]["draft"]]
        return [pull for pull in ready if pull["id"] in asking or pull["id"] not in self._approved]

    def approve(self, pull: Json) -> None:
        self._maintainer("POST", f"{self.api}/pulls/{pull['number']}/reviews", event="APPROVED")
        self._approved.add(pull["id"])

    def count_dismissed(self, pull: Json) -> int:
        reviews = self._listed(f"{self.api}/pulls/{pull['number']}/reviews?")
        return len([review for review in reviews if review["state"] == "APPROVED" and review["dismissed"]])

    def check_commits(self) -> Path:
        """Assert that each commit of main passes in a fresh clone, and return that clone."""
        clone = self._directory / "last"
        git(self._directory, "clone", "--quiet", self._maintainer.git_url(self.name), str(clone))
        argv = [sys.executable, "-S", "check.py"]
        for commit in git(clone, "rev-list", "--reverse", "HEAD").split():
            git(clone, "checkout", "--quiet", commit)
            done = subprocess.run(
                argv, cwd=clone, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False
            )
            assert done.returncode == 0, (
                f"main fails at {git(clone, 'log', '-1', '--oneline')}: {done.stderr}"
            )
        return clone

    def check_files(self) -> None:
        """Assert that main has always passed, and has all merged work, and nothing else."""
        clone = self.check_commits()
        texts = FINAL_TEXTS[self.name]
        changed = git(clone, "diff", "--name-only", self._first).split()
        assert len(changed) == len(texts), f"{self.name} has changes in {changed}"
        for pattern, text in texts.items():
            found = [file.read_text() for file in clone.glob(pattern)]
            assert any(text in content for content in found), f"{pattern} lacks {text!r}: {found}"

    def _listed(self, path: str) -> list[Json]:
        items: list[Json] = []
        for number in count(1):
            page = self._maintainer("GET", f"{path}&page={number}")
            items += page
            if len(page) < PAGE_SIZE:
                break
        return items


def issue_number(pull: Json) -> int:
    """Return the number of the issue that a pull request closes."""
    found = re.search(r"(?i)\bcloses \S*?(?:#|/issues/)(\d+)", pull["body"])
    assert found, f"a pull request closes no issue: {pull['body']}"
    return int(found[1])
