"""What of a reply is the answer: never reasoning, a draft or an example, whatever they look like."""

import json

import pytest

from codeconvoy.workers.agents.contract import Edits, FileEdit, Vote
from codeconvoy.workers.agents.model.agent import read_answer
from codeconvoy.workers.agents.model.edit_format import EditFlaw, propose
from tests.support.agents import contexts

BASE = b"TIMEOUT = 10\nRETRIES = 3\n"
WANTED = (FileEdit("conf.py", b"TIMEOUT = 30\nRETRIES = 3\n"),)
DRAFT = "conf.py\n<<<<<<< SEARCH\nRETRIES = 3\n=======\nRETRIES = 300\n>>>>>>> REPLACE\n"
HALF = "conf.py\n<<<<<<< SEARCH\nRETRIES = 3\n=======\nRETRIES = 300\n"
REAL = "SUMMARY: Raise it\nconf.py\n<<<<<<< SEARCH\nTIMEOUT = 10\n=======\nTIMEOUT = 30\n>>>>>>> REPLACE\n"
NO = "No, that would hammer the server.\n"
FORMAT = "path/to/file.py\n<<<<<<< SEARCH\nlines of the file\n=======\nother lines\n>>>>>>> REPLACE\n"
FINAL = "<|channel|>final<|message|>"

REASONING = {
    "think": f"<think>\n{DRAFT}{NO}</think>\n",
    "on one line with the answer": f"<think>Hm.\n{DRAFT}{NO}</think>",
    "capitals": f"<THINK>\n{DRAFT}</THINK>\n",
    "attributes": f'<thinking budget="4k">\n{DRAFT}</thinking>\n\n',
    "reasoning": f"<reasoning>{DRAFT}</reasoning>\n",
    "thought": f"\n\n  <thought>\n{DRAFT}\n</thought>\n",
    "scratchpad": f"<scratchpad>\n{DRAFT}</scratchpad>\n",
    "prefix": f"<seed:think>\n{DRAFT}</seed:think>\n",
    "brackets": f"[THINK]\n{DRAFT}[/THINK]",
    "triangles": f"◁think▷\n{DRAFT}◁/think▷",
    "tokens": f"<|begin_of_thought|>\n{DRAFT}<|end_of_thought|>\n<|begin_of_solution|>\n",
    "start and end tokens": f"<|START_THINKING|>\n{DRAFT}<|END_THINKING|>\n",
    "channels": f"<|channel|>analysis<|message|>{DRAFT}<|end|><|start|>assistant{FINAL}",
    "a channel's token": f"<|channel>thought\n{DRAFT}<channel|>",
    "begun in the prompt": f"Shall I raise the retries?\n{DRAFT}{NO}</think>\n\n",
    "begun in the prompt, ends behind a sentence": f"{DRAFT}{NO.strip()}</think>\n",
    "begun behind a sentence": f"Let me see. <think>\n{DRAFT}</think>\n",
    "channels without their tokens": f"analysisShall I?\n{DRAFT}{NO.strip()}assistantfinal",
    "twice": f"<think>\n{DRAFT}</think>\nWait.\n<think>\n{DRAFT}</think>\n",
    "nested": f"<think>\n<think>\n{DRAFT}</think>\n{DRAFT}</think>\n",
    "speaks of its own end": f"<think>\nIt ends with </think>, then:\n{DRAFT}</think>\n",
    "half a draft": f"<think>\n{HALF}{NO}</think>\n",
    "half a draft, begun in the prompt": f"{HALF}{NO}</think>\n",
    "half a whole file, begun in the prompt": f"conf.py\n<<<<<<< WHOLE\nx\n{NO}</think>\n",
    "half a draft in a fence": f"<think>\n```python\n{HALF}{NO}</think>\n",
    "says no changes": "<think>\nNO CHANGES\n</think>\n",
    "closed by another name": f"<thinking>\n{DRAFT}</think>\n",
    "empty": "<think></think>\n",
}


@pytest.mark.parametrize("before", REASONING.values(), ids=REASONING)
def test_reasoning_does_not_count(before: str) -> None:
    proposal = propose(before + REAL, {"conf.py": BASE})
    assert (proposal.files, proposal.summary, proposal.flaws) == (WANTED, "Raise it", ())


QUOTED = {
    "a draft in a fence": f"My first idea was:\n\n```\n{DRAFT}```\n\n{NO}\n{REAL}",
    "a draft in a fence, then no": f"```\n{DRAFT}```\n{NO}{REAL}",
    "a draft in tildes": f"Earlier I wrote\n~~~text\n{DRAFT}~~~\n{REAL}",
    "a draft behind the answer": f"{REAL}\nI did not take this:\n```\n{DRAFT}```\n",
    "half a draft in a fence": f"I began with\n```\n{HALF}```\n{NO}{REAL}",
    "a quote": "> " + DRAFT.replace("\n", "\n> ") + f"\n\n{REAL}",
    "indented": "    " + DRAFT.replace("\n", "\n    ") + f"\n\n{REAL}",
    "the format in a fence": f"I answer like this:\n```\n{FORMAT}```\n\n{REAL}",
    "the format": f"The format is:\n{FORMAT}\nSo:\n{REAL}",
    "the format and the answer in fences": f"The format is:\n```\n{FORMAT}```\nSo:\n```\n{REAL}```\n",
    "all in one fence": f"Here it is:\n```python\n{REAL}```\nThat is all.",
    "a fence behind the path": REAL.replace("conf.py\n", "conf.py\n```python\n") + "```\n",
    "no changes in a quote": f'I won\'t say "NO CHANGES" here.\n{REAL}',
    "the end of a block in a fence": f"A block ends with\n```\n>>>>>>> REPLACE\n```\n{REAL}",
    "tags that are spoken of": f"SUMMARY: Raise it\nThis does not touch `<think>` tags.\n{REAL}",
    "tags of the code": f"It returns a Promise<Draft>\n{REAL}\nIt stands before </Draft>.\n",
    "a heading in brackets": f"[Analysis]\nIt is too short.\n\n[Answer]\n{REAL}",
    "tags in the summary": REAL.replace("Raise it", "Raise it").replace(
        "\nconf.py", "\nAll of <b>it</b>:\nconf.py"
    ),
}


@pytest.mark.parametrize("reply", QUOTED.values(), ids=QUOTED)
def test_what_is_only_quoted_does_not_count(reply: str) -> None:
    proposal = propose(reply, {"conf.py": BASE})
    assert (proposal.files, proposal.flaws) == (WANTED, ())


OTHER = "b.py\n<<<<<<< WHOLE\nx = 1\n>>>>>>> WHOLE\n"
UNCLEAR = {
    "reasoning that never ends": (f"<think>\n{DRAFT}", "never closed"),
    "reasoning behind a sentence that never ends": (f"Let me see. <think>\n{DRAFT}", "never closed"),
    "reasoning that never ends, behind an answer": (f"{REAL}<think>\nOr rather", "never closed"),
    "a channel that never ends": (f"<|channel|>analysis<|message|>{DRAFT}", "never closed"),
    "only reasoning": (f"<think>\n{DRAFT}</think>\nDone.", "neither a block"),
    "only reasoning, begun in the prompt": (f"{DRAFT}</think>\n", "neither a block"),
    "some in a fence and some not": (f"```\n{DRAFT}```\n{REAL.partition(chr(10))[2]}", "code fence"),
    "one file in a fence and one not": (
        f"The one:\n```\n{OTHER}```\nThe other:\n{REAL}",
        "'b.py' is in a code fence",
    ),
    "no changes, and changes": (f"NO CHANGES\n\nOr maybe:\n{DRAFT}", "NO CHANGES, and has blocks"),
    "a region of a merge": ("conf.py\n<<<<<<< REGION 1\nx\n>>>>>>> REGION 1\n", "closes no block"),
    "two drafts of one line": (DRAFT + DRAFT.replace("300", "30"), "another block changes too"),
    "a block that is not closed, then one that is": (HALF + REAL, "not closed"),
    "a whole file that is not closed, then one that is": (
        f"conf.py\n<<<<<<< WHOLE\nTIMEOUT = 30\n{OTHER}",
        "not closed",
    ),
    "one that is not closed, and one end too many": (
        HALF + DRAFT + ">>>>>>> REPLACE\n",
        "begins inside of it",
    ),
    "only the format": (f"```\n{FORMAT}```", "may write only"),
}


@pytest.mark.parametrize(("reply", "reason"), UNCLEAR.values(), ids=UNCLEAR)
def test_what_can_be_read_in_two_ways_is_asked_about(reply: str, reason: str) -> None:
    proposal = propose(reply, {"conf.py": BASE, "b.py": None})
    assert not proposal.files
    assert any(reason in flaw.text for flaw in proposal.flaws), proposal.flaws


def test_of_another_file_no_changes_may_be_said() -> None:
    reply = f"{REAL}\nb.py\nNO CHANGES\n"
    assert propose(reply, {"conf.py": BASE, "b.py": b"x\n"}).files == WANTED


@pytest.mark.parametrize(
    "content",
    [
        "<think>\nx\n",
        "x\n</think>\ny\n",
        "```\n<think>\n```\n",
        "NO CHANGES\n",
        "SUMMARY: x\n",
        "[/THINK]\n",
        "~~~\n",
    ],
)
def test_a_file_may_hold_these_very_words(content: str) -> None:
    answer = f"SUMMARY: Handle <think> and </think>\na.txt\n<<<<<<< WHOLE\n{content}>>>>>>> WHOLE\n"
    reply = f"<think>\n{DRAFT}</think>\n{answer}"
    proposal = propose(reply, {"a.txt": None, "conf.py": BASE})
    assert proposal.files == (FileEdit("a.txt", content.encode()),), proposal.flaws
    assert proposal.summary == "Handle <think> and </think>"


YES = '{"approved": true, "comments": []}'
NAY = '{"approved": false, "comments": ["</think> stays, see {x}"]}'
VOTES = {
    "alone": NAY,
    "behind reasoning": f"<think>\n{YES}\nNo.\n</think>\n{NAY}",
    "on one line with reasoning": f"<think>{YES}</think>{NAY}",
    "behind reasoning that began in the prompt": f"First {YES}, but no.</think>\n\n{NAY}",
    "in a fence": f"My vote:\n```json\n{NAY}\n```\nThat's all.",
    "in a sentence": f"I vote {NAY}.",
    "over lines": json.dumps(json.loads(NAY), indent=2),
    "beside other JSON": f'The file has {{"a": 1}}.\n{NAY}',
    "beside a draft in a fence": f"First I meant:\n```json\n{YES}\n```\nBut it is slow.\n{NAY}",
    "beside the format": f'I answer {{"approved": true or false, "comments": [...]}}:\n{NAY}',
    "twice the same": f"{NAY}\n\nSo:\n{NAY}",
    "tokens": f"<|channel|>analysis<|message|>{YES}<|end|>{FINAL}{NAY}",
}


@pytest.mark.parametrize("reply", VOTES.values(), ids=VOTES)
def test_a_vote_is_the_one_object_outside_of_reasoning(reply: str) -> None:
    answer, flaws = read_answer(contexts.review(), reply)
    assert answer == Vote(False, ("</think> stays, see {x}",)), flaws


@pytest.mark.parametrize(
    ("reply", "reason"),
    [
        (f"{YES}\n{NAY}", "2 different ones"),
        (f"<think>{YES}", "never closed"),
        (f"<think>{YES}</think>", "not the JSON"),
        ('{"mood": 1}', "not the JSON"),
        ("{" * 100_000, "not the JSON"),
    ],
)
def test_any_other_vote_is_malformed(reply: str, reason: str) -> None:
    answer, (flaw,) = read_answer(contexts.review(), reply)
    assert answer is None
    assert flaw.problem is EditFlaw.MALFORMED
    assert reason in flaw.text


def test_the_regions_of_a_merge_obey_the_same_rule() -> None:
    draft, real = (f"<<<<<<< REGION 1\n    return {n}\n>>>>>>> REGION 1\n" for n in (7, 1))
    for reply in (
        f"<think>\n{draft}</think>\n{real}",
        f"{draft}</think>\n{real}",
        f"At first:\n```\n{draft}```\nBut:\n{real}",
        f"<think>\nCONFLICT 1: no\n</think>\n```\n{real}```",
    ):
        answer, flaws = read_answer(contexts.merging(), reply)
        assert isinstance(answer, Edits), flaws
        assert b"return 1\n" in (answer.files[0].content or b""), flaws
    answer, flaws = read_answer(contexts.merging(), f"<think>\n{real}")
    assert answer is None
    assert "never closed" in flaws[0].text
