"""A user tries a result in Chromium, and its application tries to get at the board."""

import re
import signal
import sys
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect

from tests.support.processes.browser import chromium, inspect, opened, printed_link
from tests.support.processes.command_line import Command
from tests.support.processes.fleets import until
from tests.support.processes.own_fleet import WAIT_SECONDS, own_fleet
from tests.support.samples.git_repos import commit
from tests.support.samples.web_app import APP

pytestmark = [pytest.mark.agents, pytest.mark.browser, pytest.mark.journey]

HOSTILE_SCRIPT = """async ({ board, action, cookie }) => {
  const { hostname } = new URL(board);
  const blind = { mode: "no-cors", credentials: "include" };
  const read = [document.cookie, document.referrer, String(opener ?? "")];
  for (const forged of [`${cookie}=x; Path=/`, `${cookie}=x; Path=/; Domain=${hostname}`]) {
    document.cookie = forged;
    for (const host of [location.hostname, hostname])
      await fetch(`http://${host}:${location.port}/?${encodeURIComponent(forged)}`, blind).catch(() => {});
  }
  read.push(await fetch(board, { credentials: "include" }).then((answer) => answer.text(), () => ""));
  await fetch(action, { method: "POST", ...blind }).catch(() => {});
  const frame = Object.assign(document.createElement("iframe"), { src: board });
  await new Promise((loaded) => { frame.onload = loaded; document.body.append(frame); });
  await navigator.serviceWorker.register("/worker.js", { scope: "/results/" });
  return read.join("");
}"""
SEND_FORM = """(action) =>
  document.body.appendChild(Object.assign(document.createElement("form"), { method: "post", action }))
    .submit()
"""


@pytest.fixture
def fleet(tmp_path):
    with own_fleet(tmp_path, SHOP_KEY="not-for-the-application") as fleet:
        fleet.git("config", "user.name", "Ann")
        fleet.git("config", "user.email", "ann@example.org")
        commit(
            fleet.repo,
            {"app.py": APP, ".gitignore": b".env\n", "convoy.toml": b'agent = "script"\ncheck = "true"\n'},
        )
        board = Command(fleet.repo, ["board"], fleet.environment)
        try:
            fleet.link = printed_link(board)
            fleet.board = board
            yield fleet
        finally:
            board.kill()
            fleet.convoy("down")


def run(fleet, script):
    done = fleet.convoy("run", f"RUN {script}")
    assert done.returncode == 0, done.stdout + done.stderr
    return re.search(r"convoy open (\w+)", done.stdout + done.stderr)[1]


def open_application(page):
    with page.context.expect_page() as tab:
        page.get_by_role("link", name="Open the application").click()
    expect(tab.value.locator("body")).to_have_text("first")
    return tab.value


def assert_board_is_out_of_reach(page):
    [login] = page.context.cookies(page.url)
    app = open_application(page)
    link = app.url
    stop = f"{page.url}/preview/stop"
    assert app.evaluate(HOSTILE_SCRIPT, {"board": page.url, "action": stop, "cookie": login["name"]}) == ""
    assert app.frames[1].locator("#content").count() == 0
    with app.expect_navigation() as sent:
        app.evaluate(SEND_FORM, stop)
    assert sent.value.status == 403
    # Here the browser does send the login to the application's port.
    lured = app.goto(f"http://{urlsplit(page.url).hostname}:{urlsplit(link).port}/")
    assert login["value"] in lured.request.all_headers()["cookie"]
    assert lured.status == 403
    seen = app.goto(f"{link}seen").text()
    assert f"{login['name']}=x" in seen
    assert login["value"] not in seen
    assert "not-for-the-application" not in seen
    assert page.context.cookies(page.url) == [login]
    page.reload()
    expect(page.get_by_role("link", name="Open the application")).to_have_attribute("href", link)


def test_from_no_start_command_to_apply(fleet):
    job = run(fleet, """echo first > page; echo 'start = "exit 9"' >> convoy.toml""")
    assert urlsplit(fleet.link).netloc in fleet.convoy("status", "-o", "json").stdout
    link = fleet.link.replace("/?", f"/results/{job}?")
    (fleet.repo / ".env").write_text("KEY=made-up\n")
    with chromium() as browser, opened(browser, link) as page:
        field = page.get_by_label("The command that starts")
        field.fill("cat .env missing.py")
        field.press("Control+Enter")
        expect(page.locator("#preview-output pre")).to_contain_text("No such file")
        expect(page.locator("#preview .error")).to_be_visible()
        inspect(page, "preview")
        page.get_by_role("button", name="Restart with .env").click()
        expect(page.locator("#preview-output pre")).to_contain_text("KEY=made-up")
        expect(page.locator("#preview .error")).to_be_visible()
        field.fill(f"{sys.executable} app.py localhost 5000")
        field.press("Control+Enter")
        assert_board_is_out_of_reach(page)
        with opened(browser, link.replace("127.0.0.1", "localhost")) as by_name:
            assert_board_is_out_of_reach(by_name)

        app = open_application(page)
        run(fleet, "echo second > page")
        until(
            lambda: app.evaluate("fetch('/').then((r) => r.text(), String)") == "second\n",
            "it follows",
            WAIT_SECONDS,
        )
        page.reload()
        page.get_by_role("button", name="Apply to main").click()
        expect(page.locator(".applied")).to_be_visible()
        assert fleet.git("status", "--porcelain") == ""
        assert (fleet.repo / "page").read_text() == "second\n"
        assert fleet.convoy("shell", "--start").returncode == 9

        fleet.board.signal(signal.SIGTERM)
        assert fleet.board.end().returncode == 0
