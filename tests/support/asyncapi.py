"""Reads the tables of topics and of who uses them, writes docs/asyncapi.yaml: the topics for other programs.

`make reference` writes it anew; a test compares.
"""

import inspect
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, get_args

import msgspec
import yaml

from codeconvoy.orchestrator.admin.operations.dead_letters import kind_of
from codeconvoy.orchestrator.hosting.processes.access import SUBMITTER, Access, access_by_process
from codeconvoy.schemas import answers, commands, events, job_facts, job_spec, job_updates, submissions
from codeconvoy.schemas.encoding.codec import FILES
from codeconvoy.schemas.job.state import MERGE_ROLE, RUNNER_ROLE
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts import (
    campaign_records,
    messages,
    plan_records,
    project_setup,
    reports,
    services,
    step_notes,
    ticket_records,
)
from codeconvoy.schemas.submissions import SubmissionAnswer
from codeconvoy.schemas.topics import Topics
from tests.support.avro_schemas import field_docs, one_line

FILE = Path(__file__).parents[2] / "docs" / "asyncapi.yaml"
TOPICS = Topics()
CHANNELS = {
    TOPICS.submissions: "submissions",
    TOPICS.submission_answers: "submission_answers",
    TOPICS.submission_updates: "submission_updates",
    TOPICS.proposals: "proposals",
    TOPICS.results: "results",
    TOPICS.events: "events",
    TOPICS.jobs: "jobs",
    TOPICS.dead_letters: "dead_letters",
}
"""The attribute of `Topics` for each topic but the queues of roles."""
QUEUES = "tasks"
JSON_RECORDS = {
    TOPICS.submissions: (JobSpec, *get_args(commands.TaskCommand)),
    TOPICS.submission_answers: (SubmissionAnswer,),
    TOPICS.submission_updates: get_args(job_updates.JobUpdate),
}
AVRO = "application/vnd.apache.avro;version=1.9.0"
DESCRIPTION = f"""\
The topics of a fleet with the prefix `{TOPICS.prefix}` (CONVOY_PREFIX). Programs write only
`{TOPICS.submissions}`, and read `{TOPICS.submission_answers}` and `{TOPICS.submission_updates}`.
The operations are those of the fleet.

Avro values are in Avro's single-object encoding: the bytes C3 01, the schema's CRC-64-AVRO fingerprint in
little-endian order, the record. Each released schema is in schemas/released/FINGERPRINT.avsc, named by those
eight bytes in hex. With CONVOY_SCHEMA_REGISTRY the values are in the framing of Confluent's registry.
Every topic is partitioned by the murmur2 hash of the key, as by Java's clients.
"""


def document() -> dict[str, Any]:
    """The topics as an AsyncAPI 3 document."""
    settings = {channel_of(item.name): item.config for item in TOPICS.settings((RUNNER_ROLE,))}
    return {
        "asyncapi": "3.0.0",
        "info": {"title": "codeconvoy", "version": "1.0.0", "description": DESCRIPTION},
        "servers": {"kafka": {"host": "localhost:9092", "protocol": "kafka"}},
        "channels": {name: _channel(name, config) for name, config in settings.items()},
        "operations": dict(_operations()),
        "components": {"schemas": _schemas()},
    }


def channel_of(topic: str) -> str:
    """The channel of a topic: all queues are one."""
    return CHANNELS.get(topic, QUEUES)


def _channel(name: str, config: Mapping[str, str]) -> dict[str, Any]:
    is_queue = name == QUEUES
    topic = TOPICS.tasks(RUNNER_ROLE) if is_queue else getattr(TOPICS, name)
    about = getattr(Topics, name)
    description, _, key = one_line(inspect.getdoc(about if is_queue else about.fget) or "").partition(
        " Key: "
    )
    return {
        "address": f"{TOPICS.prefix}.{QUEUES}.{{role}}" if is_queue else topic,
        "description": description,
        "messages": {name: _message(topic, key)},
        **({"parameters": {"role": {"description": "A role, or ROLE.POOL."}}} if is_queue else {}),
        "bindings": {
            "kafka": {
                "partitions": TOPICS.partitions,
                "topicConfiguration": {key: _typed(key, value) for key, value in config.items()},
                "bindingVersion": "0.5.0",
            }
        },
    }


def _typed(key: str, value: str) -> Any:
    if key == "cleanup.policy":
        return [value]
    if value.lstrip("-").isdigit():
        return int(value)
    return value


def _message(topic: str, key: str) -> dict[str, Any]:
    bindings = {"kafka": {"key": {"type": "string", "description": key}, "bindingVersion": "0.5.0"}}
    if records := JSON_RECORDS.get(topic):
        refs = [{"$ref": f"#/components/schemas/{record.__name__}"} for record in records]
        payload: dict[str, Any] = {"oneOf": refs} if len(refs) > 1 else refs[0]
        return {"contentType": "application/json", "payload": payload, "bindings": bindings}
    if topic == TOPICS.dead_letters:
        return {"contentType": "application/octet-stream", "bindings": bindings}
    schema = {"$ref": f"../schemas/{FILES[kind_of(TOPICS, topic)]}"}
    payload = {"schemaFormat": AVRO, "schema": schema}
    return {"contentType": "application/avro", "payload": payload, "bindings": bindings}


def _operations() -> Iterator[tuple[str, dict[str, Any]]]:
    """What each kind of process does with each channel; one worker stands for all."""
    processes = {
        "worker" if name == RUNNER_ROLE else name: access
        for name, access in access_by_process(TOPICS, {}).items()
        if name not in (SUBMITTER, "git", MERGE_ROLE)
    }
    for process, access in processes.items():
        for channel in dict.fromkeys(map(channel_of, (*access.consumes.values(), *access.reads))):
            yield f"{process}.reads.{channel}", _operation("receive", channel, _groups(access, channel))
        for channel in dict.fromkeys(map(channel_of, access.writes)):
            yield f"{process}.writes.{channel}", _operation("send", channel, ())


def _groups(access: Access, channel: str) -> tuple[str, ...]:
    """The consumer groups in which a channel is read."""
    found = (group for group, topic in access.consumes.items() if channel_of(topic) == channel)
    return tuple(group.replace(f"worker.{RUNNER_ROLE}", "worker.{role}") for group in found)


def _operation(action: str, channel: str, groups: tuple[str, ...]) -> dict[str, Any]:
    made: dict[str, Any] = {"action": action, "channel": {"$ref": f"#/channels/{channel}"}}
    if groups:
        group = {"type": "string", "enum": list(groups)}
        made["bindings"] = {"kafka": {"groupId": group, "bindingVersion": "0.5.0"}}
    return made


def _schemas() -> dict[str, Any]:
    """The JSON Schemas of what is JSON, with the docstrings of the fields."""
    _, found = msgspec.json.schema_components(
        sum(JSON_RECORDS.values(), ()), ref_template="#/components/schemas/{name}"
    )
    modules = (
        project_setup,
        campaign_records,
        commands,
        messages,
        job_spec,
        services,
        submissions,
        events,
        answers,
        job_updates,
        job_facts,
        plan_records,
        reports,
        step_notes,
        ticket_records,
    )
    for name, schema in found.items():
        cls = next(getattr(module, name) for module in modules if hasattr(module, name))
        if "properties" in schema:
            for field, doc in field_docs(cls).items():
                schema["properties"][field] = {"description": doc, **schema["properties"][field]}
    budget = found["JobSpec"]["properties"]["budget"]  # a number stands for its `usd`
    budget["anyOf"] = [{"$ref": budget.pop("$ref")}, {"type": "number"}]
    # msgspec writes OpenAPI's form of a discriminator, which AsyncAPI refuses.
    del found["PersonNeeded"]["properties"]["replies"]["items"]["discriminator"]
    return dict(sorted(found.items()))


class _Dumper(yaml.SafeDumper):
    """Writes texts of several lines as they are."""


def _represent_text(dumper: yaml.SafeDumper, value: str) -> yaml.ScalarNode:
    return dumper.represent_scalar("tag:yaml.org,2002:str", value, style="|" if "\n" in value else None)


_Dumper.add_representer(str, _represent_text)


def text() -> str:
    """The file's text."""
    head = "# Generated by `make reference` from the schemas and the table of topics.\n"
    return head + yaml.dump(document(), Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=110)


if __name__ == "__main__":
    FILE.write_text(text())
