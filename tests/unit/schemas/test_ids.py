"""Identifiers: they are what every other implementation of UUIDv5 makes of the same parts."""

import uuid

from codeconvoy.schemas import ids
from codeconvoy.schemas.events import EventType


def test_an_id_is_a_uuid_of_version_5() -> None:
    for parts in (("event", "t", 1, "src/a.py", EventType.CODE_MODIFIED, 0), ("é", ""), tuple(range(50))):
        name = "\x1f".join(str(part) for part in parts)
        assert ids.derived(*parts) == str(uuid.uuid5(ids.NAMESPACE, name))


def test_ids_do_not_change() -> None:
    """They are on logs that are kept for ever."""
    assert ids.task_id("job", "edit", "generator", "src/a.py") == "dc4b6678-516b-5733-9351-a0a12726882a"
    assert ids.change_id("w", "src/a.py", 1) == "260bb418-afb9-54fa-a103-2e431f218d20"
    assert (
        ids.event_id("w", "src/a.py", 7, EventType.CONFLICT_DETECTED)
        == "dfc64633-c8fc-57af-9051-594a91b4d5ca"
    )
    assert ids.answer_id("j", "round", "t", 1) == "85666afd-db0d-5ff2-a012-e0deffefc186"
