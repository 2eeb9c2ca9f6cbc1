"""GitHub's OpenAPI descriptions: validates requests by them, and makes replies that they accept.

Two files are taken from a pinned version of npm's @octokit/openapi, and kept beside the jars of Kafka.
"""

import base64
import fcntl
import hashlib
import json
import re
import subprocess
import tarfile
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from jsonschema import Draft4Validator, validators

from tests.support.servers.services import jar_cache

VERSION = "24.0.0"
SHA512 = "KIpEIm6oND1tyTT3m/xyJZVJuduifs9BKLevaIjm+MBheg4ossTzLrx2leNgJoXccoIx5SjGGH/Esu/yecjirg=="
PRODUCTS = ("api.github.com", "ghes-3.19")
_DOWNLOAD_SECONDS = 280
_PLACEHOLDERS = {"string": "x", "integer": 1, "number": 1, "boolean": False}


def _allowing_null(keyword: str) -> Any:
    def check(validator: Any, value: Any, instance: Any, schema: Any) -> Iterator[Any]:
        if instance is not None or not schema.get("nullable"):
            yield from Draft4Validator.VALIDATORS[keyword](validator, value, instance, schema)

    return check


_Validator = validators.extend(
    Draft4Validator, {name: _allowing_null(name) for name in ("type", "enum", "anyOf", "oneOf", "allOf")}
)


class Description:
    """The description of one product."""

    def __init__(self, document: Mapping[str, Any]) -> None:
        self._document = document

    def check_request(self, method: str, template: str, query: Mapping[str, str], body: Any) -> None:
        """Assert that the operation exists, and has these parameters and fields with such values."""
        operation = self._document["paths"][template][method.lower()]
        known = {one["name"]: one for one in map(self._resolve, operation.get("parameters", ()))}
        for name, value in query.items():
            assert name in known, f"{template} has no parameter {name}"
            assert known[name]["in"] == "query", f"{template} has no parameter {name}"
            schema = self._resolve(known[name]["schema"])
            self._validate(schema, int(value) if schema.get("type") == "integer" else value)
        assert (body is not None) == ("requestBody" in operation), f"the body of {method} {template}"
        if body is not None:
            schema = self._resolve(operation["requestBody"]["content"]["application/json"]["schema"])
            fields = schema.get("properties") or schema["oneOf"][0]["properties"]
            assert set(body) <= set(fields), f"{template} does not know all of {set(body)}"
            self._validate(schema, body)

    def reply(self, method: str, template: str, status: int, given: Any) -> Any:
        """Complete a reply with the fields that are required, and assert that it is valid."""
        response = self._resolve(self._document["paths"][template][method.lower()]["responses"][str(status)])
        if "content" not in response:
            assert given is None, f"{template} has no body with status {status}"
            return None
        schema = response["content"]["application/json"]["schema"]
        self._validate(schema, whole := self._complete(schema, given))
        return whole

    def _complete(self, schema: Mapping[str, Any], given: Any = ...) -> Any:
        schema = self._resolve(schema)
        if branches := schema.get("oneOf") or schema.get("anyOf") or schema.get("allOf"):
            if isinstance(given, dict):  # a label may be a name or an object
                branches = [one for one in branches if one.get("type") != "string"]
            return self._complete(
                next((one for one in branches if self._is_rule(one, given)), branches[0]), given
            )
        if given is None or (given is ... and schema.get("nullable")):
            return None
        if schema.get("type") == "array":
            if given is ...:
                return []
            return [self._complete(schema["items"], item) for item in given]
        if "properties" not in schema and schema.get("type") != "object":
            if given is ...:
                return schema.get("enum", [_PLACEHOLDERS.get(schema.get("type", ""))])[0]
            return given
        fields = schema.get("properties", {})
        own = {} if given is ... else given
        assert set(own) <= set(fields), f"GitHub has no field {set(own) - set(fields)}"
        return {
            name: self._complete(fields.get(name, {}), own.get(name, ...))
            for name in (*schema.get("required", ()), *own)
        }

    def _is_rule(self, schema: Mapping[str, Any], given: Any) -> bool:
        """The schema of a ruleset's rule has the rule's type as its title."""
        title = self._resolve(schema.get("allOf", [schema])[0]).get("title")
        return isinstance(given, dict) and title == given.get("type", "")

    def _validate(self, schema: Mapping[str, Any], value: Any) -> None:
        _Validator({**self._resolve(schema), "components": self._document["components"]}).validate(value)

    def _resolve(self, node: Mapping[str, Any]) -> Mapping[str, Any]:
        while "$ref" in node:
            _, kind, name = re.split("/", node["$ref"].removeprefix("#/"))
            node = self._document["components"][kind][name]
        return node


@cache
def descriptions() -> tuple[Description, ...]:
    """Return the descriptions of github.com and of GitHub Enterprise Server, after fetching them once."""
    place = jar_cache() / f"github-openapi-{VERSION}"
    place.mkdir(parents=True, exist_ok=True)
    with (place / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (place / "installed").exists():
            _extract(place)
            (place / "installed").touch()
    return tuple(Description(json.loads((place / f"{name}.json").read_bytes())) for name in PRODUCTS)


def _extract(place: Path) -> None:
    wanted = {f"package/generated/{name}.json" for name in PRODUCTS}
    with TemporaryDirectory() as scratch:
        argv = ["npm", "pack", "--silent", "--ignore-scripts", f"@octokit/openapi@{VERSION}"]
        subprocess.run(argv, cwd=scratch, capture_output=True, timeout=_DOWNLOAD_SECONDS, check=True)
        [archive] = Path(scratch).glob("*.tgz")
        assert base64.b64encode(hashlib.sha512(archive.read_bytes()).digest()).decode() == SHA512
        with tarfile.open(archive, "r|gz") as members:
            for member in members:
                if member.name in wanted and (file := members.extractfile(member)):
                    (place / Path(member.name).name).write_bytes(file.read())
