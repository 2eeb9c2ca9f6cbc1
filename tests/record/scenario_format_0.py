"""The jobs of the recording of f9bd88a, the last version that kept a history of forks for each file."""

from tests.record.released_fleet import MODELS, TEXT, conflict, model_roles, task
from tests.support.processes.fleets import FOLDS

COMMIT = "f9bd88a"
MODULE = "codeconvoy.orchestrator.ui.cli"
FILES = ("merged.py", "lost.py", "reworked.py", "rejected.py", "disputed.py", "waiting.py", "edited.py")
CRITIC = """
[roles.critic]
kind = "review"
provider = "command"
options = { argv = ["sh", "-c", '''cat > /dev/null; echo '{"approved": false, "comments": ["no"]}' '''] }
"""


def roles(url):
    return model_roles(url) + CRITIC


def play(fleet):
    fleet.commit(dict.fromkeys(FILES, TEXT))
    fleet.start(*FOLDS, "git", "runner", "critic", *(role for role in MODELS if role != "late"))
    stages = {"generate": [], "review": ["reviewer"], "test": ["tester"]}
    judged = {"pipeline": stages, "budget": {"usd": 5}, "check": "true", "together": True}
    merged = fleet.finish("succeeded", "Merge", *conflict("merged.py", "third"), **judged)
    fleet.finish("succeeded", "Lose", *conflict("lost.py"), strategies=["first_writer_wins"])
    fleet.finish("succeeded", "Rework", *conflict("reworked.py", "third"), strategies=["rework"])
    by_hand = TEXT.replace(b"2", b"22")
    fleet.commit({"merged.py": by_hand, "edited.py": by_hand, "by_hand.txt": b"by hand\n"})
    edits = (task("left", path, "Set third to 33") for path in ("merged.py", "edited.py"))
    fleet.finish("succeeded", "Follow a commit", *edits)
    rejecting = {"pipeline": {**stages, "review": ["critic"]}, "max_rounds": 1, "workspace": "other"}
    fleet.finish("failed", "Reject", task("left", "rejected.py", "Set first to 0"), **rejecting)
    tasks = (*conflict("disputed.py"), task("late", "waiting.py", "Set second to 20"))
    fleet.submit(fleet.spec("Wait", *tasks, strategies=["three_way", "human"], budget={"usd": 5}))
    fleet.wait_for_conflict()

    there = f"--workspace {merged['workspace']}"
    lines = ("merged.py:1", "merged.py:7", "lost.py:1", "reworked.py:1", "reworked.py:7", "edited.py:7")
    fleet.record(
        "before",
        "audit",
        "jobs",
        *(f"why {line} --prompt {there}" for line in lines),
        f"why merged.py:7 --branch {merged['branch']} --repository project {there}",
        *(f"state {path} {there}" for path in FILES if path != "rejected.py"),
        "state rejected.py --workspace other",
        *(f"log {path} {there}" for path in ("merged.py", "reworked.py")),
        "conflicts list",
    )
    fleet.stop_and_save()
