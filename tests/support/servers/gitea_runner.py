"""A small runner for Gitea's Actions. It has no thread, so a test decides when CI answers."""

import subprocess
import sys
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import httpx2

from tests.support.samples.git_repos import git
from tests.support.servers.gitea import LOOPBACK, PASSWORD, Person
from tests.support.waits import WAIT_SECONDS

WORKFLOW = b"""
name: CI
on:
  pull_request:
    types: [opened, synchronize, reopened, assigned]
  push:
    branches: [main]
jobs:
  test:
    runs-on: tests
    steps:
      - run: python3 check.py
"""
"""The only workflow that the runner knows. A person can start it by assigning the pull request."""
CHECK_NAME = "CI / test (pull_request)"
CLEAN_UP = "Cleaning up after the job"


class GiteaRunner:
    """Checks out the commits of one repository, and runs their `check.py`."""

    def __init__(self, owner: Person, repository: str, checkout: Path) -> None:
        self._owner = owner
        self._repository = repository
        self._checkout = checkout
        self._headers: dict[str, str] = {}
        self._run_numbers: dict[str, str] = {}
        self.cancels = False
        self.results: dict[str, str] = {}
        """The result of the latest run, by commit."""
        self.runs = Counter[str]()
        """The number of runs, by ref."""
        checkout.mkdir()
        git(checkout, "init", "--quiet")
        token = owner("POST", f"/repos/{repository}/actions/runners/registration-token")["token"]
        runner = self._call("Register", name="tests", labels=["tests"], token=token)["runner"]
        self._headers = {"x-runner-uuid": runner["uuid"], "x-runner-token": runner["token"]}

    def work(self) -> None:
        """Run all jobs that are waiting."""
        while task := self._call("FetchTask").get("task"):
            commit = task["context"]["sha"]
            result, lines = ("CANCELLED", []) if self.cancels else self._run(commit)
            now = datetime.now(UTC).isoformat()
            rows = [{"time": now, "content": line} for line in (*lines, CLEAN_UP)]
            self._call("UpdateLog", taskId=task["id"], index=0, rows=rows, noMore=True)
            self._call("UpdateTask", state={"id": task["id"], "result": f"RESULT_{result}", "stoppedAt": now})
            self._run_numbers[commit] = task["context"]["run_number"]
            self.results[commit] = result
            self.runs[task["context"]["ref"]] += 1

    def press_rerun(self, commit: str) -> None:
        """Repeat a commit's run on its web page, as a person does. This Gitea has no API for that."""
        with self._client() as browser:
            browser.post("/user/login", data={"user_name": self._owner.login, "password": PASSWORD})
            page = f"/{self._repository}/actions/runs/{self._run_numbers[commit]}"
            browser.get(page).raise_for_status()
            browser.post(f"{page}/rerun", data={"_csrf": browser.cookies.get("_csrf")}).raise_for_status()

    def _run(self, commit: str) -> tuple[str, list[str]]:
        git(self._checkout, "fetch", "--quiet", self._owner.git_url(self._repository), commit)
        git(self._checkout, "checkout", "--quiet", commit)
        argv = [sys.executable, "-S", "check.py"]
        done = subprocess.run(
            argv,
            cwd=self._checkout,
            env={},
            capture_output=True,
            text=True,
            timeout=WAIT_SECONDS,
            check=False,
        )
        lines = (done.stdout + done.stderr).splitlines()
        if done.returncode:
            return "FAILURE", [*lines, "  \N{CROSS MARK}  Failure - Main python3 check.py"]
        return "SUCCESS", lines

    def _call(self, method: str, **data: object) -> Any:
        with self._client() as client:
            path = f"/api/actions/runner.v1.RunnerService/{method}"
            response = client.post(path, json=data, headers=self._headers)
        assert response.is_success, (method, response.text)
        return response.json()

    def _client(self) -> httpx2.Client:
        return httpx2.Client(base_url=self._owner.url, timeout=WAIT_SECONDS, **LOOPBACK)
