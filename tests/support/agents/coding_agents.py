"""Installs coding agents, once, and runs them on loopback.

The versions are the image's, in `deploy/agents`, and those in `data/more_agents` for `make agents`. They are
kept between sessions, beside the jars of the local Kafka.
"""

import asyncio
import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from codeconvoy.schemas.errors import Unavailable
from tests.support.servers.services import jar_cache
from tests.support.waits import WAIT_SECONDS

_DATA = Path(__file__).parents[2] / "data"
_OF_THE_IMAGE = Path(__file__).parents[3] / "deploy" / "agents"
INSTALL_SECONDS = 280.0
PIP_SECONDS = 1_200.0
"""Aider needs a hundred packages."""
PLACEHOLDER = "no-key"
"""What the agents take for their key."""
MCP_SERVER = b"""import json, sys
for line in sys.stdin:
    asked = json.loads(line)
    result = {
        "protocolVersion": "2025-06-18",
        "capabilities": {"tools": {}},
        "serverInfo": {"name": "shop", "version": "1"},
    }
    if asked["method"] == "tools/list":
        result = {"tools": [{"name": "stock", "description": "Count", "inputSchema": {"type": "object"}}]}
    if asked["method"] == "tools/call":
        result = {"content": [{"type": "text", "text": "-".join(["from", "mcp"])}]}
    if "id" in asked:
        print(json.dumps({"jsonrpc": "2.0", "id": asked["id"], "result": result}), flush=True)
"""


@dataclass(frozen=True)
class Ended:
    """A program that has ended."""

    status: int
    out: str
    err: str


def installed_agents(name: str = "") -> Path:
    """Return the directory of the programs that a directory of `data` lists, or of `claude` and `codex`.

    Raises:
        Unavailable: npm or pip is missing, or can't install them.
    """
    packages = _DATA / name if name else _OF_THE_IMAGE
    lock = b"".join(file.read_bytes() for file in sorted(packages.iterdir()))
    place = jar_cache() / f"agents-{hashlib.sha256(lock).hexdigest()[:12]}"
    place.mkdir(parents=True, exist_ok=True)
    with (place / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (place / "installed").exists():
            _install(packages, place)
            (place / "installed").touch()
    return place / "node_modules" / ".bin"


def _install(packages: Path, place: Path) -> None:
    if shutil.which("npm") is None:
        raise Unavailable("npm", "it is not installed", "Install Node.js 18 or later with npm")
    shutil.copytree(packages, place, dirs_exist_ok=True)
    install = "ci" if (place / "package-lock.json").exists() else "install"
    _run("npm", ["npm", install, "--no-audit", "--no-fund", "--prefix", str(place)], INSTALL_SECONDS)
    if (needed := place / "requirements.txt").exists():
        python = place / "python"
        _run("pip", [sys.executable, "-m", "venv", str(python)], INSTALL_SECONDS)
        _run("pip", [str(python / "bin" / "pip"), "install", "--quiet", "-r", str(needed)], PIP_SECONDS)
        (place / "node_modules" / ".bin" / "aider").symlink_to(python / "bin" / "aider")


def _run(program: str, argv: list[str], seconds: float) -> None:
    done = subprocess.run(argv, capture_output=True, text=True, timeout=seconds, check=False)
    if done.returncode:
        reason = f"it can't install coding agents: {done.stderr.strip()[-500:]}"
        raise Unavailable(program, reason, "Check the connection to its registry")


def claude_argv(agents: Path, prompt: str) -> list[str]:
    """Claude Code, without a terminal."""
    options = ["--output-format", "stream-json", "--verbose", "--permission-mode", "acceptEdits"]
    return [str(agents / "claude"), "-p", *options, "--model", "claude-sonnet-4-5", prompt]


def codex_argv(agents: Path, prompt: str, port: int) -> list[str]:
    """Codex, without a terminal and without its own sandbox."""
    url = f"http://127.0.0.1:{port}/v1"
    api = 'env_key="STUB_KEY", wire_api="responses"'
    settings = [
        f'model_providers.stub={{name="stub", base_url="{url}", {api}}}',
        'model_provider="stub"',
        'web_search="disabled"',
        "analytics.enabled=false",
        "features.plugins=false",  # else it asks its vendor for catalogues
    ]
    options = [word for setting in settings for word in ("-c", setting)]
    free = "--dangerously-bypass-approvals-and-sandbox"
    return [str(agents / "codex"), "exec", "--json", free, *options, "-m", "gpt-5.4", prompt]


async def run_agent(argv: list[str], directory: Path, home: Path, port: int) -> Ended:
    """Run an agent to its end, with the model's API at a port of loopback. The home is there."""
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(home),
        "ANTHROPIC_BASE_URL": f"http://127.0.0.1:{port}",
        "ANTHROPIC_API_KEY": PLACEHOLDER,
        "STUB_KEY": PLACEHOLDER,
        "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1",
        "DISABLE_AUTOUPDATER": "1",
    }
    process = await asyncio.create_subprocess_exec(
        *argv,
        cwd=directory,
        env=environment,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        async with asyncio.timeout(WAIT_SECONDS):
            out, err = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    assert process.returncode is not None, "it has ended"
    return Ended(process.returncode, out.decode(), err.decode())


@asynccontextmanager
async def bridge(path: Path) -> AsyncIterator[int]:
    """Forward a port of loopback to a Unix socket."""

    async def pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while part := await reader.read(65_536):
                writer.write(part)
                await writer.drain()
        except ConnectionError:
            pass
        finally:
            writer.close()

    async def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        inner_reader, inner_writer = await asyncio.open_unix_connection(str(path))
        await asyncio.gather(pump(reader, inner_writer), pump(inner_reader, writer))

    server = await asyncio.start_server(connected, "127.0.0.1", 0)
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        server.close()
