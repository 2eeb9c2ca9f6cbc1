"""Runs Prometheus and its tools for tests."""

import json
import shutil
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any

import yaml

from tests.support.processes.fleets import until
from tests.support.servers.ports import reserve_port
from tests.support.waits import WAIT_SECONDS

ROOT = Path(__file__).parents[3]
RULES = ROOT / "deploy" / "prometheus-alerts.yml"


def program(name: str) -> str:
    """The path of a program of Prometheus."""
    found = shutil.which(name)
    assert found, f"{name} is missing. apt-get install prometheus"
    return found


def promtool(*arguments: str, given: str = "") -> None:
    """Run promtool, which must have nothing to complain of."""
    argv = [program("promtool"), *arguments]
    done = subprocess.run(
        argv, input=given, capture_output=True, text=True, check=False, timeout=WAIT_SECONDS
    )
    assert done.returncode == 0, done.stdout + done.stderr


@cache
def alerts() -> Mapping[str, Mapping[str, Any]]:
    """The alerts of a fleet by name."""
    [group] = yaml.safe_load(RULES.read_text())["groups"]
    return {rule["alert"]: rule for rule in group["rules"]}


class Prometheus:
    """A Prometheus that runs."""

    def __init__(self, port: int) -> None:
        self.url = f"http://127.0.0.1:{port}"

    def ask(self, path: str, **parameters: object) -> Any:
        """The data of an answer of its HTTP API."""
        query = urllib.parse.urlencode(parameters)
        with urllib.request.urlopen(f"{self.url}/api/v1/{path}?{query}", timeout=WAIT_SECONDS) as answer:
            return json.load(answer)["data"]

    def values(self, query: str) -> dict[str, float]:
        """The present values of a query, by their labels but the target's."""
        result = self.ask("query", query=query)["result"]
        return {_labels(one["metric"]): float(one["value"][1]) for one in result}


def _labels(metric: Mapping[str, str]) -> str:
    return ",".join(metric[name] for name in sorted(metric.keys() - {"instance", "job", "__name__"}))


@contextmanager
def prometheus(
    directory: Path, targets: Sequence[str], seconds: int = 1, rules: Sequence[Path] = ()
) -> Iterator[Prometheus]:
    """A Prometheus that scrapes these addresses and evaluates these rules, every so many seconds."""
    directory.mkdir(parents=True)
    config = {
        "global": {"scrape_interval": f"{seconds}s", "evaluation_interval": f"{seconds}s"},
        "rule_files": [str(file) for file in rules],
        "scrape_configs": [{"job_name": "codeconvoy", "static_configs": [{"targets": list(targets)}]}],
    }
    (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    port = reserve_port()
    options = ("--config.file=prometheus.yml", f"--web.listen-address=127.0.0.1:{port}")
    # Debian's keeps its data in /var/lib otherwise, where an earlier run's series are still fresh.
    argv = [program("prometheus"), *options, "--storage.tsdb.path=data"]
    with started(argv, directory, port, len(targets)) as running:
        yield running


@contextmanager
def started(argv: Sequence[str], directory: Path, port: int, targets: int) -> Iterator[Prometheus]:
    """The Prometheus that a command starts on this port, once it scrapes so many targets."""
    with (directory / "log").open("w") as log:
        process = subprocess.Popen(argv, cwd=directory, stdout=log, stderr=log)
    running = Prometheus(port)

    def is_scraping() -> bool:
        assert process.poll() is None, (directory / "log").read_text()
        try:
            return running.values("sum(up)") == {"": targets}
        except OSError:
            return False

    try:
        until(is_scraping, "Prometheus scrapes all processes")
        yield running
    finally:
        process.terminate()
        process.wait(WAIT_SECONDS)
