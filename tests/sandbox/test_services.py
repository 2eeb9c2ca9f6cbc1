"""A job's services in real sandboxes."""

import asyncio
import shlex
import sys
from contextlib import suppress
from dataclasses import replace

import pytest

from codeconvoy.schemas.errors import ServiceFailed, Unavailable
from codeconvoy.schemas.parts.services import ServiceSpec
from codeconvoy.workers.checks.runs.project_sandbox import ProjectSandbox
from codeconvoy.workers.sandbox import sandbox as sandbox_module
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.limits import FOR_CHECKOUTS
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import open_sandbox
from codeconvoy.workers.sandbox.services import running as services_module
from codeconvoy.workers.sandbox.services.ready_made import MAX_SERVICES
from codeconvoy.workers.sandbox.services.running import SandboxServices
from codeconvoy.workers.sandbox.toolchains.shared_files import SharedFile
from codeconvoy.workers.sandbox.toolchains.toolchains import Toolchains
from codeconvoy.workers.waiting.backoff import pause_after
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.sandboxed import run_sandboxed

LIMITS = replace(FOR_CHECKOUTS, wall_seconds=WAIT_SECONDS)
UNTIL_STOPPED = ServiceSpec(
    start="echo $$ >> /tmp/starts; until rm /tmp/stop 2>/dev/null; do sleep 0.1; done; echo bye; exit 3",
    ready="test -s /tmp/starts",
)


def python(code):
    return shlex.join([sys.executable, "-c", code])


def beside(command, services, limits=LIMITS, **options):
    return run_sandboxed(command, None, limits, services=services, **options)


def output(command, services):
    outcome = asyncio.run(beside(command, services))
    assert outcome.exit_code == 0, outcome
    return outcome.output


def test_the_input_of_a_service_is_no_pipe():
    service = ServiceSpec(
        start="stat -L -c %F /dev/stdin > /tmp/input; sleep 600", ready="test -s /tmp/input"
    )
    assert output("cat /tmp/input", {"probe": service}) == "character special file"


@pytest.mark.postgres
def test_each_sandbox_has_a_postgres_of_its_own_on_the_same_port():
    service = ServiceSpec(variables={"POSTGRES_USER": "o'brien", "POSTGRES_DB": 'my "shop"'})
    sql = "create table t (); select current_user, current_database(), inet_server_port()"
    command = f"psql -Atqc '{sql}' && psql $DATABASE_URL -Atc 'select count(*) from t'"

    async def together():
        return await asyncio.gather(*(beside(command, {"postgres": service}) for _ in range(2)))

    for outcome in asyncio.run(together()):
        assert outcome.output.splitlines() == ['o\'brien|my "shop"|5432', "0"]


@pytest.mark.postgres
def test_postgres_follows_the_url_of_the_project_and_is_found_by_its_name():
    service = ServiceSpec(preset="postgres", variables={"TEST_DB": "postgres://ann:secret@db:5544/tests"})
    assert output("psql $TEST_DB -Atc 'select current_user'", {"db": service}) == "ann"


@pytest.mark.postgres
def test_postgres_accepts_the_logins_of_the_project_and_of_its_shared_files():
    dotenv = b"""export DBUSER=ann\nDB_NAME="shop"\nREPORTS=postgres://bob:pw@localhost/sums?sslmode=disable
SQL_USER=pg_reserved\nPGDATABASE=template1\nBROKEN=postgres://a:[b@localhost/c\n"""
    files = (SharedFile("/home/ann/env", ".env", dotenv), SharedFile("/other/.env", "", b"DB_USER=eve"))
    sql = (
        "select usename from pg_user union select datname from pg_database where not datistemplate order by 1"
    )
    services = {"postgres": ServiceSpec(variables={"TEST_DB_NAME": "tests"})}
    policy = SandboxPolicy(Toolchains(shared_files=files))
    outcome = asyncio.run(beside(f"psql -U ann shop -Atc '{sql}'", services, policy=policy))
    assert outcome.output.split() == ["ann", "bob", "postgres", "shop", "sums", "tests"]


@pytest.mark.mariadb
def test_mariadb_has_the_projects_databases_and_takes_any_login():
    variables = {"TEST_URL": "mysql2://ann:secret@mysql:3307/my-shop", "DB_DATABASE": "other"}
    sql = "create table t (a text); insert into t values (database()); select a, charset(a), @@port from t"
    by_name = f"mariadb -h mysql -u ann -pany my-shop -Nse '{sql}'"
    by_usual_socket = "env -i $(which mariadb) -u root other -Nse 'select database()'"
    command = f"{by_name} && {by_usual_socket} && echo $DATABASE_URL"
    printed = output(command, {"mysql": ServiceSpec(variables=variables)})
    assert printed.split() == ["my-shop", "utf8mb4", "3307", "other", "mysql://ann@127.0.0.1:3307/my-shop"]


def test_redis_takes_the_port_and_the_password_of_its_url():
    service = ServiceSpec(variables={"CACHE": "redis://:p%40ss@localhost:6400/1"})
    code = """
import os, redis
client = redis.from_url(os.environ["REDIS_URL"])
print(client.incr("n"), client.config_get("port")["port"], client.config_get("requirepass")["requirepass"])
"""
    assert output(python(code), {"redis": service}) == "1 6400 p@ss"


def test_services_start_in_their_order_and_may_leave_a_daemon():
    daemon = "(echo {0} >> /tmp/order; exec sleep 1000) &"
    services = {
        f"s{n}": ServiceSpec(start=daemon.format(n), ready=f"grep {n} /tmp/order")
        for n in reversed(range(MAX_SERVICES))
    }
    outcome = asyncio.run(beside("cat /tmp/order; exit 5", services))
    assert (outcome.exit_code, outcome.output.split()) == (5, ["7", "6", "5", "4", "3", "2", "1", "0"])


@pytest.mark.parametrize(
    ("end", "status"),
    [("exit 4", 4), ("true", 0), ("exit 137", "137 (killed by SIGKILL, perhaps for lack of memory)")],
)
def test_a_service_that_ends_early_is_reported_with_its_log_and_nothing_runs(end, status):
    log = CommandLog()
    service = ServiceSpec(start=f"echo no licence; {end}", ready="false")
    with pytest.raises(ServiceFailed) as raised:
        asyncio.run(beside("echo ran", {"db": service}, log=log))
    assert raised.value.reason == (
        f"service 'db' has ended with exit status {status} before it was ready. Its log:\nno licence"
    )
    assert b"no licence" in log.content()
    assert b"echo ran" not in log.content()


def test_the_wait_for_a_service_ends(clock):
    async def start():
        async with await open_sandbox(LIMITS) as sandbox:
            services = {"db": ServiceSpec(start="sleep 1000", ready="false")}
            starting = SandboxServices(sandbox, services, CommandLog()).start()
            await clock.expiring(services_module.READY_SECONDS, starting)

    with pytest.raises(ServiceFailed, match="'db' was not ready after 120 s"):
        asyncio.run(start())


def test_a_command_that_fails_after_its_service_has_ended_counts_as_not_executed():
    server = python("import socket; socket.create_server(('', 7000)).accept(); exit('out of disk')")
    service = ServiceSpec(start=f"exec flock /tmp/lock {server}", ready="grep -q :1B58 /proc/net/tcp")
    client = python("import socket; socket.create_connection(('localhost', 7000))")
    with pytest.raises(ServiceFailed, match=r"while it was in use\. Its log:\nout of disk"):
        asyncio.run(beside(f"{client}; flock /tmp/lock false", {"db": service}))


def test_a_service_outlasts_the_programs_of_an_agent_and_is_restarted(clock):
    log = CommandLog()

    async def work():
        async with await open_sandbox(LIMITS) as sandbox:

            async def turn(line):
                return (await ProjectSandbox(sandbox, LIMITS, log).run(line)).output

            servers = SandboxServices(sandbox, {"db": UNTIL_STOPPED}, log)
            await servers.start()
            await turn("true")
            await servers.verify()
            assert await turn("grep -ls 'tmp/sto[p]' /proc/[0-9]*/cmdline") == ""  # so `pkill` misses it
            async with servers.restarting():
                await turn("touch /tmp/stop")
                until_check, until_restart = (pause_after(n, services_module.WATCH_SECONDS) for n in (1, 2))
                await clock.expiring(until_check, clock.until(lambda: b"bye" in log.content()))
                clock.advance(until_restart)
                return await turn("until [ $(wc -l < /tmp/starts) = 2 ]; do sleep 0.1; done; echo again")

    assert asyncio.run(work()) == "again"
    assert b"exit status 3 while it was in use]\nbye" in log.content()


def test_what_a_service_writes_to_the_checkout_stays_with_it():
    service = ServiceSpec(
        start="cp a.txt /tmp/seen; echo x | tee a.txt dump; sleep 1000", ready="test -s dump"
    )
    outcome = asyncio.run(
        run_sandboxed(
            "ls; cat a.txt /tmp/seen",
            lambda checkout: (checkout / "a.txt").write_text("old\n"),
            LIMITS,
            services={"db": service},
        )
    )
    assert outcome.output.split() == ["a.txt", "old", "old"]


def test_services_count_against_the_memory_of_their_sandbox():
    hold = "import os, time; held = b'x' * 120_000_000; open('/tmp/{}', 'w'); "
    server = python(hold.format("held") + "time.sleep(1000)")
    service = ServiceSpec(start=f"exec flock /tmp/lock {server}", ready="test -e /tmp/held")
    limits = replace(LIMITS, memory_bytes=200_000_000)
    # A cgroup may kill either of the two. Without one, the launcher polls, and may be late.
    outlive_service = "os.system('flock -w 60 /tmp/lock true'); time.sleep(2)"
    command = f"{python(hold.format('too') + outlive_service)}; exit 9"
    assert asyncio.run(beside(command, {}, limits)).exit_code == 9
    command = command.replace("; exit 9", " && exit 9")
    with suppress(ServiceFailed):
        assert asyncio.run(beside(command, {"db": service}, limits)).exit_code != 9


def test_variables_are_set_only_inside_the_sandbox():
    """Each program that starts with this variable complains, so the launcher and bubblewrap would, too."""
    service = ServiceSpec(start="sleep 1000", ready="true", variables={"LD_PRELOAD": "/no/such.so"})
    assert output("true", {"db": service}).count("/no/such.so") == 1


def test_without_a_sandbox_no_service_starts(monkeypatch):
    def unavailable():
        raise Unavailable("Sandbox", "there is none", "")

    monkeypatch.setattr(sandbox_module, "bubblewrap", unavailable)
    with pytest.raises(ServiceFailed, match="no loopback of its own"):
        asyncio.run(beside("true", {"db": UNTIL_STOPPED}, policy=SandboxPolicy(unsandboxed=True)))
