"""Each setting of an installer is copied, restricts nothing, or stops the job. No login is copied."""

import json
import os
import tomllib

import pytest

from codeconvoy.workers.ecosystems.mirrors import WebOrigin, basic_login
from codeconvoy.workers.roles.sandboxes import policy_of
from codeconvoy.workers.roles.worker_settings import WorkerSettings
from codeconvoy.workers.sandbox.toolchains.toolchains import find_toolchains
from tests.support.worlds.preparing import plant

SECRET = "Zx81+kQ4711"
PNPM = ".config/pnpm/config.yaml"
PIP = ".config/pip/pip.conf"
UV = ".config/uv/uv.toml"
CARGO = ".cargo/config.toml"
FORMS = {
    ".npmrc": "{}={}",
    ".config/pnpm/rc": "{}={}",
    PNPM: "{}: '{}'",
    ".yarnrc": '{} "{}"',
    ".yarnrc.yml": "{}: '{}'",
    PIP: "[global]\n{} = {}",
    UV: '{} = "{}"',
    ".config/go/env": "{}={}",
    CARGO: '[registry]\n{} = "{}"',
}
PREFIXES = ["npm_config_", "PNPM_CONFIG_", "YARN_", "COREPACK_", "PIP_", "UV_", "CARGO_"]


@pytest.fixture
def find(tmp_path):
    def find(files, shared=(), **variables):
        plant(tmp_path, files)
        return find_toolchains({"HOME": str(tmp_path), **variables}, variables=shared)

    return find


def seen(found):
    return str([found.settings_files, found.variables])


@pytest.mark.parametrize("file", FORMS)
@pytest.mark.parametrize(
    ("name", "value", "is_copied", "stops"),
    [
        ("novelty", "36 hours", True, False),
        ("novelty", SECRET, False, True),
        ("novel_token", "lowercase", False, False),
    ],
)
def test_a_new_setting_in_a_file_is_judged_by_its_value(find, file, name, value, is_copied, stops):
    found = find({file: FORMS[file].format(name, value)})
    assert (value in seen(found), bool(found.lost_settings)) == (is_copied, stops)
    assert SECRET not in str(found.problems)


@pytest.mark.parametrize("prefix", PREFIXES)
def test_a_new_variable_is_judged_by_its_value(find, prefix):
    found = find({}, **{f"{prefix}AGE": "P7D", f"{prefix}PASSWORD": SECRET, f"{prefix}POLICY": SECRET})
    assert found.variables[f"{prefix}AGE"] == "P7D"
    assert SECRET not in seen(found)
    assert {f"'{prefix.upper()}POLICY'" in problem.remedy for problem, _ in found.lost_settings} == {True}


@pytest.mark.parametrize(("entry", "is_copied"), [("YARN_POLICY", True), ("YARN_POLICY=", False)])
def test_the_user_decides_about_an_unknown_text(find, entry, is_copied):
    found = find({".yarnrc.yml": f"policy: {SECRET}"}, [entry])
    assert (SECRET in seen(found), found.lost_settings) == (is_copied, ())
    assert "YARN_POLICY" not in found.variables


def test_the_usual_settings_of_a_developer_stop_no_job(find):
    files = {
        ".npmrc": "prefix=~/.npm-global\ninit.author.name=Ann Lee\nsave-prefix=~\nca[]=AB1+\n"
        "sass_binary_site=https://m.test/sass\npython=/usr/bin/python3\n//m.test/:always-auth=true\n"
        f"//m.test/:email=a@b.test\nscript-shell=/bin/bash\n{SECRET.replace('+', '_')}",
        ".yarnrc": "# yarn lockfile v1\nlastUpdateCheck 1700000000000\nemail a@b.test\nusername ann",
        PNPM: "storeDir: /data/pnpm\nglobalBinDir: /data/bin",
        PIP: "[global]\ncache-dir=/data/pip\nproxy=http://p.test:3128\n[list]\nformat=columns",
        UV: 'cache-dir = "/data/uv"\nlink-mode = "hardlink"\npublish-url = "https://m.test/up"',
        ".config/go/env": "GOPATH=/data/go\nGOAMD64=v3\nGOPRIVATE=*.corp.test",
        CARGO: f'[build]\nrustc-wrapper = "sccache"\ntarget-dir = "/data/t"\n[env]\nDSN = "{SECRET}"',
    }
    started_by_npx = {"npm_config_user_agent": "npm/11 node/v26", "npm_config_local_prefix": "/data/shop"}
    found = find(files, GOAL="Add a fee!", UV_PROJECT_ENVIRONMENT="/data/env", **started_by_npx)
    assert found.problems == ()
    assert [word for word in ("/data", "4711", "sccache", "fee", "a@b") if word in seen(found)] == []


@pytest.mark.parametrize(
    ("file", "line"),
    [
        (".npmrc", "before=2026-01-31"),
        (".npmrc", "allow-git=none"),
        (".npmrc", "allow-scripts=esbuild"),
        (UV, "no-build = true"),
    ],
)
def test_a_common_guard_is_copied(find, file, line):
    assert line in find({file: line}).settings_files.get(file, "")


def test_lists_and_tables_arrive_whole_whatever_their_entries_are_called(find):
    files = {
        ".npmrc": "allow-scripts[]=@a/b\nallow-scripts[]=c\nallow-directory=none\n",
        ".config/pnpm/rc": "minimum-release-age=1440\nstore-dir=/data",
        ".yarnrc": '"--install.ignore-scripts" true\nignore-engines false # mine',
        ".yarnrc.yml": "networkSettings: {npm-mirror: {enableNetwork: false}}",
        PNPM: "registries: {'https://m.test/': {packages: ['acme-*']}}\nnewBuilds: {next-auth: false}",
        PIP: "[download]\nrequire-hashes = true",
        CARGO: '[registries.home]\nmin-publish-age = "7 days"',
    }
    copies = find(files).settings_files
    assert files[".npmrc"] in copies[".npmrc"]
    assert copies[".config/pnpm/rc"] == "minimum-release-age=1440\nstore-dir=~/.local/share/pnpm/store\n"
    assert copies[".yarnrc"] == '"--install.ignore-scripts" true\n"ignore-engines" false\n'
    assert json.loads(copies[".yarnrc.yml"]) == {"networkSettings": {"npm-mirror": {"enableNetwork": False}}}
    assert json.loads(copies[PNPM]) == {
        "registries": {"https://m.test/": {"packages": ["acme-*"]}},
        "newBuilds": {"next-auth": False},
    }
    assert copies[PIP].startswith("[download]\nrequire-hashes=true\n")
    assert tomllib.loads(copies[CARGO]) == tomllib.loads(files[CARGO])


@pytest.mark.parametrize(
    ("text", "login"),
    [
        (f"npmRegistryServer: https://m.test/r\nnpmAuthToken: {SECRET}", f"Bearer {SECRET}"),
        (
            "npmScopes: {acme: {npmRegistryServer: 'https://m.test/r'}}\n"
            f"npmRegistries: {{'//m.test/r': {{npmAlwaysAuth: true, npmAuthIdent: 'me:{SECRET}'}}}}",
            basic_login("me", SECRET),
        ),
    ],
)
def test_yarn_gets_its_registry_and_the_worker_keeps_the_login(find, text, login):
    found = find({".yarnrc.yml": text})
    assert found.web.authorization_for("GET", WebOrigin.of("https://m.test"), "/r/dep") == login
    assert "https://m.test/r" in found.settings_files[".yarnrc.yml"]
    assert "Auth" not in found.settings_files[".yarnrc.yml"]


def test_the_login_of_one_proxy_of_go_is_not_sent_to_the_next(find):
    web = find({}, GOPROXY="https://me:word@a.test,https://b.test").web
    assert [web.has_login(WebOrigin.of(f"https://{host}.test")) for host in "ab"] == [True, False]


def test_a_file_of_constraints_with_a_login_stops_the_job(find, tmp_path):
    found = find({"pins.txt": "--index-url https://me:word@m.test"}, PIP_CONSTRAINT=f"{tmp_path}/pins.txt")
    assert (found.paths, len(found.lost_settings)) == ((), 1)


def test_a_malformed_file_stops_the_job(find):
    assert len(find({UV: "no-build = yes"}).lost_settings) == 1


def test_uv_gets_the_guards_of_the_system_and_of_pip_beside_its_own(find, tmp_path):
    files = {
        UV: 'no-build-package = ["a"]\nprerelease = "explicit"\n[pip]\nstrict = true',
        "etc/uv/uv.toml": 'no-build-package = ["b"]\nprerelease = "allow"\n[pip]\nverify-hashes = true',
        PIP: "[install]\nuploaded-prior-to = P7D\npre = true\nconstraint = pins.txt",
    }
    found = find(files, XDG_CONFIG_DIRS=f"{tmp_path}/etc")
    assert tomllib.loads(found.settings_files[UV]) == {
        "no-build-package": ["a", "b"],
        "prerelease": "explicit",
        "pip": {"strict": True, "verify-hashes": True, "exclude-newer": "P7D"},
    }
    assert found.variables["UV_CONSTRAINT"] == "pins.txt"


@pytest.mark.parametrize("files", [{".yarnrc": 'https-proxy "URL"'}, {".yarnrc.yml": "httpsProxy: URL"}])
def test_the_worker_uses_yarns_proxy_and_the_sandbox_does_not(find, files):
    found = find({name: text.replace("URL", "http://p.test:3128") for name, text in files.items()})
    assert found.web.proxies["https"] == "http://p.test:3128"
    assert "p.test" not in seen(found)


@pytest.mark.extended
def test_a_running_worker_follows_changed_settings(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "environ", {"HOME": str(tmp_path), "PATH": ""})
    policy = policy_of(WorkerSettings(cache=tmp_path))
    (tmp_path / ".npmrc").write_text("ignore-scripts=true")
    assert "ignore-scripts" in policy.for_project("").toolchains.settings_files[".npmrc"]
    (tmp_path / ".npmrc").write_text(f"novelty={SECRET}")
    assert policy.for_project("").toolchains.lost_settings
