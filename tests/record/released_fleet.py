"""A fleet whose processes and commands run the source of a released commit, and its scripted model."""

import json
import re
import subprocess
import sys
import threading
from collections import defaultdict

import pygit2

from tests.support.models.llm_server import helpful
from tests.support.models.llm_shapes import Said
from tests.support.processes.fleets import JOB_SECONDS, Done, ProcessFleet, executed, until
from tests.support.processes.recordings import PREFIX

KEY = "the-key-of-the-model"
ENVIRONMENT = {"OPENAI_API_KEY": KEY, "LOGNAME": "user", "USER": "user"}
MODELS = {"left": "edit", "right": "edit", "late": "edit", "reviewer": "review", "tester": "test"}
"""Roles with their kinds. `late` has no worker before the data is saved."""
TEXT = b"first = 1\n\n\nsecond = 2\n\n\nthird = 3\n"
DAY = 86_400
_in_step = defaultdict(dict)
_both_asked = threading.Barrier(2, timeout=JOB_SECONDS)


def model(asked, *, waits=True):
    """Follow a goal such as `Set first to 7`. With `in step`, wait for a second call, to cause a conflict."""
    goal = re.search(r"Set (\w+) to (\d+)( in step)?", asked.prompt)
    text = helpful("# improved")(asked)
    if goal and text.startswith("SUMMARY: append"):
        goals = _in_step[asked.path]
        content = asked.files[asked.path]
        is_rework = goal[0] in goals
        if waits and goal[3] and not is_rework:
            goals[goal[0]] = goal
            _both_asked.wait()
        for one in goals.values() if is_rework else [goal]:
            content = re.sub(rf"{one[1]} = \d+", f"{one[1]} = {one[2]}", content)
        text = f"SUMMARY: Set {goal[1]}\n{asked.path}\n<<<<<<< WHOLE\n{content}\n>>>>>>> WHOLE\n"
    return Said(text, usage=(3_000, 1_000, 100))


def model_roles(url):
    options = f'{{ base_url = "{url}/v1", api = "responses", price_in = 1.0, price_out = 5.0 }}'
    return "".join(
        f'[roles.{name}]\nkind = "{kind}"\nprovider = "openai"\nmodel = "gpt-test"\noptions = {options}\n'
        for name, kind in MODELS.items()
    )


def task(role, path, goal):
    return {"role": role, "path": path, "goal": goal}


def conflict(path, other="first"):
    """Return two tasks that edit a file at the same time: one sets `first`, and one `other`."""
    return task("left", path, "Set first to 10 in step"), task("right", path, f"Set {other} to 30 in step")


class ReleasedFleet(ProcessFleet):
    def __init__(self, kafka, redis_url, recording, roles, module):
        self.recording = recording
        self._argv = (sys.executable, "-m", module)
        environment = {**ENVIRONMENT, "PYTHONPATH": str(recording.home / "source")}
        more = {"roles": roles, "environment": environment, "program": executed(*self._argv)}
        super().__init__(kafka, redis_url, PREFIX, recording.home, **more)

    def convoy(self, *arguments):
        where = {"cwd": self.directory, "env": self.environment, "timeout": JOB_SECONDS}
        done = subprocess.run([*self._argv, *arguments], capture_output=True, text=True, check=False, **where)
        print("convoy", *arguments, "ended with", done.returncode, done.stderr[-500:], flush=True)
        return Done(done.returncode, done.stdout, done.stderr)

    def commit(self, files):
        """Commit files to the project, as its user."""
        repo = pygit2.init_repository(self.recording.repository, initial_head="main")
        repo.config["core.logAllRefUpdates"] = False  # a reflog would name the person who records
        for path, content in files.items():
            (self.recording.repository / path).write_bytes(content)
        repo.index.add_all()
        repo.index.write()
        user = pygit2.Signature("user", "user@example.org")
        parents = [] if repo.head_is_unborn else [repo.head.target]
        repo.create_commit("HEAD", user, user, "Edit by hand", repo.index.write_tree(), parents)

    def spec(self, goal, *tasks, **fields):
        return {
            "repository": str(self.recording.repository),
            "goal": goal,
            "tasks": list(tasks),
            "pipeline": {"generate": [], "review": [], "test": []},
            "deadline_seconds": DAY,
            "task_deadline_seconds": DAY,
            **fields,
        }

    def finish(self, status, goal, *tasks, **fields):
        """Run a job that must end with this status, and return it as JSON."""
        job = self.run_job(self.spec(goal, *tasks, **fields))
        assert job["status"] == status, (job, self.logs())
        return job

    def wait_for_conflict(self):
        until(lambda: self.convoy("conflicts", "list", "-o", "json").json(), self.logs)

    def record(self, stage, *commands):
        """Run commands, and save what they print."""
        with (self.recording.folder / f"{stage}.jsonl").open("a") as file:
            for command in commands:
                done = self.convoy(*command.split(), "-o", "json")
                line = {"arguments": command.split(), "status": done.status, "json": done.json()}
                print(json.dumps(line), file=file)

    def stop_and_save(self):
        for member in self.members.values():
            member.terminate()
        self.recording.save(self._kafka, self._redis)
