"""The jars of a local Kafka: where they come from, and how a bad download heals."""

from base64 import b64encode
from hashlib import sha256

import pytest

from codeconvoy.orchestrator.hosting.local.jar_download import find_repositories
from codeconvoy.orchestrator.hosting.local.jars import kafka_jars
from codeconvoy.orchestrator.hosting.local.service_choice import ServicePaths, fetch_local_kafka
from codeconvoy.schemas.errors import BadInput, Unavailable
from tests.support.servers.maven_mirror import maven_mirror

A = "org/x/a/1/a-1.jar"
B = "org/x/b/1/b-1.jar"
INTACT = {"a-1.jar": b"aaa", "b-1.jar": b"bbb"}


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def write_settings(home, mirrors):
    listed = "".join(
        f"<mirror><id>m</id><mirrorOf>{of}</mirrorOf><url>{url}</url></mirror>" for url, of in mirrors
    )
    server = "<server><id>m</id><username>user</username><password>${env.WORD}</password></server>"
    sections = f"<mirrors>{listed}</mirrors><servers>{server}</servers>"
    write(home / ".m2/settings.xml", f'<settings xmlns="urn:settings">{sections}</settings>')


@pytest.fixture
def mirror(tmp_path, monkeypatch):
    with maven_mirror({A: b"aaa", B: b"bbb"}) as server:
        monkeypatch.setenv("HOME", str(tmp_path))
        monkeypatch.setenv("MVNW_REPOURL", server.url)
        monkeypatch.setattr(
            "codeconvoy.orchestrator.hosting.local.jar_download.DEFAULT_MAVEN_REPOSITORY",
            f"{server.url}central",
        )
        yield server


@pytest.fixture
def fetch(tmp_path, mirror):
    lock = tmp_path / "kafka.lock"
    write(lock, "".join(f"pkg:maven/org.x/{n}@1 3 {sha256(3 * n.encode()).hexdigest()}\n" for n in "ab"))
    return lambda: {jar.name: jar.read_bytes() for jar in kafka_jars(tmp_path / "cache", lock).glob("*.jar")}


def test_only_a_damaged_jar_is_downloaded_again(fetch, mirror, tmp_path):
    assert fetch() == fetch() == INTACT
    next(tmp_path.rglob("a-1.jar")).write_bytes(b"axa")
    assert fetch() == INTACT
    assert mirror.requests == [A, B, A]


def test_a_download_that_breaks_off_is_retried(fetch, mirror):
    mirror.cuts = 1
    assert fetch() == INTACT
    assert mirror.requests == [A, A, B]


def test_a_jar_with_another_hash_is_never_stored_and_the_next_run_continues(fetch, mirror, tmp_path):
    mirror.files[B] = b"bad"
    with pytest.raises(Unavailable, match=r"b-1.jar .* SHA-256") as failure:
        fetch()
    assert "SSL_CERT_FILE" in failure.value.remedy
    assert not list(tmp_path.rglob("b-1.jar"))
    mirror.files = {B: b"bbb"}
    assert fetch() == INTACT


def test_jars_on_this_machine_are_not_downloaded(fetch, mirror, tmp_path):
    write(tmp_path / ".m2/repository" / A, "aaa")
    write(tmp_path / "cache/kafka-older/b-1.jar", "bbb")
    assert (fetch(), mirror.requests) == (INTACT, [])


def test_the_mirror_of_mavens_settings_gets_its_login(fetch, mirror, tmp_path, monkeypatch):
    write_settings(tmp_path, [(mirror.url, "central")])
    monkeypatch.delenv("MVNW_REPOURL")
    monkeypatch.setenv("WORD", "secret")
    assert fetch() == INTACT
    assert mirror.authorization == f"Basic {b64encode(b'user:secret').decode()}"


@pytest.mark.parametrize(
    ("patterns", "chosen"),
    [
        (["*", "central"], "1"),
        (["*,!central", "external:*", "*"], "1"),
        (["other, central"], "0"),
        (["external:http:*", "other"], ""),
    ],
)
def test_a_mirror_is_chosen_by_mavens_rules(tmp_path, patterns, chosen):
    write_settings(tmp_path, enumerate(patterns))
    assert find_repositories({"HOME": str(tmp_path)}).mirror == chosen


def test_broken_settings_are_named(tmp_path):
    write(tmp_path / ".m2/settings.xml", "<settings>")
    with pytest.raises(BadInput, match=r"settings\.xml"):
        find_repositories({"HOME": str(tmp_path)})


@pytest.mark.extended
def test_only_docker_replaces_a_kafka_that_cannot_be_fetched_and_has_no_history(
    mirror, tmp_path, monkeypatch
):
    places = ServicePaths(tmp_path / "data", tmp_path / "cache")
    with pytest.raises(Unavailable, match="HTTP 404"):
        fetch_local_kafka(places)
    monkeypatch.setattr(ServicePaths, "uses_docker", lambda _: True)
    fetch_local_kafka(places)
    (tmp_path / "data/kafka/logs").mkdir(parents=True)
    with pytest.raises(Unavailable, match="HTTP 404"):
        fetch_local_kafka(places)
