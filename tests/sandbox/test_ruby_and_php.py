"""Bundler and Composer install from the user's mirrors, whose logins stay with the worker."""

import asyncio
import json
from unittest.mock import AsyncMock

import pytest
import trustme

from codeconvoy.workers.ecosystems.mirrors import WebOrigin
from codeconvoy.workers.sandbox.downloads import DownloadRules
from codeconvoy.workers.sandbox.toolchains.toolchains import find_toolchains
from codeconvoy.workers.sandbox.toolchains.web_access import WebAccess
from tests.support.servers.registry import LOGIN, PASSWORD, serve_registry
from tests.support.worlds.preparing import Project, plant

NO_PASSWORD = f"! env | grep {PASSWORD} && ! grep -r {PASSWORD} ~ ."
ARCHIVE = f"/repos/acme/dep/zipball/{'a' * 40}"


@pytest.fixture
def registry(tmp_path):
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "company.pem")
    with serve_registry(authority, login=LOGIN) as server:
        yield server


def composer_login(server):
    return json.dumps({"http-basic": {server: {"username": "me", "password": PASSWORD}}})


def assert_installs(project, registry, install, run, lock):
    """Install twice for a check with one download, and once as an agent, whose only edit is the lock file."""
    project.use(SSL_CERT_FILE=f"{project.root}/company.pem")
    assert project.check(f"{run} && {NO_PASSWORD}", install) == "installed"
    project.world.edit({"notes.txt": b"new"})
    assert project.check(run, install, inputs=("notes.txt",)) == "installed"
    assert len([path for _, path, _ in registry.requests if path.endswith((".gem", ".zip"))]) == 1
    agent = project.as_agent(f"{install} && {run} && {NO_PASSWORD}")
    assert agent.output.endswith("installed")
    assert [edit.path for edit in agent.made.edits] == [lock]


@pytest.mark.ruby
def test_bundler_installs_for_the_check_and_for_an_agent(tmp_path, registry):
    project = Project(tmp_path, {"Gemfile": f"source '{registry.url}/empty'\ngem 'dep'\n".encode()})
    source = f"{registry.url}/empty/".upper().replace(".", "__")
    config = f'---\nBUNDLE_MIRROR__{source}: "{registry.url}/repo"\nBUNDLE_127__0__0__2: "me:{PASSWORD}"\n'
    plant(project.home, {".bundle/config": config})
    assert_installs(project, registry, "bundle install", "bundle exec dep", "Gemfile.lock")


@pytest.mark.php
def test_composer_installs_for_the_check_and_for_an_agent(tmp_path, registry):
    manifest = {"require": {"acme/dep": "*", "ext-ctype": "*"}, "repositories": [{"packagist.org": False}]}
    project = Project(tmp_path, {"composer.json": json.dumps(manifest).encode()})
    config = {"repositories": [{"type": "composer", "url": f"{registry.url}/repo"}, {"packagist": False}]}
    login = composer_login(registry.url.removeprefix("https://"))
    plant(project.home / ".config/composer", {"config.json": json.dumps(config), "auth.json": login})
    assert_installs(project, registry, "composer install", "vendor/bin/dep", "composer.lock")


@pytest.mark.ruby
def test_the_users_gems_are_found_without_the_key_beside_them(tmp_path):
    project = Project(tmp_path, {"a.rb": b"require 'own'"})
    gems = project.home / ".gem"
    files = {
        "specifications/own-1.gemspec": "Gem::Specification.new('own', '1')",
        "gems/own-1/lib/own.rb": "puts 'found'",
        "credentials": PASSWORD,
    }
    plant(gems, files)
    project.use(GEM_HOME=str(gems))
    assert project.check(f"ruby a.rb && ! grep -r {PASSWORD} {gems}") == "found"


@pytest.mark.parametrize(
    "variables",
    [{"BUNDLE_MY___OWN__TEST": f"me:{PASSWORD}"}, {"COMPOSER_AUTH": composer_login("my-own.test")}],
)
def test_a_login_is_used_only_below_a_mirror_that_the_user_names(tmp_path, variables):
    environment = {"HOME": str(tmp_path), **variables}
    origin = WebOrigin.of("https://my-own.test")
    assert not find_toolchains(environment).web.is_mirror(origin)
    web = find_toolchains(environment, mirrors=[f"{origin}/r"]).web
    assert [web.authorization_for("GET", origin, path) for path in ("/r/dep", "/api")] == [LOGIN, ""]


def test_the_sources_of_gem_lose_their_logins(tmp_path):
    plant(tmp_path, {".gemrc": f":sources:\n- https://me:{PASSWORD}@m.test/r/\n:key: {PASSWORD}"})
    found = find_toolchains({"HOME": str(tmp_path)})
    assert found.settings_files[".gemrc"] == ":sources:\n- https://m.test/r/\n"
    assert found.web.authorization_for("GET", WebOrigin.of("https://m.test"), "/r/dep") == LOGIN


@pytest.mark.parametrize("name", [".bundle/config", ".gemrc", ".composer/auth.json"])
def test_malformed_settings_are_reported_without_their_text(tmp_path, name):
    plant(tmp_path, {name: f"{{{PASSWORD}"})
    [problem] = find_toolchains({"HOME": str(tmp_path)}).problems
    assert PASSWORD not in str(problem)


@pytest.mark.parametrize(
    ("method", "target", "is_enabled", "is_refused"),
    [
        ("GET", ARCHIVE, True, False),
        ("GET", ARCHIVE, False, True),
        ("POST", ARCHIVE, True, True),
        ("GET", f"{ARCHIVE}?a=b", True, True),
        ("GET", "/repos/acme/dep/issues", True, True),
    ],
)
def test_of_github_the_rules_allow_only_packagists_archives(method, target, is_enabled, is_refused):
    rules = DownloadRules(WebAccess(), AsyncMock(return_value=True), is_enabled=is_enabled)
    asyncio.run(rules.look_for_language(WebOrigin.of("https://api.github.com")))
    assert bool(rules.judge_request(method, WebOrigin.of("https://api.github.com"), target)) == is_refused
