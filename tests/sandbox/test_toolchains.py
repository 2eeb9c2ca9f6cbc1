"""A sandbox finds the user's tools in the user's order, and none of the secrets beside them."""

import json
import shutil
import venv
from pathlib import Path

import pytest

from codeconvoy.orchestrator.admin.operations.doctor import describe_view
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.sandbox.toolchains import toolchains
from tests.support.worlds.preparing import Project, plant

SECRET = "canary-4711"
FILES = {"src/shop.py": b"print('base')\n", "bin/task": b"echo base\n"}
PURELIB = "python -c 'import sysconfig; print(sysconfig.get_path(\"purelib\"))'"


@pytest.fixture
def project(tmp_path, monkeypatch):
    made = Project(tmp_path, FILES)
    monkeypatch.setenv("HOME", str(made.home))
    return made


def script(line):
    return f"#!/bin/sh\n{line}\n"


def test_programs_are_found_in_the_users_order_and_are_read_only(project):
    plant(project.home, {"a/bin/pytest": script("echo first"), "b/bin/pytest": script("echo second")})
    project.use(project.home / "a/bin", project.home / "b/bin")
    assert project.check("cat ~/made; pytest", "pytest > ~/made") == "first\nfirst"
    assert "Read-only" in project.check(f"! touch {project.home}/a/bin/new")
    project.use(project.home / "b/bin", project.home / "a/bin")
    assert project.check("cat ~/made", "pytest > ~/made") == "second"


@pytest.mark.parametrize(
    ("program", "needed", "marker"),
    [
        (".nvm/versions/node/v22/bin/npm", ".nvm/versions/node/v22/lib/node_modules/npm/cli.js", "x"),
        (".pyenv/shims/python", ".pyenv/versions/3.12/lib/os.py", "x"),
        (".cargo/bin/rustup", ".rustup/toolchains/stable/lib/std", "x"),
        (".local/bin/uv", ".local/share/uv/python/cpython-3.13/lib/os.py", "x"),
        ("sdk/go/bin/go", "sdk/go/src/fmt/print.go", "sdk/go/pkg/tool/compile"),
        ("pnpm/bin/pnpm", "pnpm/global/v11/a/node_modules/pnpm/pnpm", "x"),
        ("pnpm/bin/pnpm", "pnpm/store/v11/links/@/pnpm/pnpm", "pnpm/global/v11/a/package.json"),
        ("pnpm/pnpm", "pnpm/.tools/pnpm-exe/10.0.0/pnpm", "x"),
        ("jdk/bin/java", "jdk/conf/security/java.security", "x"),
        ("maven/bin/mvn", "maven/boot/classworlds.jar", "maven/bin/m2.conf"),
    ],
)
def test_a_program_finds_the_rest_of_its_installation(project, program, needed, marker):
    plant(project.home, {program: script(f"cat {project.home}/{needed}"), needed: "found", marker: ""})
    project.use((project.home / program).parent)
    assert project.check(program.rpartition("/")[2]) == "found"


def test_an_environment_with_a_copied_python_finds_its_standard_library(project):
    base = project.home / "python"
    plant(base, {"bin/python3": script("true"), "lib/os.py": "found"})
    plant(
        project.home / "env",
        {"pyvenv.cfg": f"home = {base}/bin\n", "bin/python": script(f"cat {base}/lib/*")},
    )
    project.use(project.home / "env/bin")
    assert project.check("python") == "found"


def test_links_are_followed(project):
    plant(
        project.home, {"sdk/17/bin/tool": script(f"cat {project.home}/sdk/17/lib/x"), "sdk/17/lib/x": "found"}
    )
    (project.home / "sdk/current").symlink_to("17")
    (project.home / "bin").mkdir()
    (project.home / "bin/tool").symlink_to("../sdk/current/bin/tool")
    project.use(project.home / "bin")
    assert project.check("tool") == "found"


def test_no_secret_beside_the_tools_is_shown(project):
    folders = ["", "bin", "scripts", ".cargo/bin", ".local/bin", "node/bin", "maven/bin", "env/bin"]
    files = [".ssh/id_rsa", "notes", "ssl/key", "bin/.env", "scripts/tokens", ".local/share/keyrings/k"]
    files += ["node/etc/npmrc", "maven/conf/settings.xml", "env/pip.conf", "dotfiles/tokens"]
    plant(project.home, {f"./{one}/tool": script("echo ran") for one in (*folders, "dotfiles")})
    plant(project.home, dict.fromkeys(files, SECRET) | {"env/pyvenv.cfg": "", "maven/bin/m2.conf": ""})
    settings = {
        ".cargo/credentials.toml": f'[registry]\ntoken = "{SECRET}"',
        ".cargo/config.toml": f'[registries.own]\nindex = "sparse+https://c.test/"\ntoken = "{SECRET}"',
        ".npmrc": f"registry=https://n.test/\n//n.test/:_authToken={SECRET}",
        ".config/pip/pip.conf": f"[global]\nindex-url = https://me:{SECRET}@p.test/simple",
        ".config/uv/uv.toml": f'[[index]]\nurl = "https://me:a@{SECRET}@u.test/simple"',
        ".m2/settings.xml": f"<settings><servers><server><password>{SECRET}</password></server></servers>"
        f"<profiles><profile><properties><gpg>{SECRET}</gpg></properties></profile></profiles></settings>",
    }
    plant(project.home, settings)
    (project.home / "bin/linked").symlink_to("../dotfiles/tool")
    (project.home / "bin/notes").symlink_to("../notes")
    project.use(
        *(project.home / one for one in folders),
        GOPROXY=f"https://me:{SECRET}@g.test,direct",
        HTTPS_PROXY=f"http://me:{SECRET}@proxy.test",
        UV_PUBLISH_TOKEN=SECRET,
    )
    look = f"{{ tool; linked; env; find {project.home} ~ ! -type d -exec cat {{}} +; true; }} 2>&1"
    seen = project.check(f"cat made; {look}", f"{look} > made")
    assert seen.startswith("ran\nran\n")
    assert "https://p.test/simple" in seen
    assert SECRET not in seen
    listed = str(list(describe_view(project.preparations.policy.toolchains)))
    assert all(
        one in listed for one in (".cargo/bin", "env/pip.conf", "GOPROXY", "https://n.test/", "proxy.test")
    )
    assert SECRET not in listed


def test_an_activated_environment_takes_packages_and_imports_the_project_from_the_checkout(project):
    clone = project.tree().clone
    environment = project.root / clone / ".venv"
    venv.create(environment, symlinks=True)
    [packages] = environment.glob("lib/*/site-packages")
    plant(packages, {"shop.pth": f"{clone}/src", "old.py": "print('old')"})
    plant(environment, {"bin/runner": f"#!{environment}/bin/python\nimport old, new, shop"})
    plant(environment.parent, {"bin/other": script("true"), "bin/task": "echo base"})
    project.use(environment / "bin", f"{clone}/bin", VIRTUAL_ENV=str(environment))
    project.world.edit({"src/shop.py": b"print('edited')\n", "bin/task": b"echo edited\n"})
    install = f"echo \"print('new')\" > $({PURELIB})/new.py"
    assert project.check("runner; . task", install).split() == ["old", "new", "edited", "edited"]
    assert not (packages / "new.py").exists()


@pytest.fixture
def activated(project):
    environment = project.home / "my env"
    venv.create(environment, symlinks=True)
    return environment


def test_a_copy_of_the_project_in_the_users_environment_is_not_imported(project, activated):
    [packages] = activated.glob("lib/*/site-packages")
    plant(packages, {"corp/other.py": "print('other')", "corp/shop/__init__.py": ""})
    project.use(activated / "bin", VIRTUAL_ENV=str(activated))
    imports = "python -c 'import corp.other, corp.shop'"
    assert project.check(imports, "true") == "other"
    clone = project.root / project.tree().clone
    installed = {
        "corp/shop/__pycache__/__init__.pyc": "",
        "shop-1.dist-info/direct_url.json": json.dumps({"url": clone.as_uri(), "dir_info": {}}),
        "shop-1.dist-info/RECORD": "corp/shop/__init__.py,,\n../../../bin/shop,,\n",
    }
    plant(packages, installed)
    assert "No module named 'corp.shop'" in project.check(f"! {imports}", "true")


def test_activating_again_changes_nothing_and_shows_no_secret(project, activated):
    plant(activated, dict.fromkeys(["bin/activate", "bin/postactivate"], script(f"export KEY={SECRET}")))
    project.use(activated / "bin", VIRTUAL_ENV=str(activated))
    look = f"grep -r {SECRET} ~ '{activated}'; . $VIRTUAL_ENV/bin/activate && echo active"
    assert project.check(look) == "active"


def test_rustup_does_not_try_to_write_to_its_home(project):
    plant(project.home, {"bin/rustup": script("echo $RUSTUP_AUTO_INSTALL"), ".rustup/settings.toml": ""})
    project.use(project.home / "bin")
    assert project.check("rustup") == "0"


@pytest.mark.parametrize("is_root", [False, True])
def test_tools_that_only_root_can_read_are_reported(project, activated, monkeypatch, is_root):
    monkeypatch.setattr(toolchains, "_runs_commands_as_nobody", lambda: is_root)
    activated.chmod(0o700)
    project.use(activated / "bin")
    assert (str(activated) in str(project.preparations.policy.toolchains.problems)) == is_root


def test_a_tool_from_a_snap_is_named_unless_another_installation_comes_first(tmp_path):
    plant(tmp_path, {"usr/bin/snap": script("false"), "own/bin/node": script("true")})
    snaps = tmp_path / "snap/bin"
    snaps.mkdir(parents=True)
    for name in ("go", "node", "node.npm", "firefox"):
        (snaps / name).symlink_to(tmp_path / "usr/bin/snap")
    (snaps / "npm").symlink_to("node.npm")
    found = toolchains.find_toolchains({"HOME": str(tmp_path), "PATH": f"{tmp_path}/own/bin:{snaps}"})
    [problem] = (problem for problem in found.problems if "snaps" in problem.cause)
    assert problem.cause.endswith(f": '{snaps}/go', '{snaps}/npm'")


def test_settings_add_paths_and_variables(project, monkeypatch):
    plant(project.home, {"sdk/data": "found"})
    monkeypatch.setenv("CONVOY_SANDBOX_PATHS", "~/sdk:~/absent")
    monkeypatch.setenv("CONVOY_SANDBOX_VARIABLES", "SDK, MODE=test")
    given = load_settings().sandbox
    project.use(
        settings={"paths": given.paths, "variables": given.variables}, SDK=f"{project.home}/sdk", OTHER="x"
    )
    assert project.check("echo $(cat $SDK/data) $MODE $OTHER") == "found test"
    assert "absent' does not exist" in project.preparations.policy.toolchains.problems[0].cause


@pytest.mark.parametrize(
    ("name", "value"),
    [("PATHS", "sdk"), ("PATHS", "/"), ("VARIABLES", "A B"), ("MIRRORS", f"me:{SECRET}@host")],
)
def test_a_malformed_setting_is_named(monkeypatch, name, value):
    monkeypatch.setenv(f"CONVOY_SANDBOX_{name}", value)
    with pytest.raises(BadInput, match=f"CONVOY_SANDBOX_{name}") as caught:
        load_settings()
    assert SECRET not in str(caught.value)


def test_nothing_of_the_hosts_proc_is_writable(project):
    # Hidden files are replaced by /dev/null, which `test -f` tells apart.
    find = "find /proc -path '/proc/[0-9]*' -prune -o -writable -exec test -f {} ';' -print"
    assert project.check(f"{find} 2>/dev/null; true") == ""


def test_the_input_of_prepare_and_of_the_check_is_no_pipe(project):
    probe = "stat -L -c %F /dev/stdin"
    assert project.check(f"cat ~/input; {probe}", f"{probe} > ~/input").splitlines() == 2 * [
        "character special file"
    ]


def test_the_standard_streams_can_be_opened_by_name(project):
    assert project.check("cat /dev/stdin && echo out > /dev/stdout && echo err > /dev/stderr") == "out\nerr"


@pytest.mark.parametrize("shows_all", [False, True])
def test_condas_records_are_hidden(project, shows_all):
    conda = project.home / "conda"
    records = ("conda-meta/state", "conda-meta/history", "conda-meta/tool-1.json")
    secrets = (*records, *(f"envs/shop/{name}" for name in records), ".condarc", "pkgs/urls.txt")
    plant(conda, {"envs/shop/bin/tool": script("echo built"), **dict.fromkeys(secrets, SECRET)})
    project.use(conda / "envs/shop/bin", settings={"paths": [str(conda)] * shows_all})
    look = f"tool && test -f {conda}/envs/shop/conda-meta/history && ! grep -r {SECRET} {conda}"
    assert project.check(look) == "built"


@pytest.mark.node
def test_node_sees_an_address_by_which_yarn_takes_the_machine_for_online(tmp_path):
    project = Project(tmp_path, {"a": b"a\n"})
    project.use(Path(shutil.which("node")).parent)
    script = "Object.values(os.networkInterfaces()).flat().map(one => one.address).join(` `)"
    assert set(project.check(f"node -p '{script}'").split()) - {"127.0.0.1", "::1"} == {"127.0.0.2"}
