"""A repository on Gitea with a protected branch and CI, as its maintainer sees it."""

import re
import subprocess
import sys
from itertools import count
from pathlib import Path
from typing import Any

from codeconvoy.schemas.pull_request.retest import STATUS_NAME
from tests.soak.backlog.issues import FILES, FINAL_TEXTS
from tests.support.processes.fleets import until
from tests.support.samples.git_repos import git, repository
from tests.support.servers.gitea import PAGE_SIZE, Person
from tests.support.servers.gitea_runner import CHECK_NAME, GiteaRunner
from tests.support.waits import WAIT_SECONDS

LABEL = "convoy"
FLEET_LOGIN = "fleet"
Json = dict[str, Any]


class Project:
    def __init__(self, maintainer: Person, name: str, directory: Path) -> None:
        self.name = name
        self.api = f"/repos/{name}"
        self._maintainer = maintainer
        self._directory = directory
        self._clones = count()
        directory.mkdir(parents=True)
        maintainer("POST", "/user/repos", name=name.partition("/")[2], default_branch="main")
        maintainer("PUT", f"{self.api}/collaborators/{FLEET_LOGIN}", permission="write")
        maintainer("POST", f"{self.api}/labels", name=LABEL, color="#000000")
        self.ci = GiteaRunner(maintainer, name, directory / "runner")
        self._clone = repository(directory / "first", FILES)
        git(self._clone, "push", "--quiet", maintainer.git_url(name), "main")
        self._first = git(self._clone, "rev-parse", "HEAD")
        self._tip = self._first
        until(lambda: not maintainer("GET", self.api)["empty"], "Gitea has seen the push")
        maintainer(
            "POST",
            f"{self.api}/branch_protections",
            rule_name="main",
            enable_status_check=True,
            status_check_contexts=[CHECK_NAME, STATUS_NAME],
            block_admin_merge_override=True,
        )

    def pulls(self, state: str) -> list[Json]:
        return self._listed(f"pulls?state={state}")

    def fleet_comments(self, number: int) -> list[str]:
        comments = self._maintainer("GET", f"{self.api}/issues/{number}/comments")
        return [comment["body"] for comment in comments if comment["user"]["login"] == FLEET_LOGIN]

    def is_green(self, pull: Json) -> bool:
        """Return whether the forge shows everything green for the present base."""
        if pull["draft"] or not pull["mergeable"]:
            return False
        statuses = self._maintainer("GET", f"{self.api}/commits/{pull['head']['sha']}/status")["statuses"]
        passed = {one["context"]: one["description"] for one in statuses or () if one["status"] == "success"}
        return CHECK_NAME in passed and self._tip[:12] in passed.get(STATUS_NAME, "")

    def squash(self, pull: Json) -> bool:
        """Merge, and check a fresh clone. Return False if Gitea refuses, as while it tests a merge."""
        path = f"{self.api}/pulls/{pull['number']}/merge"
        if not self._maintainer.request(
            "POST", path, Do="squash", head_commit_id=pull["head"]["sha"]
        ).is_success:
            return False
        self._clone = self._directory / f"clone-{next(self._clones)}"
        git(self._directory, "clone", "--quiet", self._maintainer.git_url(self.name), str(self._clone))
        self._tip = git(self._clone, "rev-parse", "HEAD")
        argv = [sys.executable, "-S", "check.py"]
        done = subprocess.run(
            argv, cwd=self._clone, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False
        )
        assert done.returncode == 0, f"main fails after the merge of {pull['title']!r}: {done.stderr}"
        return True

    def check_files(self) -> None:
        """Assert that main has all merged work, and nothing else."""
        texts = FINAL_TEXTS[self.name]
        changed = git(self._clone, "diff", "--name-only", self._first).split()
        assert len(changed) == len(texts), f"{self.name} has changes in {changed}"
        for pattern, text in texts.items():
            found = [file.read_text() for file in self._clone.glob(pattern)]
            assert any(text in content for content in found), f"{pattern} lacks {text!r}: {found}"

    def _listed(self, path: str) -> list[Json]:
        items: list[Json] = []
        for number in count(1):
            page = self._maintainer("GET", f"{self.api}/{path}&page={number}")
            items += page
            if len(page) < PAGE_SIZE:
                break
        return items


def issue_number(pull: Json) -> int:
    """Return the number of the issue that a pull request closes."""
    found = re.search(r"(?i)\bcloses \S*?(?:#|/issues/)(\d+)", pull["body"])
    assert found, f"a pull request closes no issue: {pull['body']}"
    return int(found[1])
