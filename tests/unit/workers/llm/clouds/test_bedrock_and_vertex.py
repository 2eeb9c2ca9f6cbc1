import asyncio
import json

import pytest

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.llm.clouds.cloud import Cloud, Platform
from codeconvoy.workers.llm.clouds.event_stream import to_events, to_messages
from codeconvoy.workers.llm.clouds.routes import from_cloud, to_cloud

MODELS = "/projects/{}/locations/{}/publishers/anthropic/models"
EVENTS = (
    b'event: ping\ndata: {"type": "ping"}\n\n'
    b'event: error\ndata: {"type": "error", "error": {"type": "rate_limit_error", "message": "slow"}}\n\n'
)


@pytest.mark.parametrize(
    ("platform", "path", "body"),
    [
        ("bedrock", "/model/arn:aws:a%2Fb/invoke-with-response-stream", {"anthropic_version": "v"}),
        ("bedrock", "/model/m/invoke", {"anthropic_version": "v", "anthropic_beta": ["b"]}),
        ("bedrock", "/model/m/count-tokens", {"input": {"invokeModel": {"body": "e30="}}}),
        ("vertex", f"{MODELS}/m@1:streamRawPredict", {"anthropic_version": "v", "stream": True}),
        ("vertex", f"{MODELS}/count-tokens:rawPredict", {"model": "m"}),
    ],
)
def test_a_request_arrives_as_it_was_sent_but_in_the_workers_project(platform, path, body):
    cloud = Cloud(platform=Platform(platform), region="ours")
    plain = from_cloud(cloud.platform, path.format("theirs", "theirs"), json.dumps(body).encode())
    sent_path, sent = to_cloud(cloud, "ours", *plain)
    assert (sent_path, json.loads(sent)) == (path.format("ours", "ours"), body)


@pytest.mark.parametrize("path", ["/inference-profiles", "/model/m/converse", "/v1/messages"])
def test_other_paths_are_refused(path):
    with pytest.raises(BadInput, match="does not forward"):
        from_cloud(Platform.BEDROCK, path, b"{}")


def decoded(binary):
    async def chunks():
        for byte in binary:
            yield bytes([byte])

    async def read():
        return [json.loads(event.partition(b"data: ")[2]) async for event in to_events(chunks())]

    return asyncio.run(read())


def test_botocore_reads_events_and_errors_and_a_damaged_stream_is_an_error():
    ping, error = decoded(to_messages(EVENTS))
    assert (ping, error["error"]["type"]) == ({"type": "ping"}, "rate_limit_error")
    assert "damaged" in decoded(to_messages(EVENTS).replace(b"slow", b"fast"))[1]["error"]["message"]
