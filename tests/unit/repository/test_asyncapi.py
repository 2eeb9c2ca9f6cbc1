"""Reads docs/asyncapi.yaml: it is what the schemas and tables give, and valid."""

import copy
import json
import subprocess
from typing import Any

import pytest

from codeconvoy.schemas.encoding.codec import FILES
from tests.support.agents.coding_agents import installed_agents
from tests.support.asyncapi import FILE, document, text
from tests.support.waits import WAIT_SECONDS

VALIDATE = """
const Ajv = require("ajv")
const schema = require("@asyncapi/specs/schemas/3.0.0.json")
const validate = new Ajv({strict: false, meta: false, validateSchema: false, logger: false}).compile(schema)
const documents = JSON.parse(require("fs").readFileSync(0))
console.log(JSON.stringify(documents.map(each => validate(each) ? "" : validate.errors[0].message)))
"""


def test_the_file_is_what_the_tables_give() -> None:
    assert FILE.read_text() == text(), "run make reference"


@pytest.mark.node
def test_it_is_valid() -> None:
    wrong: dict[str, Any] = copy.deepcopy(document())
    wrong["operations"]["detector.writes.events"]["action"] = "write"
    done = subprocess.run(
        ["node", "-e", VALIDATE],
        input=json.dumps([document(), wrong]),
        cwd=installed_agents("asyncapi").parent,
        capture_output=True,
        text=True,
        timeout=WAIT_SECONDS,
        check=True,
    )
    errors = json.loads(done.stdout)
    assert not errors[0], errors
    assert errors[1], errors


def test_every_schema_is_a_file() -> None:
    named = {
        message["payload"]["schema"]["$ref"]
        for channel in document()["channels"].values()
        for message in channel["messages"].values()
        if "schema" in message.get("payload", {})
    }
    assert all((FILE.parent / name).is_file() for name in named)
    assert {name.removeprefix("../schemas/") for name in named} < set(FILES.values())
