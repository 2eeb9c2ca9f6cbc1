"""The board of a pool's runners in memory. Its entries expire on the loop's clock, as those in Redis do."""

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from typing import override

from cachetools import TTLCache

from codeconvoy.workers.checks.runs.shards import RunnerRoom
from codeconvoy.workers.consumers.runner.pieces.board import (
    LEASE_SECONDS,
    REPORT_SECONDS,
    ROOM_SECONDS,
    PieceState,
    RunnerBoard,
)
from codeconvoy.workers.consumers.runner.pieces.messages import PieceOffer
from codeconvoy.workers.waiting.running_time import loop_time

_MAX_ENTRIES = 10_000


class MemoryRunnerBoard(RunnerBoard):
    def __init__(self) -> None:
        self._rooms = TTLCache[str, RunnerRoom](_MAX_ENTRIES, ROOM_SECONDS, loop_time)
        self._offers = TTLCache[str, list[PieceOffer]](_MAX_ENTRIES, ROOM_SECONDS, loop_time)
        self._wanted = TTLCache[str, bool](_MAX_ENTRIES, LEASE_SECONDS, loop_time)
        self._states = TTLCache[str, PieceState](_MAX_ENTRIES, LEASE_SECONDS, loop_time)
        self._arrivals = defaultdict[str, asyncio.Event](asyncio.Event)

    def lose_everything(self) -> None:
        for entries in (self._rooms, self._offers, self._wanted, self._states):
            entries.clear()

    @override
    async def report_room(self, runner: str, room: RunnerRoom) -> None:
        self._rooms[runner] = room

    @override
    async def list_rooms(self) -> Mapping[str, RunnerRoom]:
        return dict(self._rooms)

    @override
    async def offer(self, runner: str, offer: PieceOffer) -> None:
        self._wanted[offer.id] = True
        self._offers[runner] = [*self._offers.get(runner, ()), offer]
        self._arrivals[runner].set()

    @override
    async def wait_for_offer(self, runner: str) -> PieceOffer | None:
        arrival = self._arrivals[runner]
        if not self._offers.get(runner):
            arrival.clear()
            timer = asyncio.get_running_loop().call_later(REPORT_SECONDS, arrival.set)
            await arrival.wait()
            timer.cancel()
        offers = self._offers.get(runner)
        return offers.pop(0) if offers else None

    @override
    async def renew_offer(self, offer_id: str) -> PieceState:
        self._wanted[offer_id] = True
        return self._states.get(offer_id, PieceState.UNKNOWN)

    @override
    async def withdraw(self, offer_id: str) -> None:
        self._wanted.pop(offer_id, None)

    @override
    async def report_state(self, offer_id: str, state: PieceState) -> bool:
        self._states[offer_id] = state
        return offer_id in self._wanted
