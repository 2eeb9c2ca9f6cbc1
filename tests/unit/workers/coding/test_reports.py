"""A report covers the whole goal, and a blocked agent is not paid to repeat itself."""

import asyncio
import json

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.parts.reports import MAX_CAVEATS, MAX_TEXT_CHARS, AgentReport
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Asked, Worked
from codeconvoy.workers.agents.assessment import split_assessment
from codeconvoy.workers.agents.last_message import read_last_message
from codeconvoy.workers.coding.programs.printed_events import Progress, progress_after
from codeconvoy.workers.coding.rounds.reporting import report_after
from codeconvoy.workers.coding.rounds.turn_ending import TurnEnding
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.coding.wording.message_form import ONLY_CHANGES, describe_form
from codeconvoy.workers.coding.wording.pull_request_form import find_templates
from codeconvoy.workers.presets.presets import presets
from codeconvoy.workers.tasks.redact_results import redact_payload
from tests.support.agents.agent_rounds import Agent

HALF = (
    '{"outcome": "done", "caveats": ["No migration", "Slow"]}\n'
    "## Summary\nAdded it.\n## Tested\nBy hand.\n## Commit\nAdd it"
)
ONLY_SLOW = '{"outcome": "done", "caveats": ["Slow"]}'
REPORT = AgentReport(did="Added it.", tested="By hand.", caveats=("No migration", "Slow"))


def after(*texts):
    report = None
    for text in texts:
        assessment, rest = split_assessment(text)
        report = report_after(report, TurnEnding([read_last_message(rest)], True, assessment))
    return report


def printed(output):
    """Return the progress of a program without events."""
    progress = Progress(has_ended=True)
    for line in output.encode().splitlines():
        progress = progress_after(progress, line, None)
    return progress


@pytest.mark.parametrize(
    ("later", "caveats"),
    [
        ("Fixed the import.", REPORT.caveats),
        ("## Summary\nFixed it.", REPORT.caveats),
        (ONLY_SLOW, ("Slow",)),
    ],
)
def test_a_caveat_stays_until_the_next_assessment(later, caveats):
    assert after(HALF, later).caveats == caveats


@pytest.mark.parametrize(
    ("later", "further_work"),
    [(ONLY_SLOW, ("No step adds the route",)), ('{"further_work": [" "], "outcome": "done"}', ())],
)
def test_further_work_stays_until_an_assessment_names_that_key_again(later, further_work):
    report = after('{"outcome": "done", "further_work": ["No step adds the route"]}', later)
    assert report.for_record(str).further_work == further_work
    assert ("Further work: No step adds the route" in str(report)) == bool(further_work)


@pytest.mark.parametrize("before", ["", "## Summary\nA table.", "## Commit\nAdd it"])
def test_an_unknown_heading_is_a_note(before):
    assert after(f"{ONLY_SLOW}\n{before}\n## Blockers\nNo file.").notes == ("Blockers: No file.",)


def test_the_caveats_of_a_blocked_agents_edits_stay():
    assert after('{"outcome": "blocked", "caveats": ["Slow"]}\nNo key.', "Done.").caveats == ("Slow",)


def test_plain_messages_are_kept_whole_until_the_next_assessment():
    plain = ("No migration yet.\n\nCOMMIT: Add it", "Fixed the import.")
    assert after(*plain) == AgentReport(notes=("No migration yet.", "Fixed the import."))
    assert after(*plain, '{"outcome": "done"}\n## Summary\nWrote it.') == AgentReport(
        did="Wrote it.", earlier=("Report: No migration yet.\n\nReport: Fixed the import.",)
    )


def test_a_report_outlasts_the_reply_to_news_in_the_same_turn(tmp_path):
    progress = Progress()
    for text in (HALF, "That changes nothing."):
        event = json.dumps({"type": "result", "result": text}).encode()
        progress = progress_after(progress, event, presets()["claude-code"].events)
    words = Progress(has_ended=True, endings=progress.endings, summary=progress.summary)
    report = play(tmp_path, [("x = 2\n", words)])[0].result.report
    assert report == replace(REPORT, notes=("That changes nothing.",))


@pytest.mark.parametrize(
    ("output", "report"),
    [
        (HALF, REPORT),
        (f"Added it.\n{ONLY_SLOW}", AgentReport(did="Added it.", caveats=("Slow",))),
        ("\n".join("abcdefg"), AgentReport(notes=("\n".join("cdefg"),))),
        ("\n".join((describe_form(may_ask=True), *"abcdefg")), AgentReport(notes=("\n".join("cdefg"),))),
    ],
    ids=["with headings", "with an assessment", "plain", "after its prompt"],
)
def test_a_program_without_events_reports_by_its_output(tmp_path, output, report):
    assert play(tmp_path, [("x = 2\n", printed(output))])[0].result.report == report


@pytest.mark.parametrize("result", [Worked(), Asked(question="Why?")])
def test_a_report_is_redacted_and_bounded(result):
    text = "hunter2 " * 5_000 + "the end"
    report = AgentReport(did=text, tested=text, caveats=(text,) * 50, notes=(text,), earlier=(text,))
    proposed = Proposed(snapshot=0, result=replace(result, report=report))
    stored = redact_payload(proposed, lambda words: words.replace("hunter2", "***")).result.report
    assert len(stored.caveats) == MAX_CAVEATS
    for kept in (*(text for _, text in stored.rows), stored.earlier[0]):
        assert "hunt" not in kept
        assert len(kept) <= MAX_TEXT_CHARS
        assert kept.endswith("the end")


def play(root, turns, report=None):
    """Run a round of these turns, each a.py, a message and any assessment. Also return the prompts."""
    agent = Agent(root)
    agent.task = replace(agent.task, path="", work=replace(agent.task.work, report=report))
    work = agent.begin(lambda _: None)
    work.run.conversation.session_id = ""
    told = []

    async def run_turn(description, message, news):
        work.run.conversation.session_id = "s"
        content, text, *assessments = turns[len(told)]
        for assessment in assessments:
            text = f"{json.dumps(assessment)}\n{text}"
        told.append(message)
        work.run.has_started = True
        if content:
            (work.checkout.path / "a.py").write_text(content)
        return Ended(text if isinstance(text, Progress) else Progress(has_ended=True, summary=text))

    work.run._run_turn = run_turn
    proposed = asyncio.run(work.complete(None))
    assert len(told) == len(turns)
    return proposed, told


def test_a_repair_turn_keeps_the_report_and_the_commit_message(tmp_path):
    proposed, told = play(tmp_path, [("<<<<<<< a\n1\n=======\n2\n>>>>>>> b\n", HALF), ("x = 2\n", "Fixed.")])
    assert proposed.result.report == replace(REPORT, did="Added it.\n\nFixed.")
    assert proposed.message == "Add it"
    assert ONLY_CHANGES in told[1]
    assert ONLY_CHANGES not in told[0]


MARKED = "<<<<<<< a\n1\n=======\n2\n>>>>>>> b\n"
ASSESSED = {"outcome": "incomplete", "caveats": ["Slow"]}


def test_an_assessment_need_not_be_written_again(tmp_path):
    proposed, _ = play(tmp_path, [(MARKED, "## Summary\nOne", ASSESSED), ("x = 2\n", "## Summary\nTwo")])
    report = proposed.result.report
    assert (report.did, report.caveats, report.notes, report.is_incomplete) == ("Two", ("Slow",), (), True)


@pytest.mark.parametrize(
    "form",
    ["{line}\n\n{rest}", "`{line}`\n{rest}", "```json\n{indented}\n```\n\n{rest}", "{rest}\n\n{line}"],
    ids=["first", "as code", "in a block", "last"],
)
def test_an_assessment_in_the_last_message_reaches_no_text(tmp_path, form):
    rest = "## Summary\nOne\n## Answer\nYes\n## Commit\nAdd it"
    text = form.format(line=json.dumps(ASSESSED), indented=json.dumps(ASSESSED, indent=2), rest=rest)
    proposed, _ = play(tmp_path, [("x = 2\n", text)])
    assert proposed.result.report == AgentReport(did="One", caveats=("Slow",), is_incomplete=True)
    assert proposed.message == "Add it"
    assert "outcome" not in repr(proposed)


@pytest.mark.parametrize(
    ("output", "caveats"),
    [
        (json.dumps(ASSESSED), ("Slow",)),
        (json.dumps(ASSESSED, indent=2, sort_keys=True), ("Slow",)),
        (json.dumps(ASSESSED) + "\ncleaning up" * 9, ("Slow",)),
        ('{"outcome": "done", "caveats": []}\n## Summary\nOne\n{"outcome": "incomplete"}', ()),
    ],
    ids=["a line", "indented", "before other output", "the last one"],
)
def test_a_program_without_events_may_print_an_assessment(tmp_path, output, caveats):
    report = play(tmp_path, [("x = 2\n", printed(output))])[0].result.report
    assert (report.is_incomplete, report.caveats) == (True, caveats)
    assert "outcome" not in repr(report)


def test_an_invalid_assessment_is_shown_as_it_was_written(tmp_path):
    line = '{"outcome": "nearly", "caveats": ["Slow"]}'
    proposed, _ = play(tmp_path, [("x = 2\n", f"{line}\n## Summary\nOne")])
    assert line in proposed.result.report.notes[0]


def test_a_further_turn_may_change_only_the_caveats(tmp_path):
    first = f"{json.dumps(ASSESSED)}\n## Summary\nOne\n## Tested\nBy hand"
    second = '{"outcome": "done", "caveats": []}\nIt is fast now.'
    report = play(tmp_path, [(MARKED, first), ("x = 2\n", second)])[0].result.report
    assert replace(report, earlier=()) == AgentReport(did="One\n\nIt is fast now.", tested="By hand")


def test_an_assessment_in_the_last_message_can_block(tmp_path):
    proposed, _ = play(tmp_path, [("x = 2\n", '{"outcome": "blocked", "caveats": []}\nI need a key.')])
    assert (proposed.result.is_blocker, proposed.result.question) == (True, "I need a key.")


def test_a_kept_assessment_hides_no_blocker(tmp_path):
    proposed, _ = play(
        tmp_path, [(MARKED, "## Summary\nOne", ASSESSED), ("x = 2\n", "## Blocked\nI need a key")]
    )
    assert proposed.result.is_blocker


def test_a_follow_up_continues_the_report_after_the_draft_has_expired(tmp_path):
    proposed, told = play(tmp_path, [("x = 2\n", ONLY_SLOW)], REPORT)
    assert "(1) No migration" in told[0]
    assert replace(proposed.result.report, earlier=()) == replace(REPORT, caveats=("Slow",))


@pytest.mark.parametrize(
    ("turns", "words"),
    [
        ([("x = 2\n", "## Blocked\nI can't find it.")], "I can't find it."),
        (
            [("", "## Blocked\nI need a log.", {"outcome": "blocked", "caveats": ["Slow"]})],
            "I need a log.\n\nSlow",
        ),
        ([("", "I can't find it.")] * 2, "It changed nothing, and said: I can't find it."),
    ],
)
def test_a_blocked_agent_ends_its_round_and_proposes_nothing(tmp_path, turns, words):
    proposed, _ = play(tmp_path, turns)
    assert (proposed.result, proposed.edits) == (Asked(question=words, is_blocker=True), ())


def test_an_assessment_and_a_summary_replace_the_report(tmp_path):
    turn = ("x = 2\n", "## Summary\nAll of it.", {"outcome": "incomplete", "caveats": ["Slow", "No docs"]})
    proposed, _ = play(tmp_path, [turn], replace(REPORT, notes=("Odd.",)))
    assert proposed.result.report == AgentReport(
        did="All of it.",
        caveats=("Slow", "No docs"),
        is_incomplete=True,
        earlier=("Caveat: No migration\n\nReport: Odd.\n\nDid: Added it.\n\nTested: By hand.",),
    )


def test_a_mere_answer_leaves_the_report():
    report = replace(REPORT, is_incomplete=True)
    assert report_after(report, TurnEnding([read_last_message("## Answer\nYes.")], False)) == report


@pytest.mark.parametrize("outcome", ["blocked", "question"])
def test_an_assessment_stops_the_work_without_a_heading(tmp_path, outcome):
    proposed, _ = play(tmp_path, [("x = 2\n", "I need a key.", {"outcome": outcome, "caveats": []})])
    assert proposed.result == Asked(question="I need a key.", is_blocker=outcome == "blocked")


@pytest.mark.parametrize(
    "ending",
    [
        ("## Blocked\nAll is clear.", {"outcome": "done", "caveats": []}),
        ("## Question\nAll is clear.\n## Commit\nAdd it", {"outcome": "done"}),
        ("Added it.", {"outcome": "All is clear."}),
    ],
)
def test_words_beside_finished_work_are_shown_and_cost_no_turn(tmp_path, ending):
    proposed, _ = play(tmp_path, [("x = 2\n", *ending)])
    assert proposed.edits
    assert "All is clear." in proposed.result.report.notes[0]


def claude(text, kind="assistant", **more):
    return {"type": kind, "message": {"content": [{"type": "text", "text": text}]}, **more}


@pytest.mark.parametrize(
    ("events", "kept"),
    [
        ([claude("Let me look."), claude(HALF)], [HALF]),
        ([claude("It is slow."), claude("Stop hook feedback:\nFormat it", "user")], ["It is slow."]),
        ([claude("## Answer\nYes.")], ["## Answer\nYes."]),
        ([claude(HALF, parent_tool_use_id="subagent")], []),
    ],
)
def test_later_words_erase_no_report(events, kept):
    progress = Progress()
    for event in (*events, claude("Formatted."), {"type": "result", "result": "Formatted."}):
        progress = progress_after(progress, json.dumps(event).encode(), presets()["claude-code"].events)
    assert progress.last_texts == (*kept, "Formatted.")
    assert ("Yes." in progress.answer) == ("Yes." in str(kept))


def test_an_agent_that_has_only_stopped_early_is_not_blocked(tmp_path):
    proposed, _ = play(tmp_path, [("", "Let me look."), ("x = 2\n", HALF)])
    assert proposed.result.report == REPORT


@pytest.mark.parametrize("wrapper", ["{}", "```markdown\n{}\n```"])
def test_a_description_keeps_the_headings_of_its_template_until_it_is_replaced(wrapper):
    filled = "## Summary\nPages.\n\n## Testing\n- [x] Unit tests\n\n## Caveats\nSee above."
    first = (
        f"{HALF}\n## Pull request title\n`feat: page`\n## Pull request description\n{wrapper.format(filled)}"
    )
    described = replace(REPORT, pr_title="feat: page", pr_description=filled)
    assert after(first) == described
    assert after(first, "## PR title\n(unchanged)\n## PR description\nNo change needed.") == described
    revised = after(first, f"{ONLY_SLOW}\n## Pull request description\nCursors.")
    assert replace(revised, earlier=()) == replace(described, pr_description="Cursors.", caveats=("Slow",))


@pytest.mark.parametrize(
    ("used", "unused"),
    [
        (".gitea/pull_request_template.md", "vendor/x/.github/pull_request_template.md"),
        (".gitlab/merge_request_templates/Default.md", ".gitlab/merge_request_templates/Release.md"),
        (".github/PULL_REQUEST_TEMPLATE/bug.md", ".github/ISSUE_TEMPLATE/bug.md"),
    ],
)
def test_the_template_is_found_where_the_forge_looks(used, unused):
    assert find_templates([unused, used]) == (used,)
