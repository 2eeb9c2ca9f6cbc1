# The job of `make demo-large`. A relative repository path starts from this file's directory.
repository: docutils
goal: Modernise docutils for Python 3.9 and later
branch: convoy/modernise
files:
  - docutils/**/*.py
pipeline:
  # Rule-based agents: ruff's and libcst's rules, no model. Each is a role with a queue of its own.
  generate: [pyupgrade, isort, unused-imports, simplify, tidy]
  review: [lint-reviewer]
  test: [api-tester]
# All five edit each file at the same time, so their edits collide.
strategies: [three_way, rework, human]
human:
  # Nobody is asked in a demo: what rework can't reconcile, the first writer wins after these seconds.
  deadline_seconds: 10
  default: first_writer_wins
deadline_seconds: 600
