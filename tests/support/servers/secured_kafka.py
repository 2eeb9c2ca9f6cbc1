"""A Kafka that only takes users with a password over TLS, and denies them all that was not granted."""

import subprocess
import uuid
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)

from codeconvoy.orchestrator.admin.operations.rights import Grant
from codeconvoy.orchestrator.hosting.local.jars import kafka_jars
from codeconvoy.orchestrator.hosting.local.kafka_and_redis import LocalKafka
from tests.support.processes.fleets import until
from tests.support.servers.services import jar_cache, java_classpath
from tests.support.waits import WAIT_SECONDS

ADMIN = "admin"
MECHANISM = "SCRAM-SHA-512"
_LOGIN = "org.apache.kafka.common.security.scram.ScramLoginModule required"
_ANY_HOST = "*"


def password(user: str) -> str:
    """The password of a user."""
    return f"{user}-secret"


@dataclass(frozen=True)
class SecuredKafka:
    """A broker that runs, and how its users connect."""

    bootstrap: str
    directory: Path

    def options(self, user: str) -> Mapping[str, str]:
        """What CONVOY_KAFKA_OPTIONS holds for a user."""
        return client_options(self.directory, user)

    def grant(self, grants: Sequence[Grant]) -> None:
        """Give processes their rights."""
        bindings = [binding for grant in grants for binding in bindings_of(grant)]
        self._create(bindings)

    def deny(self, user: str, topic: str, operation: AclOperation) -> None:
        """Deny a user one operation on a topic."""
        binding = _binding(f"User:{user}", ResourceType.TOPIC, topic, operation, AclPermissionType.DENY)
        self._create([binding])

    def granted(self, principal: str) -> set[AclBinding]:
        """The rights that a principal has, and what it is denied."""
        every = AclBindingFilter(
            ResourceType.ANY,
            None,  # type: ignore[arg-type]
            ResourcePatternType.ANY,
            principal,
            None,  # type: ignore[arg-type]
            AclOperation.ANY,
            AclPermissionType.ANY,
        )
        admin = self._admin()
        return set(admin.describe_acls(every).result(WAIT_SECONDS))

    def _admin(self) -> AdminClient:
        """A client of the user who may do everything. What it was asked is lost when it is collected."""
        return AdminClient({**self.options(ADMIN), "bootstrap.servers": self.bootstrap})

    def _create(self, bindings: Sequence[AclBinding]) -> None:
        """Create access rules, and wait until the broker has them: its controller confirms them earlier."""
        admin = self._admin()
        for created in admin.create_acls(list(bindings)).values():
            created.result(WAIT_SECONDS)
        for principal in {binding.principal for binding in bindings}:
            until(partial(self._has, principal, bindings), f"the broker has the rights of {principal}")

    def _has(self, principal: str, bindings: Sequence[AclBinding]) -> bool:
        return self.granted(principal) >= {one for one in bindings if one.principal == principal}

    def tools(self) -> Path:
        """A directory with kafka-acls.sh, and admin.properties beside it."""
        directory = self.directory / "tools"
        directory.mkdir(exist_ok=True)
        script = directory / "kafka-acls.sh"
        java = "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"  # a short run gains nothing by optimising
        script.write_text(
            f'#!/bin/sh\nexec {java} -cp "{java_classpath()}" org.apache.kafka.tools.AclCommand "$@"\n'
        )
        script.chmod(0o755)
        settings = {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": MECHANISM,
            "sasl.jaas.config": f'{_LOGIN} username="{ADMIN}" password="{password(ADMIN)}";',
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": str(self.directory / "ca.pem"),
        }
        (directory / "admin.properties").write_text(_properties(settings))
        return directory


def bindings_of(grant: Grant) -> Sequence[AclBinding]:
    """The rights of a process as Kafka's admin client takes them."""
    return [
        _binding(
            grant.principal,
            ResourceType[right.resource.name],
            right.name,
            AclOperation[right.operation.name],
            AclPermissionType.ALLOW,
            ResourcePatternType[right.pattern.name],
        )
        for right in grant.rights
    ]


def _binding(
    principal: str,
    resource: ResourceType,
    name: str,
    operation: AclOperation,
    permission: AclPermissionType,
    pattern: ResourcePatternType = ResourcePatternType.LITERAL,
) -> AclBinding:
    return AclBinding(resource, name, pattern, principal, _ANY_HOST, operation, permission)


def client_options(directory: Path, user: str) -> Mapping[str, str]:
    """How a user connects."""
    return {
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": MECHANISM,
        "sasl.username": user,
        "sasl.password": password(user),
        "ssl.ca.location": str(directory / "ca.pem"),
    }


def _properties(settings: Mapping[str, str]) -> str:
    return "".join(f"{name}={value}\n" for name, value in settings.items())


def _make_certificate(directory: Path) -> None:
    """Write ca.pem, which signs itself, and server.pem, the same with its key."""
    key = directory / "key.pem"
    certificate = directory / "ca.pem"
    subject = ("-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1")
    files = ("-keyout", str(key), "-out", str(certificate))
    argv = ("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", *subject, *files)
    subprocess.run(argv, check=True, capture_output=True)
    (directory / "server.pem").write_text(key.read_text() + certificate.read_text())


@contextmanager
def secured_kafka(directory: Path, users: Collection[str]) -> Iterator[SecuredKafka]:
    """Start a broker with these users besides `admin`."""
    _make_certificate(directory)
    broker = {
        "listeners": "SASL_SSL://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
        "advertised.listeners": "SASL_SSL://127.0.0.1:{port}",
        "listener.security.protocol.map": "SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "SASL_SSL",
        "sasl.enabled.mechanisms": MECHANISM,
        "sasl.mechanism.inter.broker.protocol": MECHANISM,
        f"listener.name.sasl_ssl.{MECHANISM.lower()}.sasl.jaas.config": (
            f'{_LOGIN} username="{ADMIN}" password="{password(ADMIN)}";'
        ),
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(directory / "server.pem"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(directory / "ca.pem"),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        # The broker itself is anonymous at its controller, which no client can reach.
        "super.users": f"User:{ADMIN};User:ANONYMOUS",
    }
    accounts = [f"{MECHANISM}=[name={user},password={password(user)}]" for user in (ADMIN, *users)]
    format_options = ["-t", uuid.uuid4().hex[:22]]
    format_options += [text for account in accounts for text in ("--add-scram", account)]
    client = client_options(directory, ADMIN)
    kafka = LocalKafka(kafka_jars(jar_cache()), directory / "kafka", broker, client, format_options)
    kafka.start()
    try:
        yield SecuredKafka(kafka.bootstrap, directory)
    finally:
        kafka.stop()
