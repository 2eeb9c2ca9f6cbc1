"""Keeps a Kafka and a Redis running for single tests, until Ctrl-C: what `make services` calls."""

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from codeconvoy.schemas.errors import ConvoyError
from tests.support.runner.interrupts import interrupt_on_signals
from tests.support.runner.search_path import search_path
from tests.support.servers.services import shared_services


def main() -> None:
    """Start the servers that `make test` uses, print their addresses, and wait for a signal."""
    os.environ["PATH"] = search_path()
    interrupt_on_signals()
    print("Starting Kafka and Redis. The first run downloads Kafka.", flush=True)
    with TemporaryDirectory(prefix="convoy-tests-") as name, shared_services(Path(name)) as variables:
        print("Both run until you press Ctrl-C. In another terminal:\n")
        print("export", *(f"{name}={value}" for name, value in variables.items()), flush=True)
        signal.pause()


if __name__ == "__main__":
    try:
        with suppress(KeyboardInterrupt):
            main()
    except ConvoyError as error:
        sys.exit(str(error))
