"""The passwords that close a local fleet's Kafka and Redis, since every user can connect to a loopback port.

Each start has new ones, as it has new ports. They are in files that only the owner can read, and in the
environment of the fleet's processes, but never in a command line, which `ps` shows to everybody.
"""

import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from codeconvoy.orchestrator.fleet.addresses import Connection

KCAT_FILE = "kcat.conf"
_USER = "convoy"
_LOGIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"


def new_password() -> str:
    return secrets.token_hex(16)


def broker_properties(password: str) -> dict[str, str]:
    """Return the settings with which both listeners of a `LocalKafka` ask for this password.

    An open controller would let anybody change the cluster, for example delete its topics.
    """
    login = f'{_LOGIN_MODULE} required username="{_USER}" password="{password}" user_{_USER}="{password}";'
    return {
        "listeners": "FLEET://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
        "advertised.listeners": "FLEET://127.0.0.1:{port}",
        "listener.security.protocol.map": "FLEET:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "inter.broker.listener.name": "FLEET",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.fleet.plain.sasl.jaas.config": login,
        "listener.name.controller.plain.sasl.jaas.config": login,
    }


def client_options(password: str) -> dict[str, str]:
    """Return the options with which librdkafka logs in to the local broker, or to that of Compose."""
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": _USER,
        "sasl.password": password,
    }


def redis_url(address: str, password: str) -> str:
    login = f":{password}@" if password else ""
    return f"redis://{login}{address}/0"


def write_private(path: Path, text: str) -> None:
    """Write a file that only this user can read."""
    path.unlink(missing_ok=True)  # an older file may be readable, and even be open in another user's process
    path.touch(mode=0o600, exist_ok=False)
    path.write_text(text)


@contextmanager
def kcat_file(data: Path, connection: Connection) -> Iterator[Path]:
    """Keep the broker's address and login in a file for kcat's variable KCAT_CONFIG."""
    options = {"bootstrap.servers": connection.kafka, **connection.kafka_options}
    path = data.resolve() / KCAT_FILE
    write_private(path, "".join(f"{name}={value}\n" for name, value in options.items()))
    try:
        yield path
    finally:
        path.unlink(missing_ok=True)
