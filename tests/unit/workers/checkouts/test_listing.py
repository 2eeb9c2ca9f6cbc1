"""What a program makes in a checkout is an edit, is named as left out, or is no work."""

import pytest

from codeconvoy.workers.checkouts import listing
from tests.support.worlds.checkout_world import CheckoutWorld, collect, edits, shell

FILES = {"a": b"a\n", "b": b"b\n", ".gitignore": b"*.log\n"}
SCAFFOLD = "git init web; cd web; echo /.next > .gitignore; mkdir .next; touch .next/cache page.js"
WEB = {"web/.gitignore", "web/page.js"}
CASES = {
    "a nested repository": (SCAFFOLD, WEB, set()),
    "one that is committed as a link": (
        f"{SCAFFOLD}; touch kept.log; git add .; git commit -m Web; cd ..; git add .; git commit -m Link",
        {*WEB, "web/kept.log"},
        set(),
    ),
    "one in another": (f"{SCAFFOLD}; git init inner; touch inner/x", {*WEB, "web/inner/x"}, set()),
    "a new submodule": (
        'git submodule add "$PWD" sub',
        {"sub/a", "sub/b", "sub/.gitignore"},
        {".gitmodules"},
    ),
    "a linked work tree": ("git worktree add trees/x; echo 2 > trees/x/a", set(), set()),
    "a package named venv": ("mkdir -p src/venv; touch src/venv/x.py", {"src/venv/x.py"}, set()),
    "a virtual environment": (
        "mkdir -p src/venv; cd src/venv; touch x.py pyvenv.cfg; git add .",
        set(),
        set(),
    ),
    "files of Aider": ("touch .aider.conf.yml .aider.chat.history.md", {".aider.conf.yml"}, set()),
    "names that are not portable": ("mkdir c:d; touch c:d/x c:d/y 12:00.log", set(), {"c:d/x", "c:d/y"}),
    "a pipe": ("mkfifo pipe", set(), set()),
    "an index of version 4": (
        "touch x.log xy.log; git add -f *.log; git update-index --index-version 4",
        {"x.log", "xy.log"},
        set(),
    ),
}


@pytest.mark.parametrize(("script", "edited", "left_out"), CASES.values(), ids=CASES)
def test_no_work_is_dropped(tmp_path, script, edited, left_out):
    checkout = CheckoutWorld(tmp_path, FILES).open()
    shell(checkout.path, script)
    found = collect(checkout)
    assert ({edit.path for edit in found.edits}, found.left_out.keys()) == (edited, left_out)


def test_a_file_that_vanishes_during_the_listing_deletes_no_other(tmp_path, monkeypatch):
    checkout = CheckoutWorld(tmp_path, FILES).open()
    shell(checkout.path, "touch $(seq -f %g.tmp 100)")
    read_at = listing.read_at

    def read_while_files_vanish(*arguments):
        shell(checkout.path, "rm *.tmp")
        return read_at(*arguments)

    monkeypatch.setattr(listing, "read_at", read_while_files_vanish)
    assert edits(checkout) == {}
