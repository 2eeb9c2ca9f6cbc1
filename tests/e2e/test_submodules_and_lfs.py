"""Two jobs on a project with a tag, a submodule, a file in LFS and one with CRLF line ends."""

import json
import re

import pytest

from tests.support.processes.fleets import CORE, ProcessFleet
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.checkout_world import shell

pytestmark = pytest.mark.git_lfs

ARGV = ["sh", "-c", "sed -n 's/^RUN //p' | head -1 | sh -e"]
ROLES = f'[roles.script]\nkind = "edit"\nprovider = "agent"\noptions = {{ argv = {json.dumps(ARGV)} }}\n'
IS_WHOLE = 'git describe | grep v1.2 && grep library lib/x && grep pixels a.png && test -z "$(git status -s)"'


def test_work_is_on_the_branch_or_in_a_patch_that_the_job_names(kafka, redis_url, prefix, tmp_path):
    repository(tmp_path / "lib", {"x": b"library\n"})
    repo = repository(tmp_path / "repo", {".gitattributes": b"*.bat eol=crlf\n", ".gitignore": b"built\n"})
    shell(repo, "git lfs install --local; git lfs track '*.png'; git submodule add ../lib")
    commit(repo, {"a.png": b"pixels\n", "run.bat": b"run\r\n"})
    git(repo, "tag", "-am", "Release", "v1.2")

    def run(script):
        return fleet.run_job(
            {
                "repository": str(repo),
                "tasks": [{"role": "script", "goal": f"RUN {IS_WHOLE} && {script}; true"}],
                "pipeline": {"generate": [], "review": [], "test": []},
                "prepare": f"git submodule update --init && git lfs pull && {IS_WHOLE} && touch built",
                "check": f"test -e built && {IS_WHOLE}",
            }
        )

    with ProcessFleet(kafka, redis_url, prefix, tmp_path / "fleet", roles=ROLES) as fleet:
        fleet.share(*CORE, "script")
        first = run("git init web && touch web/page.js")
        assert first["status"] == "succeeded", first
        assert git(repo, "diff", "--name-only", "main", first["branch"]) == "web/page.js"

        second = run("echo mine | tee a.png lib/x notes")
        assert second["status"] == "failed", second
        report = json.dumps(second)
        assert re.search(r"a\.png \(.*lfs.*lib/x \(.*submodule", report)
        command = re.search(r"convoy (task show \S+ --diff)", report)[1].split()
        (tmp_path / "patch").write_text(fleet.convoy(*command).good().out)
        assert shell(repo, "git apply ../patch; cat a.png lib/x notes").split() == ["mine"] * 3

        fleet.convoy("task", "rescue", command[2]).good()
        assert git(repo, "diff", "--name-only", "main", first["branch"]).split() == ["notes", "web/page.js"]
