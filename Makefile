# Every target does its own set-up, in .venv, from the lock files. `make help` explains them.
PYTHON ?= python3
BROKER ?= auto
VENV := .venv
BIN := $(VENV)/bin
export PIP_DISABLE_PIP_VERSION_CHECK := 1
# Containers often set it. Each of a fleet's processes would then compile every module when it starts.
unexport PYTHONDONTWRITEBYTECODE
# Outside the clone, so that a new clone or worktree does not install a gigabyte again.
TOOLS := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/codeconvoy-tools
export PATH := $(PATH):$(TOOLS)
INSTALL := PYTHON="$(PYTHON)" TOOLS="$(TOOLS)" deploy/install-programs.sh
KAFKA_LOCK := orchestrator/hosting/local/kafka.lock
PACKAGES := schemas workers orchestrator
COMPILE := $(BIN)/pip-compile --quiet --generate-hashes --no-emit-index-url --no-emit-find-links \
	--strip-extras --allow-unsafe $(if $(UPGRADE),--upgrade)
# `timeout` ends a run that hangs outside of a test; pytest ends a test that hangs.
REAPED := timeout --foreground --kill-after 1m 2h $(BIN)/python -m tests.support.runner.reaper
# A file stays in one worker, so that its fixtures are made once.
# A test that kills its worker runs again in each new one, so only one worker is replaced.
PYTEST := $(REAPED) $(BIN)/pytest --dist loadfile --no-loadscope-reorder --max-worker-restart 1
CORES := $(shell nproc)
# Only the command line may leave tests out, not a variable of the environment.
ROTATE :=
SUITE :=

.DEFAULT_GOAL := help
.NOTPARALLEL:
.PHONY: help setup demo demo-large quick test test-all test-extended journeys newest-sdks programs services explore mutants agents soak bench picture reference schemas docs check lock clean

help: ## explain the targets
	@echo "codeconvoy: many coding agents on one repository, and no work is lost"
	@echo
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  make %-13s %s\n", $$1, $$2}' $(MAKEFILE_LIST)
	@echo
	@echo "Needs Python 3.15+ and make. Other programs are installed if they are missing: as root, or after asking."

setup: $(VENV)/.dev ## make .venv with everything, for work on the project

demo: $(VENV)/.runtime ## watch three scripted agents share one request, collide, and end with a green branch
	@$(INSTALL) bwrap
	@PATH="$(CURDIR)/$(BIN):$$PATH" sh docs/examples/demo.sh build/demo

demo-large: $(VENV)/.runtime ## make bulk edits in 116 files of docutils, in several minutes (BROKER=auto|embedded|kafka)
	@$(INSTALL) bwrap || echo "The demo goes on without running its tests."
	$(BIN)/python -m codeconvoy.orchestrator.ui.demo --broker $(BROKER)

quick: check ## run the checks, and the tests that need only Python and git
	$(PYTEST) -n $(CORES) -m 'not (extended or kafka or redis or sandbox)'
	@echo "Left to 'make test': the tests that need Kafka, Redis or a sandbox."

test: check ## run the checks, the fast tests, and a few jobs on a real Kafka, Redis and sandbox
	@$(INSTALL) bwrap
	$(PYTEST) -n $(CORES) -m 'not extended' --servers bundled
	@echo "Left to 'make test-all': the costly tests, further seeds, and the tests that need more programs."

test-all: programs test test-extended ## run every test

# Fleets wait for much of their time, so it takes three tests to keep two cores busy.
EXTENDED := $(PYTEST) -n $$((3 * $(CORES) / 2)) -m extended --servers system
test-extended: programs ## run the tests that `make test` leaves out (SUITE=e2e: one folder; ROTATE=COMMIT: those that CI requires)
	deploy/kafka/lock.sh | diff $(KAFKA_LOCK) -
	$(EXTENDED) $(if $(ROTATE),--rotate $(ROTATE)) $(SUITE:%=tests/%)

journeys: programs ## run the journeys that CI does not require, the changed ones first, for a limited time (MINUTES=10)
	$(EXTENDED) --rotate $(or $(ROTATE),$$(git rev-parse HEAD)) --optional --minutes $(or $(MINUTES),10)

newest-sdks: $(VENV)/.dev ## run the providers' tests with the newest anthropic and openai, which a plain install gets
	rm -rf build/sdks
	$(BIN)/python -m pip install --quiet --no-warn-conflicts --target build/sdks anthropic openai
	PYTHONPATH="$(CURDIR)/build/sdks" $(PYTEST) -n $(CORES) tests/unit/workers/llm

# `make test` uses the Valkey of the product's wheels, and `make test-extended` the system's Redis.
programs: $(VENV)/.dev ## install the outside programs that tests need
	@$(INSTALL) redis-server $$($(BIN)/python -m tests.support.runner.needs)

services: $(VENV)/.dev ## keep a Kafka and a Redis running for single tests
	@$(BIN)/python -m tests.serve

explore: $(VENV)/.dev ## run the property tests and the simulation with new seeds, until one fails (MINUTES=… SEED=…)
	@$(INSTALL) bwrap
	$(BIN)/python -m tests.explore $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED))

mutants: $(VENV)/.dev ## see whether tests notice faults in changed lines (BASE=… PATHS=…|costly COUNT=100|all SEED=0 AGAIN=1 TESTS=… CAP=… MINUTES=9)
	@$(REAPED) $(BIN)/python -m tests.mutants $(PATHS) $(if $(BASE),--base $(BASE)) $(if $(COUNT),--count $(COUNT)) \
		$(if $(SEED),--seed $(SEED)) $(if $(AGAIN),--again) $(if $(TESTS),--tests $(TESTS)) $(if $(CAP),--cap $(CAP)) \
		$(if $(MINUTES),--minutes $(MINUTES))

agents: $(VENV)/.dev ## run each further coding agent (OpenCode, Gemini CLI, Copilot, Aider) once: installs 1.5 GB
	@$(INSTALL) bwrap npm
	$(BIN)/pytest tests/agents

SOAK = $(BIN)/python -m tests.support.runner.reaper $(BIN)/python -m tests.soak $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED))
soak: $(VENV)/.dev ## strike a fleet at work with faults, and look for lost work (MINUTES=10 SEED=… BROKERS=1|3 SCALING=1 OWN_FLEET=1 OWNERS=1 HOSTS=1 TICKETS=1 TEAMS=1)
	@$(INSTALL) bwrap $(if $(SCALING)$(TICKETS),npm) $(if $(OWNERS)$(HOSTS)$(TEAMS),kcat) $(if $(HOSTS),prometheus) $(if $(TICKETS)$(TEAMS),gitea)
	$(SOAK) $(if $(BROKERS),--brokers $(BROKERS)) $(if $(SCALING),--scaling) $(if $(OWN_FLEET),--own-fleet) $(if $(OWNERS),--owners) $(if $(HOSTS),--hosts) $(if $(TICKETS),--tickets) $(if $(TEAMS),--teams)
	$(if $(BROKERS)$(SCALING)$(OWN_FLEET)$(OWNERS)$(HOSTS)$(TICKETS)$(TEAMS),,$(SOAK) --own-fleet)

bench: programs $(VENV)/.dev ## measure how fast it is, each figure beside its baseline (FIGURES="start landing" for some)
	@mkdir -p build
	$(BIN)/python -m tests.bench $(FIGURES) --lines build/bench.jsonl

picture: programs $(VENV)/.dev ## record the pictures of the manual: the terminal, the board, a ticket and the metrics
	$(BIN)/python -m tests.pictures.run
	$(BIN)/python -m tests.pictures.board
	$(BIN)/python -m tests.pictures.ticket
	$(BIN)/python -m tests.pictures.metrics

reference: $(VENV)/.dev ## renew the generated files: schemas/*.avsc, docs/asyncapi.yaml and the reference pages
	$(BIN)/python -m tests.support.avro_schemas
	$(BIN)/python -m tests.support.asyncapi
	$(BIN)/python -m tests.reference

schemas: reference ## record the current Avro schemas as a release, and show what has changed since the one before
	$(BIN)/python -m tests.support.released_schemas

docs: $(VENV)/.dev ## build the manual as a site with search, in build/site; a broken link fails it
	$(BIN)/mkdocs build --strict
	@echo "Read it with: $(BIN)/mkdocs serve"

check: $(VENV)/.dev .typeroot/codeconvoy ## run ruff, mypy and import-linter
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	$(BIN)/mypy $(PACKAGES:%=-p codeconvoy.%)
	$(BIN)/lint-imports

lock: $(VENV)/.dev ## bring the lock files in line with pyproject.toml and the pom (UPGRADE=1: newest versions)
	@$(INSTALL) mvn
	@mkdir -p build
	$(BIN)/python -c 'import tomllib; groups = tomllib.load(open("pyproject.toml", "rb"))["dependency-groups"]; \
		print(*groups["dev"], sep="\n")' > build/dev.in
	$(COMPILE) --extra aws --extra azure --extra google --extra otel --extra registry --all-build-deps -o requirements.lock pyproject.toml
	$(COMPILE) -o requirements-dev.lock requirements.lock build/dev.in
	deploy/kafka/lock.sh > build/kafka.lock
	mv build/kafka.lock $(KAFKA_LOCK)

clean: ## remove what these targets made in the clone
	rm -rf $(VENV) .typeroot build .convoy *.egg-info .mypy_cache .pytest_cache .ruff_cache .hypothesis \
		.import_linter_cache
	find $(PACKAGES) tests -name __pycache__ -type d -prune -exec rm -rf {} +

$(VENV)/bin/python:
	@$(INSTALL) git venv
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 15))' || { \
		echo "$$($(PYTHON) --version) is too old. Install Python 3.15+, or say make PYTHON=python3.15" >&2; exit 1; }
	$(PYTHON) -m venv $(VENV)

# The stamps: what was installed from which lock file.
$(VENV)/.runtime: requirements.lock pyproject.toml | $(VENV)/bin/python
	$(BIN)/python -m pip install --quiet --require-hashes --no-deps -r requirements.lock
	$(BIN)/python -m pip install --quiet --no-deps --no-build-isolation --no-index --editable .
	@touch $@

$(VENV)/.dev: requirements-dev.lock $(VENV)/.runtime
	$(BIN)/python -m pip install --quiet --require-hashes --no-deps -r requirements-dev.lock
	@touch $@

# mypy reads the packages under their installed names through these links.
.typeroot/codeconvoy:
	@mkdir -p $@
	@for name in $(PACKAGES); do ln -sfn ../../$$name $@/$$name; done
