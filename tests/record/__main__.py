"""Runs a fleet from the source of a commit, and saves its data: `python -m tests.record COMMIT`."""

import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.record import scenario, scenario_format_0
from tests.record.released_fleet import KEY, ReleasedFleet, model
from tests.support.models.llm_server import ModelServer
from tests.support.processes.recordings import Recording
from tests.support.servers.services import kafka_for_tests, redis_for_tests


def main(commit):
    jobs = scenario_format_0 if commit == scenario_format_0.COMMIT else scenario
    recording = Recording(commit)
    recording.folder.mkdir(parents=True)  # a recording is never made again
    with (
        recording.empty_home(),
        TemporaryDirectory() as scratch,
        kafka_for_tests(Path(scratch, "kafka")) as kafka,
        redis_for_tests(Path(scratch, "redis")) as redis_url,
        ModelServer(model=model, key=KEY) as server,
    ):
        source = subprocess.check_output(["git", "archive", "--prefix=source/codeconvoy/", commit])
        subprocess.run(["tar", "--extract", "-C", recording.home], input=source, check=True)
        roles = jobs.roles(server.url)
        with ReleasedFleet(kafka, redis_url, recording, roles, jobs.MODULE) as fleet:
            jobs.play(fleet)


if __name__ == "__main__":
    main(*sys.argv[1:])
