# The job of `make demo`. A relative repository path starts from this file's directory.
repository: simplejson
branch: convoy/modernise
tasks:
  - { role: ruff-upgrade, goal: Replace Python 2 idioms }
  - { role: ruff-simplify, goal: Simplify conditions }
  - { role: ruff-docstrings, goal: Tidy the docstrings }
  # This fix breaks the package: compat.py imports some names only so that other modules can use them.
  - { role: ruff-imports, goal: Remove unused imports }
check: python3 -B -m unittest
# Nobody is asked in a demo.
strategies: [three_way, structural, rework]
# A model could correct its mistake in another round, but ruff would only repeat it.
max_rounds: 1
deadline_seconds: 600
