"""A fleet and its commands inside the test's process, on the bus in memory, with real Redis and sandboxes.

Unlike `MemoryFleet`, it has the product's own workers, so it runs coding agents. It is used like a
`ProcessFleet`, except that nothing can be killed, and that commands run one at a time.
"""

import asyncio
import inspect
import io
import os
import sys
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, chdir, redirect_stderr, redirect_stdout
from unittest.mock import patch

from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.fleet import connection
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.hosting.processes.component_kinds import FOLDS, WORKER
from codeconvoy.orchestrator.hosting.processes.components import ComponentMaker, run_all
from codeconvoy.orchestrator.hosting.processes.host import Host
from codeconvoy.orchestrator.ui import cli
from codeconvoy.workers.waiting.running_time import run_in_running_time
from tests.support.fakes.bus import MemoryBus
from tests.support.processes.fleets import Done, ProcessFleet, unique_prefix
from tests.support.servers.ports import CLOSED
from tests.support.servers.services import erase_prefix
from tests.support.waits import WAIT_SECONDS

THREADS = 64


class _OnLoop:
    """Lets any thread use a client of the bus in memory, which belongs to one event loop."""

    def __init__(self, client, loop):
        self._client = client
        self._loop = loop

    def __getattr__(self, name):
        member = getattr(self._client, name)

        async def forward(*arguments, **keywords):
            future = asyncio.run_coroutine_threadsafe(member(*arguments, **keywords), self._loop)
            return await asyncio.wrap_future(future)

        def open_client(*arguments):
            return _OnLoop(member(*arguments), self._loop)

        if name in ("producer", "reader"):
            return open_client
        if inspect.iscoroutinefunction(member):
            return forward
        return member

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        await self.close()


class HostedFleet(ProcessFleet):
    """Its components run in one thread. Within its `with` block, this process has the fleet's environment."""

    def __init__(self, redis_url, directory, **options):
        super().__init__(CLOSED, redis_url, unique_prefix(), directory, **options)
        self.registry = CollectorRegistry()
        self._bus = MemoryBus()
        self._stack = ExitStack()

    def __enter__(self):
        self._stack.callback(erase_prefix, self._redis, self.prefix)
        self._stack.enter_context(patch.dict(os.environ, self.environment, clear=True))
        self._stack.enter_context(patch.object(connection, "KafkaBus", self._connect_bus))
        return self

    def __exit__(self, *_):
        self._stack.close()

    def _connect_bus(self, *arguments, **keywords):
        if asyncio.get_running_loop() is self._loop:
            return self._bus.another()
        return _OnLoop(self._bus.another(), self._loop)

    def share(self, *names):
        """Start the fleet with these components."""
        ready = Future()
        thread = self._stack.enter_context(ThreadPoolExecutor(1))
        running = thread.submit(run_in_running_time, self._serve(names, ready))
        self._stack.callback(running.result, WAIT_SECONDS)
        wait((ready, running), WAIT_SECONDS, FIRST_COMPLETED)
        self._stack.callback(self._loop.call_soon_threadsafe, ready.result(0).set)

    async def _serve(self, names, ready):
        self._loop = asyncio.get_running_loop()
        self._loop.set_default_executor(ThreadPoolExecutor(THREADS))
        stop = asyncio.Event()
        skip_grace = asyncio.Event()
        skip_grace.set()
        async with connection.connect(load_settings(), os.environ, "host", "test") as fleet:
            self._fleet = fleet
            await fleet.prepare()
            maker = ComponentMaker(fleet, "test", self.registry, skip_grace)
            components = [maker.make(name) if name in FOLDS else maker.make(WORKER, name) for name in names]
            host = Host(components, fleet.redact)
            await host.start()
            ready.set_result(stop)
            await run_all([lambda drained: host.run(stop), maker.listen], asyncio.Event())

    def convoy(self, *arguments, **environment):
        out, err = (io.TextIOWrapper(io.BytesIO(), "utf-8", write_through=True) for _ in range(2))
        status = 0
        with (
            patch.dict(os.environ, environment),
            patch.object(sys, "argv", ["convoy", *arguments]),
            patch("gc.freeze"),  # it would keep the garbage of all tests
            chdir(self.directory),
            redirect_stdout(out),
            redirect_stderr(err),
        ):
            try:
                cli.main()
            except SystemExit as end:
                status = end.code or 0
        return Done(status, out.buffer.getvalue().decode(), err.buffer.getvalue().decode())

    def ask(self, work):
        return asyncio.run_coroutine_threadsafe(work(self._fleet), self._loop).result()

    def logs(self):
        return "pytest has captured the fleet's log"
