"""A program that submits jobs and learns their ends, with only kcat and JSON."""

import json
import subprocess

from tests.support.waits import WAIT_SECONDS


class Submitter:
    """Knows its jobs by their keys."""

    def __init__(self, kafka, prefix):
        self._kafka = kafka
        self._topic = f"{prefix}.submissions"
        self.keys = []
        self.job_ids = {}
        self.ends = {}
        self.pulls = {}
        """The last state of each key's pull request."""

    def _kcat(self, *arguments, text=""):
        # kcat would wait only five seconds for metadata, which a busy machine exceeds.
        command = ["kcat", "-b", self._kafka, "-m", f"{WAIT_SECONDS:.0f}", *arguments]
        return subprocess.run(
            command,
            input=text,
            text=True,
            errors="replace",
            stdout=subprocess.PIPE,
            check=True,
            timeout=WAIT_SECONDS,
        ).stdout

    def _send(self, key, value):
        self._kcat("-P", "-t", self._topic, "-k", key, text=json.dumps(value))

    def _read(self, suffix):
        for line in self._kcat("-C", "-t", f"{self._topic}.{suffix}", "-e", "-q", "-J").splitlines():
            record = json.loads(line)
            yield record["key"], json.loads(record["payload"])

    def send_job(self, key, job):
        self.keys.append(key)
        self._send(key, job)

    def poll(self):
        for key, answer in self._read("answers"):
            if key in self.keys:
                assert "job_id" in answer, f"{key} was refused: {answer}"
                self.job_ids[key] = answer["job_id"]
        for key, update in self._read("updates"):
            if update["event"] == "ended":
                assert self.ends.setdefault(key, update)["id"] == update["id"], f"{key} has ended twice"
            elif update["event"] == "pull_request":
                self.pulls[key] = update["state"]

    def topics_with(self, text):
        """Return the broker's topics that have the text in a key, a header or a value."""
        topics = [topic["topic"] for topic in json.loads(self._kcat("-L", "-J"))["topics"]]
        return [name for name in topics if text in self._kcat("-C", "-t", name, "-e", "-q", "-f", "%k %h %s")]

    def open_keys(self, owner=""):
        return [key for key in self.keys if key not in self.ends and key.startswith(owner)]
