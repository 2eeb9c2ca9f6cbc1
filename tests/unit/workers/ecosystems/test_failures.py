"""Messages that show a broken environment, and those that only quote one."""

import pytest

from codeconvoy.workers.checks.diagnosis import diagnose_check, remedy_for_prepare
from codeconvoy.workers.checks.runs.causes import find_cause
from codeconvoy.workers.ecosystems.failures import SYMPTOMS, Fault, find_symptom

PYTEST = """=== FAILURES ===
___ test_retry ___
    server = Mock(side_effect=OSError("Connection refused"))
E   {error}
--- Captured log call ---
ERROR    shop:retry.py:9 Connection refused
=== short test summary info ===
1 failed in 0.1s
"""


@pytest.mark.parametrize(
    ("output", "thing"),
    [
        (PYTEST.format(error="redis.ConnectionError: Error 111 connecting. Connection refused."), "a server"),
        (
            PYTEST.format(error="TypeError: x") + "curl: (7) Failed to connect to localhost port 80",
            "a server",
        ),
        (
            'OperationalError: connection to server on socket "/run/.s.PGSQL.5432" failed: No such file',
            "a server",
        ),
        ("  error: 'connect ECONNREFUSED 127.0.0.1:5432'", "a server"),
        ("    db_test.go:12: dial tcp 127.0.0.1:6379: connect: connection refused", "a server"),
        ("a_test.go:9: dial tcp: lookup shop.example on [::1]:53: read: connection refused", "the network"),
        (
            "socket.gaierror: [Errno -3] Temporary failure in name resolution\n1 failed, 80 passed",
            "the network",
        ),
        ("ImproperlyConfigured: Set the SECRET_KEY environment variable", "the variable SECRET_KEY"),
        ("error: Environment variable not found: DATABASE_URL.", "the variable DATABASE_URL"),
        ("Error: Missing required environment variable: TOKEN", "the variable TOKEN"),
        ("panic: SHOP_URL must be set", "the variable SHOP_URL"),
        (PYTEST.format(error="TypeError: x"), None),
        (PYTEST.format(error="assert 'timeout' == 'Connection refused'"), None),
        ("ok 1 - retries on ECONNREFUSED\nnot ok 2 - adds", None),
        ("not ok 1 - retries on ECONNREFUSED\nTypeError: x", None),
        ("✕ reports connection refused (3 ms)\n● client reports connection refused\nTypeError: x", None),
        ("FAIL  a.test.js > stops if API_KEY is not set\nTypeError: x", None),
        ("WARNING: SENTRY_DSN is not set\nTypeError: x", None),
        ("test_db (a.T.test_db) ... skipped 'DATABASE_URL is not set'\nTypeError: x", None),
    ],
)
def test_what_a_check_lacks(output, thing):
    lack = find_symptom(Fault.ENVIRONMENT, output)
    assert (lack and lack.need) == thing


def test_a_python_without_its_venv_package_is_named():
    output = """The virtual environment was not created successfully because ensurepip is not
available.  On Debian/Ubuntu systems, you need to install the python3-venv
package using the following command.

    apt install python3.11-venv

Failing command: /checkout/.venv/bin/python3
"""
    assert find_cause(output).endswith("because ensurepip is not available.")
    assert "install python3-venv" in remedy_for_prepare("python3 -m venv .venv", output)


def test_the_table_stays_short():
    assert len(SYMPTOMS) <= 15


@pytest.mark.parametrize(
    "output",
    [
        "\u2009ECONNRESET\u2009 request to https://mirror.invalid/a.tgz failed, reason: socket hang up",
        "npm error code ETIMEDOUT",
        "curl: (56) Recv failure: Connection reset by peer",
        "ReadTimeoutError: HTTPSConnectionPool(host='mirror.invalid', port=443): Read timed out.",
    ],
)
def test_a_lost_connection_points_to_the_network_only_in_prepare(output):
    assert "network" in remedy_for_prepare("sh install.sh", output)
    assert "network" not in diagnose_check("sh test.sh", 1, output).remedy
