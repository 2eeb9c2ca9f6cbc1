"""What the Helm chart renders, and which values it refuses. No cluster is needed."""

import json
import tomllib

import pytest
import yaml

from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.processes.components import SERVICE_SLOTS
from codeconvoy.schemas.roles import CODING_AGENT
from codeconvoy.workers.roles.registry import builtin_roles
from tests.support.pages import ROOT, blocks, check_command
from tests.support.processes.fleets import CORE
from tests.support.servers.kubernetes import CHART, REQUIRED, Refused, render
from tests.support.servers.prometheus import alerts, promtool

pytestmark = pytest.mark.helm

MONITORED = {
    "monitoring": {"podMonitor": {"enabled": True}, "alerts": {"enabled": True}},
    "keda": {"prometheusAddress": "http://prometheus.invalid:9090"},
}
BOARD = {"board": {"enabled": True, "existingSecret": "board"}}
TICKETS = {"tickets": {"repositories": ["acme/shop", "acme/api"], "extraArgs": ["--ci", "--budget=300"]}}
SCALED = {"autoscaling": {"maxReplicas": 4}}
OURS = 'job="fleet/convoy"'
THEIRS = 'job="other/convoy"'


def pods(objects):
    return {
        name.removeprefix("convoy-"): one["spec"]["template"]["spec"]
        for name, one in objects["Deployment"].items()
    }


def container(pod):
    [only] = pod["containers"]
    return only


def variables(pod):
    return {one["name"]: one.get("value") for one in container(pod)["env"]}


def test_the_default_is_what_every_fleet_needs(tmp_path):
    objects = render(tmp_path, REQUIRED)
    assert objects.keys() == {"ConfigMap", "Deployment", "PodDisruptionBudget"}
    assert pods(objects).keys() == set(CORE)
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    assert container(pods(objects)["git"])["image"] == f"registry.invalid/codeconvoy:{version}"


def test_commands_and_settings_exist_and_pods_outlast_their_grace(tmp_path):
    values = {"board": {"readOnly": True}, "kafka": {"existingSecret": "kafka"}}
    settings = {f"CONVOY_{name.upper()}" for name in Settings.model_fields}
    for pod in pods(render(tmp_path, REQUIRED, BOARD, TICKETS, values)).values():
        check_command(container(pod)["args"])
        assert variables(pod).keys() <= settings
        assert pod["terminationGracePeriodSeconds"] == int(variables(pod)["CONVOY_GRACE_SECONDS"]) + 60


def test_each_role_gets_a_sandbox_if_it_needs_one_and_scales_by_its_concurrency(tmp_path):
    own = '[roles.mine]\nkind = "edit"\nprovider = "agent"\nconcurrency = 9\n'
    own += '[roles.aider]\nprovider = "command"'
    slots = {role.name: role.concurrency for role in builtin_roles()} | dict(SERVICE_SLOTS) | {"mine": 9}
    workers = {**dict.fromkeys(slots, SCALED), "packaged": {"sandbox": True}}
    objects = render(tmp_path, REQUIRED, MONITORED, {"roles": own, "workers": workers})
    agents = {role.name for role in builtin_roles() if role.provider == CODING_AGENT} - {"aider"}
    wider = {name for name, pod in pods(objects).items() if "Unconfined" in json.dumps(pod)}
    assert wider == {*agents, "runner", "mine", "packaged"}
    assert wider == {name for name, pod in pods(objects).items() if pod.get("hostUsers") is False}
    assert wider == {name for name, pod in pods(objects).items() if "agents" in container(pod)["image"]}
    thresholds = {
        name: one["spec"]["triggers"][0]["metadata"]["threshold"]
        for name, one in objects["ScaledObject"].items()
    }
    assert thresholds == {f"convoy-{name}": str(number) for name, number in slots.items()}


def test_each_secret_reaches_only_its_pods(tmp_path):
    values = {
        "kafka": {"existingSecret": "s-kafka"},
        "git": {"writeSecret": "s-write", "readSecret": "s-read"},
        "components": {"detector": {"kafkaSecret": "s-detector"}},
        "workers": {
            "git": {"env": {"GH_TOKEN": {"secretKeyRef": {"name": "s-forge", "key": "token"}}}},
            "codex": {"envFromSecrets": ["s-openai"]},
        },
        "board": {"enabled": True, "existingSecret": "s-board"},
    }
    expected = {
        "s-kafka": {*CORE, "codex", "board"} - {"detector"},
        "s-detector": {"detector"},
        "s-write": {"git"},
        "s-forge": {"git"},
        "s-read": {"merge", "runner", "codex", "board"},
        "s-openai": {"codex"},
        "s-board": {"board"},
    }
    found = pods(render(tmp_path, REQUIRED, values))
    assert {
        secret: {name for name in found if secret in json.dumps(found[name])} for secret in expected
    } == expected


def test_one_intake_runs_under_a_fixed_owner_with_secrets_of_its_own(tmp_path):
    own = {"envFromSecrets": ["s-forge"], "kafkaSecret": "s-operator"}
    objects = render(tmp_path, REQUIRED, TICKETS, {"defaults": {"replicas": 3}, "tickets": own})
    assert objects["Deployment"]["convoy-tickets"]["spec"]["replicas"] == 1
    command = "tickets acme/shop acme/api --label convoy --name backlog --owner tickets --ci --budget=300"
    assert container(pods(objects)["tickets"])["args"] == command.split()
    for secret in ("s-forge", "s-operator"):
        assert [name for name, pod in pods(objects).items() if secret in json.dumps(pod)] == ["tickets"]


def test_pod_options_are_merged_and_text_stays_text(tmp_path):
    text = 'a: "b" {{ .Values }}\n#c'
    values = {
        "defaults": {"env": {"A": 10_000_000, "B": "all"}, "envFromSecrets": ["first"], "replicas": 2},
        "sandbox": {"env": {"B": text}, "envFromSecrets": ["second"]},
        "workers": {
            "runner": {"env": {"C": False}, "graceSeconds": 0, "resources": {"limits": {"cpu": 2}}},
            "merge": {"replicas": 0, "disruptionBudget": {"enabled": False}},
            "git": {"enabled": False},
            "isort": {},
        },
        "promptFiles": {"rules.md": text},
    }
    objects = render(tmp_path, REQUIRED, values)
    runner = pods(objects)["runner"]
    assert variables(runner).items() >= {"A": "10000000", "B": text, "C": "false"}.items()
    assert [one["secretRef"]["name"] for one in container(runner)["envFrom"]] == ["first", "second"]
    assert container(runner)["resources"]["limits"] == {"cpu": 2, "memory": "18Gi"}
    assert runner["terminationGracePeriodSeconds"] == 60
    assert variables(pods(objects)["isort"])["B"] == "all"
    assert "git" not in pods(objects)
    assert [objects["Deployment"][f"convoy-{name}"]["spec"]["replicas"] for name in ("merge", "isort")] == [
        0,
        2,
    ]
    assert objects["Deployment"].keys() - objects["PodDisruptionBudget"].keys() == {"convoy-merge"}
    assert objects["ConfigMap"]["convoy"]["data"]["rules.md"] == text


def test_long_names_stay_apart_and_fit_keda(tmp_path):
    workers = {f"{'r' * 39}{end}": SCALED for end in "ab"}
    objects = render(tmp_path, REQUIRED, MONITORED, {"workers": workers}, release="n" * 53)
    assert len(objects["Deployment"]) == len(CORE) + 2
    assert max(len(f"keda-hpa-{name}") for name in objects["ScaledObject"]) <= 63


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"image": {"repository": ""}}, "Set image.repository"),
        ({"kafka": {"bootstrapServers": ""}}, "Set kafka.bootstrapServers"),
        ({"kafka": {"bootstrapServers": "no-port"}}, "bootstrapServers"),
        ({"redis": {"existingSecret": ""}}, "Set either redis.url"),
        ({"redis": {"url": "redis://redis.invalid"}}, "Set either redis.url"),
        ({"redis": {"existingSecret": "", "url": "redis://:password@redis.invalid"}}, "redis/url"),
        ({"tickets": {"repositories": ["shop"]}}, "repositories"),
        ({**TICKETS, "workers": {"tickets": {}}}, "Rename that role"),
        ({"worker": {}}, "'worker'"),
        ({"workers": {"git": {"replica": 2}}}, "'replica'"),
        ({"workers": {"Claude": {}}}, "'Claude'"),
        ({"workers": {"board": {}}}, "'board'"),
        ({"components": {"detector": SCALED}}, "'autoscaling'"),
        ({"sandbox": {"image": None}, "workers": {"codex": {}}}, "Set sandbox.image.repository"),
        ({"roles": "roles.toml"}, "--set-file"),
        ({"defaults": {"env": {"CONVOY_GRACE_SECONDS": 900}}}, "The chart sets CONVOY_GRACE_SECONDS"),
        ({"board": {"enabled": True}}, "Set board.existingSecret"),
        ({"monitoring": {"alerts": {"enabled": True}}}, "Set monitoring.podMonitor.enabled"),
        ({"monitoring": {"selector": OURS}, "workers": {"git": SCALED}}, "Set keda.prometheusAddress"),
        ({**MONITORED, "partitions": 3, "workers": {"git": SCALED}}, "each of the 3 partitions"),
    ],
)
def test_bad_values_are_refused_with_their_name(tmp_path, values, message):
    with pytest.raises(Refused, match=message):
        render(tmp_path, REQUIRED, values)


def test_the_examples_of_the_page_work_one_after_the_other(tmp_path):
    page = "docs/guides/kubernetes.md"
    examples = [yaml.safe_load(block.text) for block in blocks("yaml") if block.page == page]
    assert "convoy-claude-code" in render(tmp_path, examples[0])["Deployment"]
    assert render(tmp_path, *examples).keys() >= {"Ingress", "PodMonitor", "PrometheusRule", "ScaledObject"}


def test_each_pool_of_the_guide_has_its_image_and_scales_by_its_own_tasks(tmp_path):
    [values] = [yaml.safe_load(block.text) for block in blocks("yaml") if block.page.endswith("pools.md")]
    values["pools"][0]["workers"]["runner"] = SCALED
    objects = render(tmp_path, REQUIRED, MONITORED, values)
    found = pods(objects)
    assert found.keys() - set(CORE) == {"runner-api", "runner-web", "claude-code-api", "claude-code-web"}
    assert container(found["claude-code-api"])["args"] == ["worker", "claude-code.api"]
    assert "convoy-jdk:" in container(found["claude-code-api"])["image"]
    assert "convoy-node:" in container(found["runner-web"])["image"]
    assert found["runner-web"]["hostUsers"] is False
    assert objects["Deployment"]["convoy-runner-web"]["spec"]["replicas"] == 2
    pools = Settings(pools=variables(found["orchestrator"])["CONVOY_POOLS"]).pool_map
    assert pools.pool_of("https://github.com/acme/web") == "web"
    trigger, *_ = objects["ScaledObject"]["convoy-runner-api"]["spec"]["triggers"]
    assert 'role="runner.api"' in trigger["metadata"]["query"]
    with pytest.raises(Refused, match="Two Deployments"):
        render(tmp_path, REQUIRED, {"pools": values["pools"][1:] * 2})


def test_the_schema_and_the_defaults_name_the_same_pod_options():
    definitions = json.loads((CHART / "values.schema.json").read_text())["definitions"]
    described = {"image", *yaml.safe_load((CHART / "values.yaml").read_text())["defaults"]}
    assert (
        set(definitions["podOptionName"]["enum"])
        == definitions["podOptions"]["properties"].keys()
        == described
    )


def evaluate(directory, rules, *cases):
    """Have promtool check that queries have these values, if these series have been constant for an hour."""
    tests = [
        {
            "interval": "1m",
            "input_series": [{"series": name, "values": f"{value}x60"} for name, value in series.items()],
            "promql_expr_test": [
                {
                    "expr": query,
                    "eval_time": "1h",
                    "exp_samples": [{"labels": "{}", "value": one} for one in values],
                }
            ],
        }
        for series, query, values in cases
    ]
    (directory / "rules.yml").write_text(yaml.safe_dump(rules))
    (directory / "tests.yml").write_text(yaml.safe_dump({"rule_files": ["rules.yml"], "tests": tests}))
    promtool("test", "rules", str(directory / "tests.yml"))


@pytest.mark.prometheus
def test_the_alerts_are_those_of_the_file_for_this_fleet_only(tmp_path):
    rules = render(tmp_path, REQUIRED, MONITORED)["PrometheusRule"]["convoy"]["spec"]
    rendered = {rule["alert"]: rule["expr"] for rule in rules["groups"][0]["rules"]}
    assert all(query.count("convoy_") == query.count(OURS) for query in rendered.values())
    plain = {
        name: query.replace(f"{{{OURS}}}", "").replace(f"{OURS},", "") for name, query in rendered.items()
    }
    assert plain == {name: alert["expr"].strip() for name, alert in alerts().items()}
    series = {f'convoy_healthy{{{OURS},component="{name}"}}': 1 for name in ("orchestrator", "projector")}
    series |= {
        f'convoy_healthy{{{THEIRS},component="detector"}}': 1,
        f"convoy_gate_wait_seconds{{{THEIRS}}}": 9999,
    }
    firing = 'count(ALERTS{alertstate="firing",fleet="fleet/convoy"%s})'
    evaluate(tmp_path, rules, (series, firing % "", [1]), (series, firing % ',component="detector"', [1]))


@pytest.mark.prometheus
def test_an_intake_whose_pod_never_starts_raises_one_alert(tmp_path):
    rules = render(tmp_path, REQUIRED, MONITORED, TICKETS)["PrometheusRule"]["convoy"]["spec"]
    labels = f'{{{OURS},owner="tickets",group="backlog"}}'
    firing = 'count(ALERTS{alertstate="firing",alertname="ConvoyIntakeMissing",group="backlog"})'
    evaluate(
        tmp_path,
        rules,
        ({}, firing, [1]),
        ({f"convoy_ticket_intake_expected{labels}": 1}, firing, [1]),
        ({f"convoy_ticket_intake_up{labels}": 1}, firing, []),
    )


@pytest.mark.prometheus
def test_keda_counts_the_tasks_that_workers_can_take(tmp_path):
    objects = render(tmp_path, REQUIRED, MONITORED, {"workers": {"codex": SCALED}})
    query = objects["ScaledObject"]["convoy-codex"]["spec"]["triggers"][0]["metadata"]["query"]
    idle = {
        f'convoy_jobs{{{OURS},status="running"}}': 2,
        f'convoy_open_tasks{{{OURS},role="codex",status="waiting"}}': 50,
        f'convoy_open_tasks{{{OURS},role="codex",status="asking"}}': 50,
        f'convoy_open_tasks{{{OURS},role="isort",status="dispatched"}}': 50,
        f'convoy_open_tasks{{{THEIRS},role="codex",status="dispatched"}}': 50,
    }
    busy = {f'convoy_open_tasks{{{OURS},role="codex",status="dispatched",pod="{pod}"}}': 4 for pod in "ab"}
    evaluate(tmp_path, {"groups": []}, (idle | busy, query, [8]), (idle, query, [0]), ({}, query, []))


def runners(*, busy=0, idle=0, pieces=0, tasks=0, queued=0, pool=""):
    """Return the series of a pool's runners and of their tasks."""
    role = f"runner.{pool}".rstrip(".")
    series = {
        f'convoy_jobs{{{OURS},status="running"}}': 1,
        f'convoy_open_tasks{{{OURS},role="{role}",status="dispatched"}}': tasks,
        f'convoy_open_tasks{{{OURS},role="{role}",status="queued"}}': queued,
    }
    for number in range(busy + idle):
        labels = f'{OURS},pod="{role}-{number}"' + (f',pool="{pool}"' if pool else "")
        series[f'convoy_runners{{{labels},state="busy"}}'] = int(number < busy)
        series[f'convoy_runners{{{labels},state="idle"}}'] = int(number >= busy)
        series[f"convoy_pieces_waiting{{{labels}}}"] = 0 if number else pieces
    return series


@pytest.mark.prometheus
@pytest.mark.parametrize(("pool", "other"), [("", "api"), ("api", "")])
def test_keda_adds_runners_only_if_they_help_and_stops_none_while_one_is_busy(tmp_path, pool, other):
    scaled = {"runner": {"autoscaling": {"maxReplicas": 40}}}  # more than there are partitions
    values = {"workers": scaled, "pools": [{"name": "api", "repositories": ["/srv/api"], "workers": scaled}]}
    objects = render(tmp_path, REQUIRED, MONITORED, values)["ScaledObject"]
    triggers = objects[f"convoy-runner-{pool}".rstrip("-")]["spec"]["triggers"]

    def pods_wanted(present):
        """Return a query that computes what Kubernetes' autoscaler makes of the triggers."""
        factors = {"AverageValue": 1, "Value": present}
        wishes = (
            "ceil(({query}) / {threshold} * {0})".format(factors[one["metricType"]], **one["metadata"])
            for one in triggers
        )
        labelled = (f'label_replace({wish}, "trigger", "{n}", "", "")' for n, wish in enumerate(wishes))
        return f"max({' or '.join(labelled)})"

    def case(expected, **state):
        series = runners(pool=other, busy=9, idle=1, pieces=9, tasks=99) | runners(pool=pool, **state)
        return series, pods_wanted(state.get("busy", 0) + state.get("idle", 0)), [expected]

    evaluate(
        tmp_path,
        {"groups": []},
        case(7, busy=2, pieces=5, queued=12),
        case(1, busy=1, queued=30),  # a suite that can't be split
        case(3, busy=2, idle=1, pieces=5),
        case(8, busy=1, idle=7),
        case(0, idle=8),
        case(1, queued=30),
        case(3, busy=1, tasks=9),
        case(12, busy=1, tasks=500),  # tasks need a partition
        ({}, pods_wanted(1), []),
    )


def test_only_runners_may_outnumber_the_partitions(tmp_path):
    with pytest.raises(Refused, match="only one pod for each of the 12 partitions"):
        render(tmp_path, REQUIRED, MONITORED, {"workers": {"codex": {"autoscaling": {"maxReplicas": 13}}}})
