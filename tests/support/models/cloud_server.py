"""A model server that takes requests only as Bedrock, Vertex AI, Foundry or Azure OpenAI does.

It also issues the credentials, at the endpoints that the clouds' libraries can be pointed at. Signatures and
binary streams follow AWS's documents, and use neither botocore nor the product.
"""

import hashlib
import hmac
import json
import re
import struct
import time
import zlib
from base64 import b64encode
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.parse import parse_qs, quote, unquote

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from tests.support.models.llm_server import Handler, ModelServer

REGION = "eu-west-1"
PROJECT = "shop-project"
API_VERSION = "2025-04-01-preview"
_SIGNATURE = re.compile(
    r"AWS4-HMAC-SHA256 Credential=(?P<key>\w+)/(?P<scope>\d{8}/[\w-]+/[\w-]+/aws4_request), "
    r"SignedHeaders=(?P<names>[\w;-]+), Signature=(?P<signature>\w+)"
)
_PATHS = {
    "bedrock": r"/model/(?P<model>[^/]+)/(?P<action>invoke|invoke-with-response-stream)",
    "mantle": r"/anthropic/v1/messages(\?beta=true)?",
    "vertex": rf"/v1/projects/{PROJECT}/locations/[\w-]+/publishers/anthropic/models/(?P<model>[^/:]+)"
    r":(?P<action>rawPredict|streamRawPredict)",
    "foundry": r"/anthropic/v1/messages(\?beta=true)?",
    "azure": rf"/openai/responses\?api-version={API_VERSION}",
    "gateway": r"/v1/messages(\?beta=true)?",
}
_VERSIONS = {"bedrock": "bedrock-2023-05-31", "vertex": "vertex-2023-10-16"}


class CloudServer(ModelServer):
    """`cloud` is a key of `_PATHS`."""

    def __init__(self, cloud: str, directory: Path, **arguments) -> None:
        super().__init__(**arguments)
        self.cloud = cloud
        self.directory = directory
        self.generation = 0
        self.paths: list[str] = []
        self.refused = 0
        """Requests with an expired token."""
        self.expire()

    def handler(self) -> type[Handler]:
        return _CloudHandler

    def expire(self) -> None:
        """Let the credentials run out. Their successors are issued from now on."""
        self.generation += 1
        self.token = f"Zq8-issued-{self.generation}-x41"
        self.secret_key = f"Wv7-signing-{self.generation}-k52"
        (self.directory / "token").write_text(self.token)

    def user_setup(self) -> dict[str, str]:
        """Write the files of a user of this cloud, and return that user's variables."""
        url = self.url
        directory = self.directory
        aws = {"AWS_REGION": REGION, "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{url}/issue/aws"}
        match self.cloud:
            case "bedrock":
                return {"CLAUDE_CODE_USE_BEDROCK": "1", "ANTHROPIC_BEDROCK_BASE_URL": url, **aws}
            case "mantle":
                base = f"{url}/anthropic"
                return {"CLAUDE_CODE_USE_MANTLE": "1", "ANTHROPIC_BEDROCK_MANTLE_BASE_URL": base, **aws}
            case "vertex":
                return {
                    "CLAUDE_CODE_USE_VERTEX": "1",
                    "ANTHROPIC_VERTEX_BASE_URL": f"{url}/v1",
                    "CLOUD_ML_REGION": "europe-west1",
                    "GOOGLE_APPLICATION_CREDENTIALS": str(self._service_account()),
                }
            case "foundry":
                return {
                    "CLAUDE_CODE_USE_FOUNDRY": "1",
                    "ANTHROPIC_FOUNDRY_BASE_URL": f"{url}/anthropic",
                    "AZURE_TOKEN_CREDENTIALS": "ManagedIdentityCredential",
                    "IDENTITY_ENDPOINT": f"{url}/issue/azure",
                    "IDENTITY_HEADER": "made-up",
                }
            case "azure":
                (directory / "config.toml").write_text(
                    'model = "shop-deployment"\nmodel_provider = "azure"\n[model_providers.azure]\n'
                    f'name = "Azure"\nbase_url = "{url}/openai"\nquery_params.api-version = "{API_VERSION}"\n'
                    f'auth = {{ command = "cat", args = ["{directory}/token"] }}\n'
                )
                return {"CODEX_HOME": str(directory)}
        settings = {"apiKeyHelper": f"cat {directory}/token", "env": {"ANTHROPIC_BASE_URL": url}}
        (directory / "settings.json").write_text(json.dumps(settings))
        return {"CLAUDE_CONFIG_DIR": str(directory)}

    def _service_account(self) -> Path:
        key = rsa.generate_private_key(65537, 2048).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        account = {
            "type": "service_account",
            "project_id": PROJECT,
            "private_key": key.decode(),
            "client_email": "fleet@example.invalid",
            "token_uri": f"{self.url}/issue/google",
        }
        (path := self.directory / "account.json").write_text(json.dumps(account))
        return path


class _CloudHandler(Handler):
    owner: CloudServer

    def do_GET(self) -> None:
        token = self.owner.token
        (path, _, query) = self.path.partition("?")
        if path == "/issue/aws":
            keys = {"AccessKeyId": "MADEUP", "SecretAccessKey": self.owner.secret_key, "Token": token}
            self._json(200, {**keys, "Expiration": (datetime.now(UTC) + timedelta(hours=1)).isoformat()}, {})
        elif path == "/issue/azure" and "cognitiveservices.azure.com" in parse_qs(query)["resource"][0]:
            self._json(200, {"access_token": token, "expires_on": int(time.time()) + 3600}, {})
        else:
            self._json(404, {"message": "not found"}, {})

    def do_POST(self) -> None:
        content = self.rfile.read(int(self.headers["content-length"]))
        owner = self.owner
        if self.path == "/issue/google":
            return self._json(200, {"access_token": owner.token, "expires_in": 3600}, {})
        owner.paths.append(self.path)
        if (found := re.fullmatch(_PATHS[owner.cloud], self.path)) is None:
            return self._json(404, {"message": f"unknown path {self.path}"}, {})
        if not self._is_authenticated(content):
            return None
        body = json.loads(content)
        if owner.cloud in _VERSIONS:
            forbidden = {"model", "stream"} if owner.cloud == "bedrock" else {"model"}
            if body.get("anthropic_version") != _VERSIONS[owner.cloud] or forbidden & body.keys():
                return self._json(400, {"message": "Malformed input request"}, {})
            body["model"] = unquote(found["model"])
            body.setdefault("stream", found["action"] == "invoke-with-response-stream")
        del self.headers["x-api-key"]
        self.headers["x-api-key"] = owner.key
        return self.answer("/v1/responses" if owner.cloud == "azure" else "/v1/messages", body)

    def _is_authenticated(self, content: bytes) -> bool:
        owner = self.owner
        given = self.headers.get("authorization", "")
        signed = _SIGNATURE.fullmatch(given)
        token = self.headers.get("x-amz-security-token") if signed else given.removeprefix("Bearer ")
        if owner.cloud == "foundry" and not given:
            token = self.headers.get("x-api-key")
        if token != owner.token:
            owner.refused += 1
            if owner.cloud in ("bedrock", "mantle"):
                words = "The security token included in the request is expired"
                self._json(403, {"message": words}, {"x-amzn-errortype": "ExpiredTokenException"})
            else:
                self._json(401, {"error": {"code": 401, "message": "The token has expired"}}, {})
            return False
        if signed and signed["signature"] != self._signature(signed, content):
            self._json(403, {"message": "No match"}, {"x-amzn-errortype": "InvalidSignatureException"})
            return False
        return True

    def _signature(self, signed: re.Match[str], content: bytes) -> str:
        path, _, query = self.path.partition("?")
        names = signed["names"].split(";")
        date = self.headers["x-amz-date"]
        assert {"host", "x-amz-date", "x-amz-security-token"} <= set(names)
        headers = "".join(f"{name}:{self.headers[name]}\n" for name in names)
        # Except for S3, the path is encoded a second time.
        request = ("POST", quote(path), query, headers, signed["names"], hashlib.sha256(content).hexdigest())
        service = "bedrock" if self.owner.cloud == "bedrock" else "bedrock-mantle"
        scope = (date[:8], REGION, service, "aws4_request")
        key = f"AWS4{self.owner.secret_key}".encode()
        for part in scope:
            key = hmac.digest(key, part.encode(), "sha256")
        digest = hashlib.sha256("\n".join(request).encode()).hexdigest()
        return hmac.new(
            key, f"AWS4-HMAC-SHA256\n{date}\n{'/'.join(scope)}\n{digest}".encode(), "sha256"
        ).hexdigest()

    def send_header(self, keyword: str, value: str) -> None:
        is_binary = self.owner.cloud == "bedrock" and value == "text/event-stream"
        super().send_header(keyword, "application/vnd.amazon.eventstream" if is_binary else value)

    def _send(self, content: bytes) -> None:
        if self.owner.cloud != "bedrock":
            return super()._send(content)
        binary = b"".join(map(_message, re.findall(rb"data: (.*)", content)))
        for start in range(0, len(binary), 100):  # chunks end in the middle of messages
            super()._send(binary[start : start + 100])
        return None


def _message(event: bytes) -> bytes:
    headers = {b":message-type": b"event", b":event-type": b"chunk"}
    payload = json.dumps({"bytes": b64encode(event).decode(), "p": "abcd"}).encode()
    if (document := json.loads(event))["type"] == "error":
        headers = {b":message-type": b"exception", b":exception-type": document["error"]["type"].encode()}
        payload = b'{"message": "by script"}'
    head = b"".join(b"%c%b\x07%b%b" % (len(k), k, len(v).to_bytes(2), v) for k, v in headers.items())
    message = struct.pack(">II", len(head) + len(payload) + 16, len(head))
    message += zlib.crc32(message).to_bytes(4) + head + payload
    return message + zlib.crc32(message).to_bytes(4)
