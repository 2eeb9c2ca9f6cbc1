"""All commands, what a worker imports at its first task, and what a process makes once: `command_line` forks
a process that has them. (So SSL_CERT_FILE in the environment of a fork comes too late.)"""

import gc
from importlib import import_module

from codeconvoy.orchestrator.ui.cli import make_app
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.workers.llm.providers.tls import ssl_context

LATE = (
    "aiohttp.web",
    "anthropic",
    "codeconvoy.orchestrator.ui.cli.standing_fleet",
    "codeconvoy.workers.roles.handlers",
    "genai_prices.data_snapshot",
    "openai",
)

gc.disable()
make_app()
for name in LATE:
    import_module(name)
ssl_context()
Codec.create()
gc.freeze()  # a fork that looks through all this for garbage would copy it
gc.enable()
