"""Derives every identifier.

Identifiers are UUIDv5 of what they identify, so that a process that dies and does its work
again names the same facts by the same ids, and a log that holds both copies holds one fact.
"""

import hashlib
import uuid

from codeconvoy.schemas.events import EventType

NAMESPACE = uuid.UUID("6ba3f1c6-2c2b-5e0e-9b5c-0d6c3a0c6f10")
"""The namespace of all ids. Never change it: every redelivery would become a second fact."""

SHORT_ID = 8
"""The number of characters that are shown of an id that the user may type."""

_NAMESPACE = NAMESPACE.bytes
_SEPARATOR = "\x1f"


def derived(*parts: str | int) -> str:
    """Return the UUIDv5 of the parts. No part may contain the ASCII unit separator."""
    # The same as uuid.uuid5, without an object for each: every record holds an id or two.
    name = _SEPARATOR.join(map(str, parts)).encode()
    digest = bytearray(hashlib.sha1(_NAMESPACE + name, usedforsecurity=False).digest()[:16])
    digest[6] = digest[6] & 0x0F | 0x50
    digest[8] = digest[8] & 0x3F | 0x80
    text = digest.hex()
    return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"


def job_id(key: bytes, partition: int, offset: int) -> str:
    """Derive the id of a submitted job from the record's key or, without a key, from its position."""
    if key:
        return derived("job", key.hex())
    return derived("job", partition, offset)


def retry_key(job_id: str) -> str:
    """Return the key of a job's retry. If two users retry a job at the same moment, one job starts."""
    return f"retry-{job_id}"


def next_job_id(unreached: str) -> str:
    """Derive the id of the job that replaces job `unreached`, which never reached its repository's host.

    A later submission with the same key starts that new job.
    """
    return derived("next job", unreached)


def change_id(workspace: str, path: str, change: int) -> str:
    """Derive the id of the event for a change to a file."""
    return derived("change", workspace, path, change)


def event_id(workspace: str, path: str, proposal: int, event_type: EventType) -> str:
    """Derive the id of an event that changes no file, from the offset of the record that caused it."""
    return derived("event", workspace, path, proposal, event_type)


def answer_id(job_id: str, kind: str, task_id: str, *numbers: int) -> str:
    """Derive the id of the fact that reports to a job the outcome of a round, a merge or a try to close."""
    return derived("answer", job_id, kind, task_id, *numbers)


def task_id(job_id: str, kind: str, role: str, path: str, ordinal: int = 0) -> str:
    """Derive the id of a task, which is the same in all its rounds and deliveries."""
    return derived("task", job_id, kind, role, path, ordinal)


def sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def blob_id(content: bytes) -> str:
    """Return git's id of a file's content, in a repository with SHA-1 names."""
    return hashlib.sha1(b"blob %d\0" % len(content) + content, usedforsecurity=False).hexdigest()
