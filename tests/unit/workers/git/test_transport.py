"""How git reaches the remotes of a clone: aliases of ssh, the clone's own settings, and expiring tokens."""

import pygit2
import pytest

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.forge.hosts import find_host
from codeconvoy.workers.git.history_cache import keep_history
from codeconvoy.workers.git.remote.access import Transport, read_transport
from codeconvoy.workers.git.remote.transfer import GitServer
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.git.trees import files_of
from tests.support.samples.git_repos import commit, git, repository
from tests.support.servers.gitlab_stub import PROJECT, gitlab_stub

SSH = """#!/bin/sh
# Runs git's command on this machine, for the right key only.
case $* in *KnownHostsCommand*) touch "$MARKS_OF_SSH/HOSTNAME"; esac
[ "$1" = "work key" ] || { echo "Permission denied (publickey)." >&2; exit 255; }
for command; do :; done
exec sh -c "git ${command#git-}"
"""


@pytest.fixture
def clone(tmp_path, monkeypatch):
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(tmp_path / "gitconfig"))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    for name in ("GIT_SSH", "GIT_SSH_COMMAND"):
        monkeypatch.delenv(name, raising=False)
    (tmp_path / "ssh").write_text(SSH)
    (tmp_path / "ssh").chmod(0o755)
    (tmp_path / "gitconfig").write_text(
        f"[core]\nsshCommand = {tmp_path}/ssh private\n[ssh]\nvariant = simple\n"
    )
    repository(tmp_path / "clone", {"a.txt": b"a"})
    return tmp_path / "clone"


@pytest.fixture
def source(clone, tmp_path):
    return open_source(str(clone), "main", tmp_path / "cache")


@pytest.fixture
def gitlab(clone, tmp_path):
    with gitlab_stub(tmp_path) as stub:
        git(clone, "clone", "--quiet", "--bare", ".", str(tmp_path / f"{PROJECT}.git"))
        yield stub


def server_on(gitlab, transport, **environment):
    url = f"{gitlab.url}/{PROJECT}.git"
    return find_host(url, gitlab.environment | environment).git_server(url, transport)


@pytest.mark.ssh
def test_an_alias_of_ssh_is_resolved_as_git_would(clone, source, tmp_path):
    hosts = "Host Work fork\nHostName github.com\nHost elsewhere\nHostName other.invalid\n"
    (tmp_path / "ssh_config").write_text(hosts)
    git(clone, "config", "core.sshCommand", "ssh -F ../ssh_config")
    host_name = read_transport(source, follows_user=True).host_name
    environment = {"GH_TOKEN": "cloud"}
    host = find_host("git@Work:acme/shop.git", environment, host_name)
    assert (host.url, host.name_of("git@Work:acme/shop.git")) == ("https://github.com", ("acme", "shop"))
    fork = "ssh://git@fork:22/ann/shop"
    other = "elsewhere:ann/shop"
    assert host.with_alias(fork, host_name).name_of(fork) == ("ann", "shop")
    assert host.with_alias(other, host_name).name_of(other) is None
    for url in (other, "https://fork/ann/shop"):
        assert find_host(url, environment, host_name) is None


def test_the_ssh_command_of_a_clone_counts_only_on_its_owners_machine(clone, source):
    git(clone, "config", "core.sshCommand", '../ssh "work key"')
    url = f"git@work:{clone}"
    assert GitServer(url, read_transport(source, follows_user=True)).branches(source) == {
        "main": source.commit
    }
    with pytest.raises(BadInput, match=r"(?s)publickey.*The clone's core.sshcommand is ignored"):
        GitServer(url, read_transport(source, follows_user=False)).branches(source)


def test_the_users_settings_for_a_folder_count(clone, source, tmp_path):
    (tmp_path / "work").write_text(f"[core]\nsshCommand = {tmp_path}/ssh 'work key'\n")
    with (tmp_path / "gitconfig").open("a") as file:
        file.write(f'[includeIf "gitdir:{clone}/"]\npath = work\n')
    assert "main" in GitServer(f"git@work:{clone}", read_transport(source, follows_user=False)).branches(
        source
    )


def test_the_token_is_not_replaced_by_one_that_ci_has_left_in_the_clone(clone, source, gitlab):
    git(clone, "config", f"http.{gitlab.url}/.extraHeader", "AUTHORIZATION: basic b2xkOm9sZA==")
    git(clone, "config", "credential.helper", "store --file stored")
    assert "main" in server_on(gitlab, read_transport(source, follows_user=True)).branches(source)
    assert not (clone / "stored").exists()


def test_a_push_renews_an_expired_token(source, gitlab, tmp_path):
    (file := tmp_path / "token").write_text(gitlab.token)
    server = server_on(gitlab, Transport(), GITLAB_TOKEN_COMMAND=f"cat {file}")
    gitlab.token = "made-up-second-90817263"
    with pytest.raises(BadInput, match="Authentication failed"):
        server.push(source, "new", None, source.commit)
    file.write_text(gitlab.token)
    server.push(source, "new", None, source.commit)
    assert git(tmp_path / f"{PROJECT}.git", "rev-parse", "new") == source.commit


@pytest.mark.parametrize(
    ("said", "remedy"),
    [
        (
            "refusing to allow a Personal Access Token to create or update workflow `ci.yml`",
            "scope `workflow`",
        ),
        ("GH013: Repository rule violations found\n- Commits must have verified signatures.", "quoted above"),
    ],
)
def test_a_refused_push_names_the_scope_or_the_rule(source, gitlab, tmp_path, said, remedy):
    (hook := tmp_path / f"{PROJECT}.git" / "hooks" / "pre-receive").parent.mkdir(exist_ok=True)
    hook.write_text(f"#!/bin/sh\necho '{said}'; exit 1\n")
    hook.chmod(0o755)
    with pytest.raises(BadInput) as refused:
        server_on(gitlab, Transport()).push(source, "new", None, source.commit)
    assert remedy in refused.value.remedy
    assert "--pr-fork" not in refused.value.remedy


@pytest.mark.parametrize("omitted", ["blob:none", "tree:0"])
def test_a_partial_clone_gets_the_files_of_a_tip_that_git_fetch_has_brought(clone, tmp_path, omitted):
    git(clone, "config", "uploadpack.allowFilter", "true")
    git(tmp_path, "clone", f"--filter={omitted}", clone.as_uri(), "partial")
    tip = commit(clone, {"a.txt": b"newer", "deep/down/b.txt": b"b"})
    git(tmp_path / "partial", "fetch")
    source = open_source(str(tmp_path / "partial"), "main", tmp_path / "cache")
    settings = (tmp_path / "partial/.git/config").read_text()
    if omitted == "blob:none":
        keep_history(source.repo, tip, tmp_path / "cache")  # a copy without the files must not be used again

    GitServer(clone.as_uri()).fetch(source, "main", tip)

    kept = pygit2.Repository(keep_history(source.repo, tip, tmp_path / "cache"))
    assert [kept[entry.blob].data for _, entry in sorted(files_of(kept, tip).items())] == [b"newer", b"b"]
    assert (tmp_path / "partial/.git/config").read_text() == settings
    git(tmp_path / "partial", "fsck")
