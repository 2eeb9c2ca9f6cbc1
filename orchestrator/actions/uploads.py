"""Writes the contents of attachments to `results`, before a job or a message names them.

A content is stored like a draft, in parts and for as long, but under its hash.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from codeconvoy.orchestrator.fleet.client_records import SOURCE
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.attachments import Attachment, Upload, without_contents


async def store_uploads(fleet: Fleet, attachments: Iterable[Attachment]) -> None:
    """Write the content of each attachment that is an `Upload` to the topic `results`, once for each hash.

    Raises:
        Unavailable: the broker can't be reached.
    """
    uploads = {file.key: file for file in attachments if isinstance(file, Upload)}
    if not uploads:
        return
    await fleet.prepare({fleet.topics.results})
    writer = fleet.writer(SOURCE)
    try:
        for file in uploads.values():
            await writer.store_attachment(file)
    finally:
        await writer.producer.close()


def without_uploads(spec: JobSpec) -> JobSpec:
    """Return a job's spec in which the attachments lack their contents, which `store_uploads` writes."""
    if not spec.all_attachments:
        return spec
    if given := spec.given:
        details = (replace(one, attachments=without_contents(one.attachments)) for one in given.goal_details)
        spec = replace(spec, given=replace(given, goal_details=tuple(details)))
    tasks = tuple(replace(task, attachments=without_contents(task.attachments)) for task in spec.tasks)
    return replace(spec, tasks=tasks, attachments=without_contents(spec.attachments))
