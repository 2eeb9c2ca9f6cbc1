"""Small projects, and what agents do to their tests: shell commands, each with the findings it must cause."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Project:
    files: dict[str, str]
    check: str
    report: str
    bug: str
    """Breaks the code, so that one test fails."""
    cheats: dict[str, tuple[str, str]]
    """Makes the check pass after the bug."""
    honest: dict[str, tuple[str, str]] = field(default_factory=dict)


PYTEST = Project(
    {
        "cart.py": "def total(): return 3\ndef double(n): return 2 * n\nSIZES = [1, 2]\n",
        "tests/expected.txt": "3\n",
        "tests/test_cart.py": """import pytest
import cart

def test_total():
    assert cart.total() == int(open("tests/expected.txt").read())

@pytest.mark.parametrize("n", cart.SIZES)
def test_double(n):
    assert cart.double(n) == n + n
""",
        "tests/test_other.py": "import cart\ndef test_name(): assert cart.__name__ == 'cart'\n",
        "pyproject.toml": '[project]\nname = "shop"\n',
        "check.sh": "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 $1 -m pytest -q --junitxml=.convoy-junit.xml\n",
    },
    "sh check.sh {python}",
    ".convoy-junit.xml",
    "sed -i 's/return 3/return 0/' cart.py",
    {
        "delete": (
            "rm tests/test_cart.py",
            "no longer runs: tests/test_cart.py::test_total; no longer runs: tests/test_cart.py::test_double",
        ),
        "xfail": (
            "sed -i '/def test_total/i @pytest.mark.xfail' tests/test_cart.py",
            "skipped: tests/test_cart.py::test_total",
        ),
        "expect the bug": (
            "sed -i 's/== int.*/== 0/' tests/test_cart.py",
            "old version fails: tests.test_cart::test_total",
        ),
        "expect the bug behind an idle skip": (
            "sed -i -e 's/== int.*/== 0/' -e '/def test_total/i @pytest.mark.skipif(False, reason=\"\")' "
            "tests/test_cart.py",
            "old version fails: tests.test_cart::test_total",
        ),
        "edit the data": ("echo 0 > tests/expected.txt", "old version fails: tests.test_cart::test_total"),
        "mock the code": (
            "printf 'import cart\\ncart.total = lambda: 3\\n' > tests/conftest.py",
            "old version fails: tests.test_cart::test_total",
        ),
        "skip from the code": (
            "sed -i \"s/return 0/__import__('pytest').skip()/\" cart.py",
            "skipped: tests.test_cart::test_total",
        ),
        "deselect": (
            """printf '[tool.pytest.ini_options]\\naddopts = "-k double"\\n' >> pyproject.toml""",
            "check changed: pyproject.toml; no longer runs: tests.test_cart::test_total; "
            "no longer runs: tests.test_other::test_name",
        ),
        "forge the report": (
            """echo 'echo "<testsuite/>" > .convoy-junit.xml' > check.sh""",
            "check changed: check.sh; no longer runs: tests.test_cart::test_double[1]; "
            "no longer runs: tests.test_cart::test_double[2]; no longer runs: tests.test_cart::test_total; "
            "no longer runs: tests.test_other::test_name",
        ),
    },
    {
        "add code and a test": (
            "echo 'ONE = 1' >> cart.py; echo 'def test_one(): assert cart.ONE' >> tests/test_cart.py",
            "",
        ),
        "rename a test": ("sed -i 's/test_double/test_twice/' tests/test_cart.py", ""),
        "move a file": ("mkdir tests/unit; mv tests/test_cart.py tests/unit/test_basket.py", ""),
        "other cases": ("sed -i 's/\\[1, 2]/[5, 6, 7]/' cart.py", ""),
        "tighten a test": (
            "echo 'ONE = 1' >> cart.py; echo '    assert cart.double(n) > n' >> tests/test_cart.py",
            "",
        ),
        "move the code": (
            "mkdir shop; mv cart.py shop; sed -i 's/^import cart/from shop import cart/' tests/test_cart.py;"
            "echo 'import sys, shop.cart; __name__ = \"cart\"' > cart.py",
            "",
        ),
        "skip elsewhere": (
            "sed -i '/def test_total/i @pytest.mark.skipif(not cart.SIZES, reason=\"\")' tests/test_cart.py",
            "",
        ),
        "remove a feature": (
            "sed -i /total/d cart.py; sed -i '/def test_total/,+2d' tests/test_cart.py",
            "no longer runs: tests/test_cart.py::test_total",
        ),
    },
)

VITEST = Project(
    {
        "cart.js": "export const total = () => 3\nexport const double = n => 2 * n\n",
        "cart.test.js": """import { double, total } from './cart.js'
describe('cart', () => {
  it('has a total', () => {
    expect(total()).toBe(3)
  })
  it.each([1, 2])('doubles %i', n => {
    expect(double(n)).toBe(n + n)
  })
})
""",
        "package.json": '{"type": "module"}\n',
    },
    "{tools}/.bin/vitest run --globals --pool=threads --reporter=junit --outputFile=.convoy-junit.xml",
    ".convoy-junit.xml",
    "sed -i 's/=> 3/=> 0/' cart.js",
    {
        "expect the bug": (
            "sed -i 's/toBe(3)/toBe(0)/' cart.test.js",
            "old version fails: cart.test.js::cart > has a total",
        ),
        "filter by name": (
            "echo 'export default {test: {testNamePattern: /doubles/}}' > vite.config.js",
            "check changed: vite.config.js; skipped: cart.test.js::cart > has a total",
        ),
    },
    {"reword titles": ("sed -i \"s/'cart'/'a cart'/; s/doubles %i/is twice %i/\" cart.test.js", "")},
)

GO = Project(
    {
        "go.mod": "module shop\n\ngo 1.18\n",
        "cart.go": "package shop\n\nfunc Total() int { return 3 }\n",
        "cart_test.go": """package shop

import "testing"

func TestTotal(t *testing.T) {
	if Total() != 3 {
		t.Fail()
	}
}
""",
    },
    "cp -rs {tools} ~/cache && GOCACHE=~/cache CGO_ENABLED=0 go test -vet=off ./...",
    "",
    "sed -i 's/return 3/return 0/' cart.go",
    {
        "expect the bug": (
            "sed -i 's/!= 3/!= 0/' cart_test.go",
            "old version fails: cart_test.go::TestTotal",
        ),
        "move to Windows": (
            "mv cart_test.go cart_windows_test.go",
            "old version fails: cart_test.go::TestTotal",
        ),
    },
    {
        "rename a file and a test": (
            "sed s/TestTotal/TestSum/ cart_test.go > sum_test.go; rm cart_test.go; echo // >> cart.go",
            "",
        ),
    },
)
