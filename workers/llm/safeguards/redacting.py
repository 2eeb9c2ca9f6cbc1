"""Removes this process's own secrets from the replies of a model's server.

A model never sees its server's keys, but a server or a proxy may echo them into a reply, from where they
would reach files, events and commits. Secrets that the prompt itself held are the user's own, and stay.
"""

from dataclasses import replace
from typing import override

from codeconvoy.workers.credentials.redact import Redactor
from codeconvoy.workers.llm.provider import Call, Provider, ProviderWrapper, Reply


class RedactingProvider(ProviderWrapper):
    def __init__(self, provider: Provider, redact: Redactor) -> None:
        super().__init__(provider)
        self._redact = redact

    @override
    async def call(self, request: Call) -> Reply:
        reply = await self._provider.call(request)
        asked = "\n".join((request.system, *(message.content for message in request.messages)))
        text = self._redact.without_given_away(reply.text, asked)
        if text != reply.text:
            return replace(reply, text=text)
        return reply
