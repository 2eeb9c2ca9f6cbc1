"""What a role with its credentials reaches."""

import asyncio

from codeconvoy.workers.roles.factory import agent_access, check_declared, open_provider


def reached(configured):
    """Return the URL and the fixed headers of a coding agent's server."""
    check_declared(*configured)
    access = agent_access(*configured)
    return access.url, access.headers


def called(configured, *requests):
    """Make calls with one provider of a model's role. A callable among them is run in between."""

    async def call():
        provider = open_provider(*configured)
        try:
            return [one() if callable(one) else await provider.call(one) for one in requests]
        finally:
            await provider.close()

    return asyncio.run(call())
