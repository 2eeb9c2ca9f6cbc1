"""Reads deploy/ and the command line: what is deployed is what there is."""

import json
import os
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml
from pydantic import AliasChoices

from codeconvoy.orchestrator.fleet import settings
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.logins import client_options
from codeconvoy.schemas.job.state import SERVICE_ROLES
from codeconvoy.schemas.roles import CODING_AGENT
from codeconvoy.workers.presets.presets import presets
from codeconvoy.workers.roles.registry import builtin_roles, load_roles
from tests.support.pages import ROOT, check_command
from tests.support.processes.command_line import Command

DEPLOY = ROOT / "deploy"
ENGINES = {"orchestrator", "projector", "detector"}
AGENTS = {"claude-code": "ANTHROPIC_", "codex": "OPENAI_"}
"""The coding agents of the image, and how the variables of their accounts begin."""
METRICS = ["--metrics-port", "9100"]


def compose() -> dict[str, Any]:
    document = yaml.safe_load((DEPLOY / "compose.yaml").read_text())
    assert isinstance(document, dict)
    return document


def processes() -> dict[str, dict[str, Any]]:
    """The services that are processes of the fleet: not the command line, not what others made."""
    services = compose()["services"].items()
    return {name: service for name, service in services if service.get("command", [])[-2:] == METRICS}


def passed_to(service: dict[str, Any]) -> set[str]:
    """The names of the variables that a service can get."""
    lists = "".join((DEPLOY / path).read_text() for path in service["env_file"])
    return {*service["environment"], *re.findall(r"(?m)^\w+", lists)}


def variables() -> set[str]:
    """Every environment variable that the settings read."""
    names: set[str] = set()
    for name, field in Settings.model_fields.items():
        if isinstance(field.validation_alias, AliasChoices):
            names |= {str(choice) for choice in field.validation_alias.choices}
        else:
            names.add(f"CONVOY_{name.upper()}")
    return names


def test_every_process_of_the_fleet_is_a_service() -> None:
    roles = {role.name for role in builtin_roles() if role.provider != CODING_AGENT} | {
        *SERVICE_ROLES,
        *AGENTS,
    }
    expected = {name: [name, *METRICS] for name in ENGINES}
    expected |= {role: ["worker", role, *METRICS] for role in roles}
    assert {name: service["command"] for name, service in processes().items()} == expected


@pytest.mark.extended
@pytest.mark.parametrize("name", sorted(ENGINES | {"git", "pyupgrade", "generator"}))
def test_every_command_is_one(name: str) -> None:
    done = Command(Path.cwd(), [*processes()[name]["command"], "--help"], os.environ).end()
    assert done.returncode == 0, done.stderr
    assert "--metrics-port" in done.stdout


def test_every_variable_with_our_prefix_is_a_setting() -> None:
    names = {name for service in processes().values() for name in passed_to(service)}
    own = {name for name in names if name.startswith("CONVOY_")}
    # The headers are read with the other credentials of their API.
    assert own - variables() == {"CONVOY_OPENAI_CUSTOM_HEADERS"}


def test_the_command_of_the_board_is_one() -> None:
    check_command(compose()["services"]["board"]["command"])


def test_the_command_of_the_intake_is_one() -> None:
    command = compose()["services"]["tickets"]["command"]
    words = command.replace("${TICKETS_ARGUMENTS:-}", "acme/shop --budget 300").split()
    check_command(words)
    assert words[-2:] == METRICS


def test_one_service_builds_each_image() -> None:
    services = compose()["services"]
    builders = {service["image"]: name for name, service in services.items() if "build" in service}
    assert len(builders) == sum("build" in service for service in services.values()) == 2
    for name, service in processes().items():
        builder = builders[service["image"].removeprefix("${CONVOY_SANDBOX_IMAGE:-").removesuffix("}")]
        assert builder in service["depends_on"]
        assert (services[builder]["build"].get("target") == "agents") == (name in AGENTS)
        if "profiles" in services[builder]:
            assert set(service["profiles"]) <= set(services[builder]["profiles"])


def test_only_services_with_sandboxes_are_unconfined() -> None:
    unconfined = {name for name, service in compose()["services"].items() if "security_opt" in service}
    assert unconfined == {"runner", *AGENTS}


@pytest.mark.parametrize("role", AGENTS)
def test_an_agent_is_in_the_image_and_gets_only_its_own_key(role: str) -> None:
    packages = json.loads((DEPLOY / "agents" / "package.json").read_text())["dependencies"]
    assert presets()[role].install.split()[-1] in packages
    own = passed_to(processes()[role]) - passed_to(processes()["runner"])
    foreign = {name.removeprefix("CONVOY_") for name in own}
    clouds = ("CLAUDE_CODE_", "AWS_", "CLOUD_ML_", "AZURE_") if role == "claude-code" else ("AZURE_OPENAI_",)
    assert f"{AGENTS[role]}API_KEY" in foreign
    assert all(name.startswith((AGENTS[role], *clouds)) for name in foreign)


def test_the_images_end_with_a_numeric_user_and_find_their_files() -> None:
    text = (DEPLOY / "Dockerfile").read_text()
    ignored = (ROOT / ".dockerignore").read_text().split()
    _, _, fleet, agents, default = re.split(r"(?m)^FROM ", text)
    assert [re.findall(r"(?m)^USER (.+)", stage)[-1] for stage in (fleet, agents)] == ["1000:1000"] * 2
    assert default.strip() == "fleet"
    sent = {path for line in ignored if line.startswith("!") for path in ROOT.glob(line[1:])}
    assert {ROOT / name for name in re.findall(r"(?m)(?<= )deploy/(?!Dockerfile)\S+", text)} <= sent


def test_compose_has_the_kafka_of_a_local_fleet() -> None:
    (version,) = re.findall(
        r"kafka-tools</artifactId>\s*<version>([\d.]+)", (DEPLOY / "kafka/pom.xml").read_text()
    )
    assert compose()["services"]["kafka"]["image"] == f"apache/kafka:{version}"


def test_the_addresses_are_those_of_the_services() -> None:
    services = compose()["services"]
    for service in processes().values():
        assert service["environment"]["CONVOY_KAFKA"] == "kafka:9092"
        assert f"login:{settings.COMPOSE_LOGIN}:ro" in service["volumes"]
        assert service["depends_on"].keys() <= services.keys()
    # Where orchestrator.services asks Docker for the published ports.
    assert any(port.endswith(":9094") for port in services["kafka"]["ports"])
    assert any(port.endswith(":6379") for port in services["redis"]["ports"])


def test_the_first_start_creates_a_password_that_servers_and_processes_share(tmp_path, monkeypatch):
    def start(folder):
        folder.mkdir(exist_ok=True)
        subprocess.run(["sh", DEPLOY / "write-login.sh"], cwd=folder, check=True, umask=0o077)
        assert all(path.stat().st_mode & 0o004 for path in folder.iterdir())
        return (folder / "password").read_text().strip()

    password = start(tmp_path)
    assert re.fullmatch("[0-9a-f]{32}", password)
    assert start(tmp_path) == password != start(tmp_path / "other")
    assert f'user_convoy="{password}";' in (tmp_path / "kafka.jaas").read_text()
    assert (tmp_path / "redis.conf").read_text() == f"requirepass {password}\n"

    monkeypatch.setattr(settings, "COMPOSE_LOGIN", tmp_path)
    monkeypatch.setenv("CONVOY_KAFKA_OPTIONS", '{"linger.ms": 5}')
    loaded = settings.load_settings()
    assert loaded.redis == f"redis://:{password}@redis:6379/0"
    assert loaded.kafka_options == {**client_options(password), "linger.ms": 5}

    show = '. ./colleague.env; echo "$CONVOY_REDIS"; echo "$CONVOY_KAFKA_OPTIONS"'
    url, options = subprocess.check_output(["sh", "-c", show], cwd=tmp_path, text=True).splitlines()
    assert url == f"redis://:{password}@127.0.0.1:6390/0"
    assert yaml.safe_load(options) == client_options(password)


def test_each_listener_of_kafka_and_redis_asks_for_the_password():
    services = compose()["services"]
    protocols = services["kafka"]["environment"]["KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"]
    assert set(re.findall(r":(\w+)", protocols)) == {"SASL_PLAINTEXT"}
    assert services["redis"]["command"][1] == f"{settings.COMPOSE_LOGIN}/redis.conf"


def test_the_guides_tunnel_leads_to_the_published_ports() -> None:
    services = compose()["services"]
    published = [services[name]["ports"][0].rpartition(":")[0] for name in ("kafka", "redis")]
    assert re.findall(r"-L \d+:(\S+)", (ROOT / "docs/guides/deployment.md").read_text()) == published


def test_a_broker_of_one_node_waits_for_no_replica() -> None:
    environment = compose()["services"]["kafka"]["environment"]
    replicas = {key: value for key, value in environment.items() if "REPLICATION" in key or "MIN_ISR" in key}
    assert set(replicas.values()) == {1}
    assert len(replicas) == 5


def test_prometheus_scrapes_every_container_of_every_process() -> None:
    """A static target would be one of a service's containers, and another one each time."""
    config = yaml.safe_load((DEPLOY / "prometheus.yml").read_text())
    [[names]] = [job["dns_sd_configs"] for job in config["scrape_configs"]]
    assert (names["type"], names["port"]) == ("A", 9100)
    assert sorted(names["names"]) == sorted([*processes(), "tickets"])


def test_what_is_mounted_and_built_from_is_there() -> None:
    for service in compose()["services"].values():
        for volume in service.get("volumes", []):
            source = str(volume).partition(":")[0]
            if source.startswith("./"):
                assert (DEPLOY / source).exists()
    copied = (DEPLOY.parent / ".dockerignore").read_text().split("!")[1:]
    for name in ("requirements.lock", "schemas", "workers", "orchestrator", "pyproject.toml"):
        assert any(line.strip().startswith(name) for line in copied)


def test_the_roles_file_is_one() -> None:
    assert load_roles(DEPLOY / "roles.toml")
