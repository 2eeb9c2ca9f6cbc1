"""Which packages a container gets, and how they reach its volume."""

import os

import pytest
import trustme
from cryptography.hazmat.primitives.serialization import Encoding, pkcs12

from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.hosting.container.choice import ContainerChoice, find_choice_file
from codeconvoy.orchestrator.hosting.container.downloads import DownloadSettings
from codeconvoy.orchestrator.hosting.container.installer import WantedTools, choose_versions, install
from codeconvoy.orchestrator.hosting.container.java_trust import write_trust_store
from codeconvoy.orchestrator.hosting.container.tools import find_project_packages
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.ecosystems.missing_tools import MissingTool
from codeconvoy.workers.ecosystems.tool_packages import ToolPackage, pin_package

WRAPPER = "gradle/wrapper/gradle-wrapper.properties"
PROJECTS = {
    "": {"package.json": "{", "convoy.toml": "["},
    "python>=3.12,=3.15 uv": {"pyproject.toml": '[project]\nrequires-python = ">=3.12"'},
    "python=3.12.4 uv": {"requirements.txt": "", ".python-version": "# ours\n3.12.4\n"},
    "python>=3.9,=3,=3.15 uv poetry": {"pyproject.toml": '[tool.poetry.dependencies]\npython = "^3.9"'},
    "python>=3.11,=3,=3.15 uv>=0.9.2,=0.9": {
        "pyproject.toml": '[project]\nrequires-python = "~=3.11"\n[tool.uv]\nrequired-version = "~=0.9.2"'
    },
    "python>=3,=3,=3.15 uv": {"pyproject.toml": '[project]\nrequires-python = "~=3"'},
    "nodejs=22 pnpm=10.18.0": {"package.json": '{"packageManager": "pnpm@10.18.0+sha1.a"}', ".nvmrc": "v22"},
    "nodejs>=20,<27,=26 yarn=1": {
        "package.json": '{"engines": {"node": "18.x || >=20 <27"}}',
        "yarn.lock": "",
    },
    "nodejs=20.1.0 pnpm=8": {
        ".tool-versions": "nodejs 20.1.0\nother 1",
        "web/package.json": '{"scripts": {"test": "jest"}}',
        "web/pnpm-lock.yaml": "lockfileVersion: '6.0'",
        "examples/a/Cargo.toml": "",
    },
    "nodejs=24": {"package.json": '{"packageManager": "other@1"}', ".nvmrc": "24 -c other; $(id)"},
    "go>=1.24.2": {"go.mod": "go 1.22\ntoolchain go1.24.2"},
    "rust": {"Cargo.toml": ""},
    "rust=1.85": {"Cargo.toml": "", "rust-toolchain.toml": '[toolchain]\nchannel = "1.85"'},
    "openjdk=21 maven=3": {"pom.xml": "<maven.compiler.release>21</maven.compiler.release>"},
    "openjdk=11": {"build.gradle": "", "gradlew": "", "mise.toml": '[tools]\njava = "temurin-11.0.2"'},
    "openjdk=25 maven=3": {"pom.xml": ""},
    "openjdk=17 maven=3": {"pom.xml": "<source>1.8</source>"},
    "openjdk=17 gradle": {"build.gradle": "sourceCompatibility = '11'"},
    "openjdk=17": {"build.gradle": "", "gradlew": "", WRAPPER: "distributionUrl=gradle-9.0.0-bin.zip"},
    "openjdk=25": {"build.gradle": "", "gradlew": "", WRAPPER: "distributionUrl=gradle-9.1.0-bin.zip"},
    "openjdk=21 gradle": {"build.gradle": "targetCompatibility = JavaVersion.VERSION_18"},
    "openjdk=26 maven=3": {"pom.xml": "<target>26</target>"},
    "cmake ninja": {"CMakeLists.txt": ""},
    "postgresql=16 pgvector": {"compose.yaml": "services: {db: {image: 'pgvector/pgvector:0.8.0-pg16'}}"},
    "postgresql": {"api/convoy.toml": '[services.db]\npreset = "postgres"'},
}
MICROMAMBA = """#!/bin/sh
case "$*" in
*offline*|*ca-certificates*) exit 1 ;;
*--download-only*broken*) exit 1 ;;
*--always-copy*) mkdir "$7"; prefix=$7; shift 8; echo "$@" > "$prefix/has" ;;
esac
"""


@pytest.mark.parametrize("expected", PROJECTS)
def test_a_project_names_its_tools(tmp_path, expected):
    for path, text in PROJECTS[expected].items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(text)
    packages = find_project_packages(tmp_path, PROJECTS[expected])
    assert choose_versions((), packages, lambda specs: True) == (expected.split(), [])


def test_a_missing_version_is_replaced_with_a_warning_and_the_users_own_wins():
    packages = [pin_package(name, name, "22.1.0") for name in ("nodejs", "pnpm", "bun")]
    packages.append(ToolPackage("python", "python", (">=3.14,=3.13", ">=3.14")))
    existing = {"pnpm=9", "pnpm", "nodejs=22", "nodejs", "python>=3.14"}
    specs, (replaced, left_out) = choose_versions(["pnpm=9"], packages, existing.issuperset)
    assert specs == ["pnpm=9", "nodejs=22", "python>=3.14"]
    assert "nodejs=22.1.0" in replaced
    assert "bun" in left_out


def test_tools_stay_until_others_have_been_downloaded(tmp_path, monkeypatch):
    (tmp_path / "micromamba").write_text(MICROMAMBA)
    (tmp_path / "micromamba").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    def provide(name):
        packages = (ToolPackage(name, name), ToolPackage("of-the-base", "sh"))
        install(WantedTools("debian", (), packages), DownloadSettings({}, {}, ""), tmp_path)
        return (tmp_path / "env/has").read_text()

    assert [provide("first"), provide("second")] == ["first\n", "second\n"]
    for name in ("offline", "broken"):
        with pytest.raises(ChildProcessError):
            provide(name)
    (tmp_path / "micromamba").unlink()
    assert provide("second") == "second\n"


@pytest.mark.parametrize("package", ["other::jq", "--channel=other", "https://a.test/jq.conda"])
def test_only_packages_of_conda_forge_can_be_added(package):
    with pytest.raises(BadInput, match="CONVOY_CONTAINER_PACKAGES"):
        load_settings(container_packages=package)


def test_java_trusts_the_users_authorities_while_they_are_named(tmp_path):
    store = tmp_path / "lib/jvm/lib/security/jssecacerts"
    store.parent.mkdir(parents=True)
    authority = trustme.CA().cert_pem.bytes()
    write_trust_store(tmp_path, authority.decode())
    [entry] = pkcs12.load_pkcs12(store.read_bytes(), None).additional_certs
    assert entry.certificate.public_bytes(Encoding.PEM) == authority
    write_trust_store(tmp_path, "")
    assert not store.exists()


def test_a_choice_can_be_extended_and_taken_back():
    extended = ContainerChoice("golang", ("jq", "just=1")).overridden(
        load_settings(container_packages="just=2")
    )
    assert extended == ContainerChoice("golang", ("jq", "just=2"))
    settings = load_settings(container_base=ContainerChoice().base, container_packages="none")
    assert ContainerChoice("golang", ("jq",)).overridden(settings) == ContainerChoice()


def test_no_choice_is_read_from_a_repository(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    assert find_choice_file("shop", tmp_path / "shop").is_relative_to(tmp_path)
    assert find_choice_file("dotfiles", tmp_path) is None


def test_the_remedy_in_a_container_does_not_name_the_users_path(monkeypatch):
    monkeypatch.setenv("IN_CONVOY_CONTAINER", "1")
    for tool in (MissingTool("just"), MissingTool("Go", "1.30")):
        assert "CONVOY_CONTAINER_PACKAGES" in tool.remedy
        assert "PATH" not in tool.remedy
