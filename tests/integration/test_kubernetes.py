"""The Helm chart in a real API server, and the containers of its pods as local processes."""

import json
from contextlib import ExitStack

import pytest

from tests.support.models.agent_model import editor
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import CALC, KEY
from tests.support.processes.fleets import CORE, PARTITIONS, until
from tests.support.processes.pods import Pod, stored_data
from tests.support.samples.git_repos import repository, tree_of
from tests.support.servers.kubernetes import CHART, REQUIRED, kubernetes
from tests.support.servers.private_git_server import READER, WRITER, serve_privately
from tests.support.servers.services import delete_topics

pytestmark = [pytest.mark.agents, pytest.mark.kubernetes]

AGENTS = ("claude-code", "codex")
SANDBOXED = {"runner", *AGENTS}
BOARD_TOKEN = "a-made-up-token-of-sufficient-length"
EVERYTHING = {
    "workers": {"claude-code": {"autoscaling": {"maxReplicas": 6}}, "codex": {}},
    "board": {
        "enabled": True,
        "existingSecret": "board",
        "ingress": {"host": "board.example.com", "className": "nginx", "tlsSecret": "tls"},
    },
    "monitoring": {"podMonitor": {"enabled": True}, "alerts": {"enabled": True}},
    "keda": {"prometheusAddress": "http://prometheus.invalid:9090"},
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with kubernetes(tmp_path_factory.mktemp("cluster")) as running:
        running.define("keda.sh", "v1alpha1", "ScaledObject")
        running.define("monitoring.coreos.com", "v1", "PodMonitor")
        running.define("monitoring.coreos.com", "v1", "PrometheusRule")
        yield running


def component(one):
    return one["metadata"]["labels"]["app.kubernetes.io/component"]


def wait_pods(cluster, release, names, is_new=lambda pod: True):
    """Wait until the release has a pod for each of these processes and no other; return them by process."""

    def look():
        pods = {component(pod): pod for pod in cluster.list("pods", release) if is_new(pod)}
        if pods.keys() == set(names):
            return pods
        return None

    return until(look, lambda: cluster.kubectl("get", "events", "--all-namespaces"))


def install(cluster, release, *values):
    """Install or upgrade a release in a `restricted` namespace, with a `privileged` one for its sandboxes."""
    cluster.create_namespace(release, "restricted")
    cluster.create_namespace(f"{release}-sandboxes", "privileged")
    apart = {"sandbox": {"namespace": f"{release}-sandboxes"}}
    return cluster.helm(
        "upgrade", "--install", release, CHART, "-n", release, values=[REQUIRED, apart, *values]
    )


def test_a_release_is_installed_upgraded_rolled_back_and_removed(cluster):
    cluster.helm("lint", "--strict", CHART, values=[REQUIRED, EVERYTHING])
    names = {*CORE, *AGENTS, "board"}
    notes = install(cluster, "cycle", EVERYTHING)
    assert "-n cycle-sandboxes exec deploy/cycle-runner" in notes
    pods = wait_pods(cluster, "cycle", names)
    assert {name for name, pod in pods.items() if pod["metadata"]["namespace"] != "cycle"} == SANDBOXED
    kinds = "poddisruptionbudgets,services,ingresses,podmonitors,prometheusrules,scaledobjects"
    assert len(cluster.list(kinds, "cycle")) == len(names) + 5

    # What KEDA would do. An upgrade must not undo it.
    cluster.kubectl("-n", "cycle-sandboxes", "scale", "deploy/cycle-claude-code", "--replicas", "3")
    changed = {"roles": "[roles.codex]\nconcurrency = 8\n", "workers": {"isort": {"replicas": 2}}}
    install(cluster, "cycle", EVERYTHING, changed)
    first = pods["git"]["metadata"]["annotations"]
    wait_pods(cluster, "cycle", {*names, "isort"}, lambda pod: pod["metadata"]["annotations"] != first)
    replicas = {component(one): one["spec"]["replicas"] for one in cluster.list("deployments", "cycle")}
    assert replicas == {**dict.fromkeys(names, 1), "claude-code": 3, "isort": 2}

    cluster.helm("rollback", "cycle", "1", "-n", "cycle")
    wait_pods(cluster, "cycle", names)
    cluster.helm("uninstall", "cycle", "-n", "cycle", "--cascade", "foreground", "--wait")
    assert cluster.list(f"{kinds},deployments,configmaps,pods", "cycle") == []


def test_only_pods_with_sandboxes_need_more_than_baseline(cluster):
    cluster.create_namespace("strict", "baseline")
    cluster.helm("install", "strict", CHART, "-n", "strict", values=[REQUIRED, EVERYTHING])

    def refusals():
        found = {
            component(one): condition["message"]
            for one in cluster.list("replicasets", "strict")
            for condition in one["status"].get("conditions", ())
        }
        if found.keys() >= SANDBOXED:
            return found
        return None

    wait_pods(cluster, "strict", {*CORE, "board"} - SANDBOXED)
    refused = until(refusals, "the pods with sandboxes are refused")
    assert all('violates PodSecurity "baseline' in refused[name] for name in SANDBOXED), refused


def test_the_containers_finish_jobs_with_coding_agents(cluster, kafka, redis_url, prefix, tmp_path):
    remote = repository(tmp_path / "remote" / "shop", {"calc.py": CALC}, bare=True)
    with ExitStack() as stack:
        model = stack.enter_context(ModelServer(model=editor, key=KEY))
        host = stack.enter_context(serve_privately(remote.parent))
        values = {
            "kafka": {"bootstrapServers": kafka, "existingSecret": "kafka"},
            "git": {"writeSecret": "git-write", "readSecret": "git-read"},
            "prefix": prefix,
            "partitions": PARTITIONS,
            "roles": '[roles.codex]\nprompt_file = "rules.md"\n',
            "promptFiles": {"rules.md": "Keep the rules of the shop."},
            "workers": {
                "claude-code": {"envFromSecrets": ["anthropic"], "env": {"ANTHROPIC_BASE_URL": model.url}},
                "codex": {
                    "env": {
                        "OPENAI_API_KEY": {"secretKeyRef": {"name": "openai", "key": "key"}},
                        "OPENAI_BASE_URL": f"{model.url}/v1",
                    }
                },
            },
            "board": EVERYTHING["board"],
        }
        install(cluster, "shop", values)
        # The push credentials are not even in the namespace of the sandboxes, nor the keys in the other.
        for namespace in ("shop", "shop-sandboxes"):
            cluster.create_secret(namespace, "kafka", {"options": '{"fetch.wait.max.ms": 500}'})
            cluster.create_secret(namespace, "redis", {"url": redis_url})
            cluster.create_secret(namespace, "git-read", {"git-credentials": f"http://{READER}@{host}\n"})
        cluster.create_secret("shop", "git-write", {"git-credentials": f"http://{WRITER}@{host}\n"})
        cluster.create_secret("shop", "board", {"token": BOARD_TOKEN})
        cluster.create_secret("shop-sandboxes", "anthropic", {"ANTHROPIC_API_KEY": KEY})
        cluster.create_secret("shop-sandboxes", "openai", {"key": KEY})

        stack.callback(delete_topics, {"bootstrap.servers": kafka}, prefix)
        pods = {}
        stored = stored_data(cluster)
        for name, manifest in wait_pods(cluster, "shop", {*CORE, *AGENTS, "board"}).items():
            pods[name] = Pod(manifest, stored, tmp_path)
            stack.callback(pods[name].kill)
        for pod in pods.values():
            pod.wait_ready()

        def run(*tasks):
            job = {
                "repository": f"http://{host}/shop.git",
                "tasks": tasks,
                "pipeline": {"generate": [], "review": [], "test": []},
                "check": "python3 -c 'import calc; assert calc.double(2) == 4'",
            }
            ended = pods["git"].convoy("run", "/dev/stdin", "-o", "json", given=json.dumps(job)).json()
            assert ended["status"] == "succeeded", "\n".join([ended["reason"], *map(Pod.log, pods.values())])
            return {path: content for path, (_, content) in tree_of(remote, ended["branch"]).items()}

        look_for_secrets = "RUN (env; cat /etc/codeconvoy/*/*; echo looked) > seen.txt"
        files = run(
            {"role": "claude-code", "goal": 'In /checkout/calc.py replace "a - b" with "a + b"'},
            {"role": "codex", "goal": look_for_secrets},
        )
        assert files["calc.py"] == CALC.replace(b"a - b", b"a + b")
        seen = files["seen.txt"].decode()
        assert "looked" in seen
        assert [secret for secret in (KEY, READER, redis_url) if secret in seen] == []
        assert any("Keep the rules of the shop." in json.dumps(asked.body) for asked in model.asked)
        files = run({"role": "claude-code", "goal": "RUN cp calc.py second.py"})
        assert files["second.py"] == files["calc.py"] != CALC

        signed_in = {"Host": "board.example.com", "Authorization": f"Bearer {BOARD_TOKEN}"}
        status, page = pods["board"].get("/", **signed_in)
        assert status == 200, page
        assert "cp calc.py second.py" in page, page
        assert "second.py" not in pods["board"].get("/", Host="board.example.com")[1]
        findings = pods["runner"].convoy("doctor", "runner", "-o", "json").json()
        assert [one for one in findings if one["grade"] == "bad"] == []
        assert "convoy_jobs{" in pods["orchestrator"].get("/metrics")[1]
        for pod in pods.values():
            pod.terminate()
        assert {name: pod.log() for name, pod in pods.items() if pod.wait() != 0} == {}
