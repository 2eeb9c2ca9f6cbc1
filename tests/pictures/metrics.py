"""Records the picture of the metrics: the README's fleet works on three jobs, and Prometheus graphs it.

    make picture

The fleet, Prometheus and its page are real; the agents are scripts. The query is a panel of the Grafana
dashboards, but neither Debian nor conda-forge has Grafana, so the page is that of Debian's Prometheus.
"""

import json
import math
import time
import tomllib
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import urlencode

from confluent_kafka import Producer

from tests.support.pages import ROOT
from tests.support.processes.browser import DESKTOP, chromium
from tests.support.processes.fleets import until
from tests.support.processes.readme_fleet import readme_fleet
from tests.support.servers.prometheus import prometheus
from tests.support.servers.services import kafka_for_tests, redis_for_tests

PICTURE = ROOT / "docs" / "pictures" / "metrics.png"
PANELS = tomllib.loads((ROOT / "deploy" / "grafana" / "panels.toml").read_text())
QUERY = PANELS["the fleet"]["Tasks that wait or run"].replace('{role=~"$role"}', "")  # a filter of Grafana
GOALS_BY_JOB = {"orders": 10, "prices": 8, "invoices": 6}
SCRAPE_SECONDS = 4
PAUSE_SECONDS = 25
END_SECONDS = 900
MARGIN = 4
WORK = """
set -- "$1" $(printf '%s\\n' "$goal" | sed -n 's/^Write module \\(.*\\) of size \\([0-9]*\\).*/\\1 \\2/p')
sleep "$3"
echo "SIZE = $3" > "$2.py"
"""


def job(name, repo):
    tasks = [
        {"role": ("claude-code", "codex")[i % 2], "goal": f"Write module {name}{i} of size {10 + i * 7 % 16}"}
        for i in range(GOALS_BY_JOB[name])
    ]
    return {"repository": str(repo), "workspace": name, "tasks": tasks, "check": "sleep 3"}


def save_graph(page, url, seconds):
    options = {"expr": QUERY, "tab": 0, "stacked": 1, "range_input": f"{seconds}s", "step_input": 1}
    page.goto(f"{url}/classic/graph?{urlencode({f'g0.{name}': value for name, value in options.items()})}")
    page.locator(".legend li").first.wait_for()
    graph = page.locator(".graph_area").bounding_box()
    legend = page.locator(".legend").bounding_box()
    top = graph["y"] - MARGIN  # Prometheus's form is above it
    height = legend["y"] + legend["height"] + MARGIN - top
    clip = {"x": graph["x"], "y": top, "width": graph["width"], "height": height}
    page.screenshot(path=PICTURE, full_page=True, clip=clip)


def main():
    with TemporaryDirectory() as name:
        directory = Path(name)
        with (
            kafka_for_tests(directory / "kafka") as kafka,
            redis_for_tests(directory / "redis") as redis_url,
            readme_fleet(directory, kafka, redis_url, WORK) as fleet,
            prometheus(directory / "prometheus", fleet.targets, SCRAPE_SECONDS) as server,
            chromium() as browser,
        ):
            page = browser.new_page(viewport=DESKTOP)
            producer = Producer({"bootstrap.servers": kafka})
            began = time.monotonic()
            for workspace in GOALS_BY_JOB:
                producer.produce(fleet.localise("convoy.submissions"), json.dumps(job(workspace, fleet.repo)))
                producer.flush()
                time.sleep(PAUSE_SECONDS)
            succeeded = 'sum(convoy_job_seconds_count{status="succeeded"})'
            until(
                lambda: server.values(succeeded) == {"": len(GOALS_BY_JOB)}, "all jobs succeed", END_SECONDS
            )
            save_graph(page, server.url, math.ceil(time.monotonic() - began))


if __name__ == "__main__":
    main()
