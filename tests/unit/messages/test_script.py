from codeconvoy.schemas.proposals import ScriptRun
from codeconvoy.workers.coding.wording.script_message import AFTER_SCRIPT, script_example, script_message

RUN = ScriptRun(command="npx codemod fetch", exit_code=2, output="can't parse b.js", files="a.js")


def test_a_script_that_has_failed_halfway(message):
    message("script/halfway", f"{script_message(RUN)}\n\n{AFTER_SCRIPT}")


def test_the_script_of_a_campaign(message):
    message("script/groundwork", script_message(RUN, is_groundwork=True))
    message("script/example", script_example(RUN.command))
