"""What a user does with plain git during a week."""

from itertools import count

from tests.support.samples.git_repos import commit, git
from tests.support.week.model import Result, failing_tests, library_of, marks_in, settings_for
from tests.support.worlds.daily_jobs import texts_of


class GitUser:
    def __init__(self, repo, random):
        self.random = random
        self.home = repo
        self.here = repo
        """The worktree that the user is in."""
        self.numbers = count()
        self.branch = "main"
        self.results = {"main": Result(), "feature": Result()}
        self.result_branch = ""
        """The branch that `convoy status` has last named."""
        self.uncommitted = {}
        self.root = self.git("rev-parse", "HEAD")
        self.git("branch", "feature")
        self.git("branch", "upstream")

    @property
    def result(self):
        return self.results[self.branch]

    def git(self, *arguments):
        return git(self.here, *arguments)

    def files(self, ref="HEAD"):
        return texts_of(self.here, ref)

    def history(self, commits="HEAD"):
        """Return the marks in the patches of some commits."""
        return marks_in(self.git("log", "--patch", "--format=", commits))

    def attempt(self, *arguments, give_up=("reset", "--hard")):
        print("    git", *arguments)
        try:
            self.git(*arguments)
        except AssertionError:
            print("    given up")
            self.git(*give_up)

    def write(self, files):
        """Commit these files, and all uncommitted work."""
        contents = {path: text and text.encode() for path, text in files.items()}
        commit(self.here, contents, f"Mine {next(self.numbers)}")
        self.uncommitted = {}

    def save(self):
        if self.uncommitted:
            self.write({})

    def _extended(self, path):
        return {path: f"{(self.here / path).read_text().strip()} #ann{next(self.numbers)}\n"}

    # New commits

    def commit(self):
        name = f"mine{next(self.numbers)}"
        self.write({name: f"{name}\n"})

    def conflict(self):
        self.write(self._extended("list"))

    def rename_function(self):
        name = (self.here / "api").read_text()
        callers = [path.name for path in self.here.glob("*.call") if path.read_text() == name]
        self.write(dict.fromkeys(["api", *callers], f"name{next(self.numbers)}\n"))

    def conflict_and_rename(self):
        self.conflict()
        self.rename_function()

    def rename_folder(self):
        self.git("mv", library_of(self.files()), f"lib{next(self.numbers)}")
        self.write({})

    def edit_settings(self):
        """The old check can't pass any more."""
        script = f"check{next(self.numbers)}.sh"
        next(self.here.glob("check*.sh")).rename(self.here / script)
        self.write({"convoy.toml": settings_for(script)})

    def break_test(self):
        self.write({"old.call": f"gone{next(self.numbers)}\n"})

    def mend_tests(self):
        files = self.files()
        if failing := failing_tests(files):
            self.write(dict.fromkeys(failing, files["api"]))

    def delete_work(self):
        if paths := [path for path in self.files() if marks_in(path)]:
            self.write({self.random.choice(paths): None})

    def revert(self):
        if commits := self.git("rev-list", "--first-parent", "-2", f"{self.root}..").split():
            self.attempt("revert", "--no-edit", "--mainline=1", self.random.choice(commits))

    # Rewritten history

    def amend(self):
        if self.git("rev-parse", "HEAD") == self.root:
            self.commit()
        name = f"amended{next(self.numbers)}"
        (self.here / name).write_text(f"{name}\n")
        self.git("add", name)
        self.git("commit", "--amend", "--no-edit")

    def tidy(self):
        """Remove an agent's file by amending the last commit."""
        if paths := [path for path in self.files() if marks_in(path)]:
            self.git("rm", self.random.choice(paths))
            self.amend()

    def reset(self):
        if commits := self.git("rev-list", "--first-parent", "--skip=1", "-2", "HEAD").split():
            self.attempt("reset", "--hard", self.random.choice(commits))

    def rebase(self):
        self.git("switch", "upstream")
        self.commit()
        self.attempt("rebase", "upstream", self.branch, give_up=("rebase", "--abort"))

    # Taking work from the result

    def cherry_pick(self):
        request = self.random.choice(self.result.pending)
        if found := self.git("rev-list", "-1", "--no-merges", f"--grep=^{request}$", self.result_branch):
            self.attempt("cherry-pick", found)

    def merge(self):
        self.attempt("merge", "--no-edit", self.result_branch)

    def squash(self):
        self.attempt("merge", "--squash", self.result_branch)
        if self.git("status", "--porcelain"):
            self.write({})

    # Branches and working trees

    def switch(self):
        self.branch = next(name for name in self.results if name != self.branch)
        self.git("switch", self.branch)

    def rename_branch(self):
        name = f"branch{next(self.numbers)}"
        self.git("branch", "--move", name)
        self.results[name] = self.results.pop(self.branch)
        self.branch = name

    def change_worktree(self):
        """Take the branch to a new worktree, or remove that one and go back."""
        if self.here == self.home:
            self.git("switch", "--detach")
            self.here = self.home.with_name(f"worktree{next(self.numbers)}")
            git(self.home, "worktree", "add", str(self.here), self.branch)
        else:
            git(self.home, "worktree", "remove", str(self.here))
            self.here = self.home
            self.git("switch", self.branch)

    def leave_uncommitted(self):
        self.uncommitted = self._extended(self.random.choice(["notes", "list", "convoy.toml"]))
        self.uncommitted[f"draft{next(self.numbers)}"] = "untracked\n"
        for path, text in self.uncommitted.items():
            (self.here / path).write_text(text)

    def clean(self):
        git(self.home, "clean", "-xdf")
