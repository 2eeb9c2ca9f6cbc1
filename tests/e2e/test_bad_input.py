"""What can't be used is refused with field, reason and remedy, at the client and on the jobs topic; bytes
that can't be read become dead letters, or stop their partition until somebody decides.
"""

import asyncio
import os
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import msgspec
import pytest
from confluent_kafka import Producer

from codeconvoy.orchestrator.actions.submit import submit
from codeconvoy.orchestrator.admin.operations import dead_letters
from codeconvoy.orchestrator.fleet import fleet as parts
from codeconvoy.schemas.dead_letters import DeadLetter
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import BadInput, Flaw
from codeconvoy.schemas.job_facts import CancelRequested, JobFact
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.topics import MAX_LARGE_RECORD_BYTES, MAX_LETTER_BYTES, MAX_RECORD_BYTES, Topics
from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from tests.support.models.models_endpoint import KEY, endpoint
from tests.support.processes.fleets import PARTITIONS, ProcessFleet, unique_prefix, until
from tests.support.samples.git_repos import commit, repository
from tests.support.samples.workspaces import proposed, record
from tests.support.servers.ports import CLOSED
from tests.support.waits import WAIT_SECONDS

ROLE = "pyupgrade"
GOOD = "class A(object):\n    pass\n"


@pytest.fixture(scope="module")
def repo(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A repository with one file that can be edited, and one of each kind that can't."""
    directory = tmp_path_factory.mktemp("bad") / "repo"
    repository(directory, {"good.py": GOOD.encode(), "binary.py": b"\0\1\2", "ten.py": b"x\n" * (5 << 20)})
    os.symlink("good.py", directory / "link.py")
    commit(directory, {})
    return directory


def job(repo: Path, **changed: object) -> dict[str, Any]:
    given: dict[str, Any] = {
        "repository": str(repo),
        "goal": "modernise",
        "files": ["good.py"],
        "pipeline": {"generate": [ROLE], "review": [], "test": []},
        **changed,
    }
    return {**given, "repository": str(repo / given["repository"])}


def naming(path: str) -> Mapping[str, object]:
    return {"files": [], "tasks": [{"role": ROLE, "path": path}]}


Change = Mapping[str, object]
BAD: Mapping[str, tuple[Change, str, str]] = {
    "unknown role": ({"pipeline": {"generate": ["isrot"]}}, "pipeline.generate[0]", "unknown role 'isrot'"),
    "empty glob": ({"files": ["lib/**/*.py"]}, "files[0]", "matches no file"),
    "no repository": ({"repository": ".."}, "repository", "not a git repository"),
    "no such ref": ({"ref": "no-such-branch"}, "ref", "no-such-branch"),
    "binary": (naming("binary.py"), "tasks[0].path", "is binary"),
    "ten megabytes": (naming("ten.py"), "tasks[0].path", "10,485,760 bytes"),
    "above the root": (naming("../good.py"), "tasks[0].path", "leaves its directory"),
    "symlink": (naming("link.py"), "tasks[0].path", "is a symlink"),
    "no such strategy": ({"strategies": ["three_way", "coin_toss"]}, "strategies[1]", "coin_toss"),
    "checked out": ({"branch": "main"}, "branch", "'main' is checked out"),
    "nobody merges": ({"strategies": ["semantic"]}, "pipeline.merge", "'merger', which `semantic` asks"),
}
"""What is changed in a good job, the field that is named, and what is said of it."""
BAD_RECORDS = {
    # No record can hold a strategy that the schema does not know.
    **{name: case for name, case in BAD.items() if name != "no such strategy"},
    # A workspace has one branch, from its first job on.
    "checked out": ({"branch": "main", "workspace": "checked-out"}, "branch", "is checked out"),
}


def ends(fleet: ProcessFleet, topic: Callable[[Topics], str]) -> list[int]:
    async def look(connected: parts.Fleet) -> list[int]:
        reader = connected.bus.reader()
        name = topic(connected.topics)
        found = [(await reader.watermarks(TopicPartition(name, n)))[1] for n in range(PARTITIONS)]
        await reader.close()
        return found

    return fleet.ask(look)


def test_a_bad_job_is_refused_before_anything_is_submitted(fleet: ProcessFleet, repo: Path) -> None:
    before = ends(fleet, lambda topics: topics.jobs)
    files = [
        fleet.job_file(job(repo, **change), f"bad-{i}.yaml") for i, (change, _, _) in enumerate(BAD.values())
    ]
    files.append(fleet.job_file("files: [a.py\ngoal: x: y", "bad-yaml.yaml"))
    expected = {**{name: row[1:] for name, row in BAD.items()}, "invalid YAML": ("job", "it is not YAML")}
    done = fleet.together(*(("submit", file) for file in files))
    for (name, (field, reason)), refused in zip(expected.items(), done, strict=True):
        assert refused.status == 2, (name, refused)
        assert refused.out == "", name
        error, remedy = refused.err.strip().splitlines()
        assert error.startswith(f"Error: {field}: "), (name, error)
        assert reason in error, (name, error)
        assert re.match(r"Remedy: \S", remedy), (name, remedy)
    assert ends(fleet, lambda topics: topics.jobs) == before


def test_a_worker_whose_key_or_model_is_not_known_does_not_start(fleet: ProcessFleet, tmp_path: Path) -> None:
    with endpoint("m") as server:
        role = '[roles.generator]\nprovider = "anthropic"\nmodel = "{}"\noptions = {{ base_url = "{}" }}\n'
        server_name = server.url.removeprefix("http://").partition("/")[0]
        refused = f"Error: roles.generator.provider: anthropic ({server_name}): the key is not accepted"
        for model, key, said in (
            ("m", "sk-wrong", refused),
            ("gone", KEY, "Error: roles.generator.model: the server of 'anthropic' has no model 'gone'"),
        ):
            roles = tmp_path / f"{model}.toml"
            roles.write_text(role.format(model, server.url))
            done = fleet.convoy("worker", "generator", CONVOY_ROLES=str(roles), ANTHROPIC_API_KEY=key)
            assert done.status == 2, done
            assert said in done.err, done
            assert "sk-wrong" not in done.err


def test_the_same_as_a_submission_is_answered_with_the_same(fleet: ProcessFleet, repo: Path) -> None:
    async def submit_all(connected: parts.Fleet) -> dict[str, str | BaseException]:
        specs = [
            msgspec.convert(job(repo, **{"workspace": "bad", **change}), JobSpec)
            for change, _, _ in BAD_RECORDS.values()
        ]
        answers = await asyncio.gather(*(submit(connected, spec) for spec in specs), return_exceptions=True)
        return dict(zip(BAD_RECORDS, answers, strict=True))

    for name, refused in fleet.ask(submit_all).items():
        _, field, reason = BAD_RECORDS[name]
        assert isinstance(refused, BadInput), (name, refused)
        assert (refused.field, reason in refused.reason) == (field, True), (name, refused)
        assert refused.remedy, name


def test_what_is_missing_is_said_with_the_remedy(fleet: ProcessFleet, repo: Path, tmp_path: Path) -> None:
    without_kafka = {"CONVOY_KAFKA": CLOSED}
    without_redis = {"CONVOY_REDIS": f"redis://{CLOSED}/0"}
    submit_good = ("submit", fleet.job_file(job(repo), "good.yaml"))
    for service, environment, arguments in (
        ("Kafka", without_kafka, ("projector",)),
        ("Kafka", without_kafka, submit_good),
        ("Redis", without_redis, ("projector",)),
        ("Redis", without_redis, ("jobs",)),
    ):
        done = fleet.convoy(*arguments, **environment)
        assert done.status == 3, done
        error, remedy = done.err.strip().splitlines()[-2:]
        assert error.startswith(f"Error: {service}"), done.err
        assert remedy.startswith("Remedy: Check"), done.err
    keyless = tmp_path / "roles.toml"
    keyless.write_text('[roles.generator]\nprovider = "openai"\nmodel = "gpt-test"\n')
    done = fleet.convoy("worker", "generator", CONVOY_ROLES=str(keyless))
    assert done.status == 2, done
    assert "there is no key 'openai'" in done.err
    assert "OPENAI_API_KEY" in done.err


def test_no_command_answers_from_where_it_can_not_look(fleet: ProcessFleet) -> None:
    """With another partition count it would not find what is there, and say that it is not."""
    for arguments in (
        ("jobs",),
        ("watch",),
        ("cancel", "5f0c"),
        ("state", "good.py", "-w", "bad"),
        ("log", "good.py", "-w", "bad"),
        ("why", "good.py:1", "-w", "bad"),
        ("task", "show", "5f0c"),
        ("conflicts", "list"),
        ("audit",),
        ("rebuild",),
        ("dlq", "list"),
    ):
        done = fleet.convoy(*arguments, CONVOY_PARTITIONS=str(PARTITIONS + 1))
        assert (done.status, done.out) == (2, ""), (arguments, done)
        assert f"the settings specify {PARTITIONS + 1}" in done.err, done
        assert f"Remedy: Set CONVOY_PARTITIONS={PARTITIONS}" in done.err, done
    fleet.convoy("jobs", CONVOY_PREFIX=unique_prefix(), CONVOY_PARTITIONS=str(PARTITIONS + 1)).good()


# Bytes on the topics ------------------------------------------------------------------------------


def produce(fleet: ProcessFleet, *records: tuple[str, bytes]) -> None:
    """Write (topic, value) records to partition 0, as any other program might."""
    settings = {"bootstrap.servers": fleet.environment["CONVOY_KAFKA"], "message.max.bytes": MAX_LETTER_BYTES}
    producer = Producer(settings)
    failed: list[object] = []
    for topic, value in records:
        producer.produce(
            topic,
            value,
            key=b"somebody:else",
            partition=0,
            on_delivery=lambda error, _: failed.append(error) if error else None,
        )
    assert producer.flush(WAIT_SECONDS) == 0
    assert failed == []


def garbage(cap: int) -> dict[Flaw, bytes]:
    """Bytes that no version can read, one of each kind. `cap` is that of a record of the topic."""
    codec = Codec.create()
    whole = codec.encode(
        JobFact(
            fact_id="f",
            job_id="j",
            timestamp=0,
            source="tests",
            payload=CancelRequested(requested_by="nobody"),
        )
    )
    letter = DeadLetter(
        topic="t",
        partition=0,
        offset=0,
        reason="poison",
        detail="",
        attempts=1,
        service="tests",
        timestamp=0,
    )
    return {
        Flaw.NO_MARKER: b"not a record",
        Flaw.TRUNCATED: whole[:6],
        Flaw.OVERSIZE: whole + bytes(cap),
        Flaw.WRONG_TYPES: codec.encode(letter),
    }


def topics_of(fleet: ProcessFleet) -> tuple[str, str, str]:
    topics = Topics(fleet.prefix, PARTITIONS)
    return topics.proposals, topics.jobs, topics.tasks(ROLE)


def readers_of(fleet: ProcessFleet) -> dict[str, set[str]]:
    """Who reads each topic, as dead letters name them."""
    proposals, jobs, tasks = topics_of(fleet)
    group = Topics(fleet.prefix).group
    return {
        proposals: {group("workspaces"), group("detector")},
        jobs: {group("jobs"), group("orchestrator")},
        tasks: {group(f"worker.{ROLE}")},
    }


def listed(fleet: ProcessFleet) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = fleet.convoy("dlq", "list", "-o", "json").json()
    return found


def test_garbage_becomes_dead_letters_and_the_partitions_go_on(fleet: ProcessFleet, repo: Path) -> None:
    readers = readers_of(fleet)
    proposals = topics_of(fleet)[0]
    flaws = garbage(MAX_RECORD_BYTES)
    trailing = {proposals: Codec.create().encode(record(proposed())) + b"more"}
    records = [
        (topic, value)
        for topic in readers
        for value in garbage(MAX_LARGE_RECORD_BYTES if topic == proposals else MAX_RECORD_BYTES).values()
    ]
    produce(fleet, *records, *trailing.items())
    expected = {(topic, str(flaw), who) for topic, whos in readers.items() for flaw in flaws for who in whos}
    expected |= {(topic, str(Flaw.TRAILING_BYTES), who) for topic in trailing for who in readers[topic]}

    def missing() -> set[tuple[str, str, str]]:
        told = [each.header for each in fleet.ask(dead_letters.letters).values()]
        return expected - {(letter.topic, letter.reason, letter.service) for letter in told}

    until(lambda: not missing(), lambda: f"dead letters of {missing()}")
    found = listed(fleet)
    assert {each["key"] for each in found} == {"somebody:else"}
    for name in ("orchestrator", "projector", "detector", ROLE):
        assert fleet[name].health()[0] == 200
        assert fleet[name].metric("convoy_dead_letters_total") >= len(flaws)

    one = next(each for each in found if each["letter"]["reason"] == Flaw.NO_MARKER)
    shown = fleet.convoy("dlq", "show", one["id"]).good()
    raw = fleet.convoy("dlq", "show", one["id"], "--raw").good()
    retried = fleet.convoy("dlq", "retry", one["id"]).good()
    assert "no_marker" in shown.out
    assert raw.out == "not a record"
    assert f"is back on {one['letter']['topic']}" in retried.out
    assert one["id"] not in {each["id"] for each in listed(fleet)}
    again = fleet.convoy("dlq", "retry", one["id"])
    assert (again.status, "put back already" in again.err) == (2, True)
    none = fleet.convoy("dlq", "retry", "--all", CONVOY_PREFIX=unique_prefix()).good()
    assert (none.out, "nothing to put back" in none.err) == ("", True)

    ended = fleet.run_job(job(repo, workspace="after-garbage"))
    assert ended["status"] == "succeeded", ended
    report = fleet.audit()
    assert report.clean, report.as_json()
    assert report.dead_letters > 0


def test_an_unknown_schema_stops_its_partition_until_it_is_skipped(fleet: ProcessFleet, repo: Path) -> None:
    members = {name: fleet[name] for name in ("orchestrator", "projector", "detector", ROLE)}
    newer = b"\xc3\x01" + b"\xfe" * 8 + b"from the future"
    produce(fleet, *((topic, newer) for topic in topics_of(fleet)))
    remedies: set[tuple[str, ...]] = set()
    for member in members.values():
        until(lambda member=member: member.health()[0] == 503, f"{member.name} says that it is stopped")  # type: ignore[misc]
        [*problems] = member.health()[1]["problems"]
        assert "Upgrade codeconvoy" in problems[0]
        assert member.metric("convoy_stopped_partitions") >= 1
        assert member.metric("convoy_healthy") == 1, "its other partitions go on"
    # The projector reads two topics: it names both when both have stopped.
    until(lambda: len(members["projector"].health()[1]["problems"]) == 2, "both engines are stopped")
    for member in members.values():
        text = " ".join(member.health()[1]["problems"])
        assert "skip" not in text
        places = re.findall(r"(\S+)/(\d+) is stopped: offset (\d+)", text)
        remedies |= {("dlq", "skip", *place) for place in places}
    assert {remedy[2] for remedy in remedies} == set(topics_of(fleet))
    for done in fleet.together(*((*remedy, "--yes") for remedy in sorted(remedies))):
        done.good()
    for member in members.values():
        until(lambda member=member: member.health()[0] == 200, f"{member.name} goes on")  # type: ignore[misc]
        assert member.metric("convoy_stopped_partitions") == 0
    ended = fleet.run_job(job(repo, workspace="after-skip"))
    assert ended["status"] == "succeeded", ended
    report = fleet.audit()
    assert report.clean, report.as_json()
    # Who reads the whole log passes over it too.
    stranger = fleet.convoy("forget", "nobody", "--yes")
    assert (stranger.status, "no workspace 'nobody'" in stranger.err) == (2, True), stranger
