"""A user's clone of a repository on a private git server, and a colleague who pushes there too."""

from unittest.mock import patch

from tests.support.samples.git_repos import commit, git, repository
from tests.support.servers.private_git_server import WRITER

FILES = {"convoy.toml": b'agent = "sed"\ncheck = "test ! -e broken"\nbudget = 1\n', "api/app.txt": b"one\n"}


def fleet_login(directory):
    """Return the environment in which git has the fleet's credentials."""
    name, _, password = WRITER.partition(":")
    file = directory / "fleet.gitconfig"
    file.write_text(f'[credential]\nhelper = "!echo username={name}; echo password={password}; :"\n')
    return {"GIT_CONFIG_GLOBAL": str(file)}


def goal(command):
    return f"Run {command}\nRUN {command}"


class Laptop:
    """Its remote is named `company`. Its commands have a cache of their own."""

    def __init__(self, fleet, home, served):
        self.fleet = fleet
        self.server = repository(served, FILES, bare=True)
        self.root = home / "shop"
        self.environment = {"CONVOY_CACHE": str(home / "cache"), "CONVOY_DATA": str(home / "data")}
        self._colleague = served.rename(home / "colleague")  # or the server would take it for NAME.git
        git(home, "clone", "-q", "--origin=company", str(self.server), "shop")
        self.git("config", "user.name", "Ann")
        self.git("config", "user.email", "ann@example.org")

    def use_ssh(self):
        """Reach the server by a stand-in for ssh, which only the clone's own settings name."""
        serve = f'f() {{ [ "$1" != -G ] && cd {self.server.parent} && eval "git ${{2#git-}}"; }}; f'
        self.git("config", "core.sshCommand", serve)
        self.git("config", "ssh.variant", "simple")
        self.git("remote", "set-url", "company", f"git@127.0.0.1:{self.server.name}")

    def git(self, *arguments):
        return git(self.root, *arguments)

    def convoy(self, *arguments, folder="", **environment):
        with patch.object(self.fleet, "directory", self.root / folder):
            return self.fleet.convoy(*arguments, **self.environment | environment)

    def result(self):
        return self.convoy("status", "-o", "json").good().json()["result"]

    def follow(self, advice):
        """Run the commands of an advice."""
        for command in advice.split(" && "):
            program, *arguments = command.split()
            if program == "git":
                self.git(*arguments)
            else:
                self.convoy(*arguments).good()

    def colleague_pushes(self, files):
        git(self._colleague, "pull", "-q", str(self.server), "main")
        commit(self._colleague, files, "Work of a colleague")
        git(self._colleague, "push", "-q", str(self.server), "main")

    def read(self, path):
        return (self.root / path).read_text()
