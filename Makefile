# `make help` lists the targets. Each target works on a fresh Debian 12 machine with Python 3.14.5 or newer.

PYTHON ?= python3
STAND_IN_PYTHON ?= /usr/bin/python3
VENV := .venv
BIN := $(VENV)/bin
STAMP := $(VENV)/.requirements-installed
DEMO_STAMP := $(VENV)/.demo-requirements-installed
STAND_IN_STAMP := $(VENV)/.stand-in-tried
BUILD_STAMP := $(VENV)/.build-installed

# Container images often set this. Every node of the demo would then compile the program and its libraries.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
.PHONY: help setup installed release lock run test test-processes test-stand-in test-released smoke test-python released proof proof-readme proof-clusters proof-search libraries check reference bench bench-peers bench-quick sim chaos chaos-mixes mishaps year fuzz mutants model

help:  ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  make %-14s %s\n", $$1, $$2}' Makefile

setup: $(STAMP) $(STAND_IN_STAMP)  ## create .venv, and install all packages of requirements.lock

# Without python3-venv, Debian leaves a .venv that lacks pip, so that is recreated.
$(BIN)/pip:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 14, 5))' || { \
	  echo "super node needs Python 3.14.5 or newer, but $(PYTHON) is older or missing; try: make PYTHON=python3.15 …" >&2; exit 1; }
	@$(PYTHON) -c 'import ensurepip, venv' 2>/dev/null || { \
	  echo "Python cannot create virtual environments here. On Debian: sudo apt-get install -y python3-venv" >&2; exit 1; }
	$(PYTHON) -m venv --clear $(VENV)

# Each installation runs only when the lock changes. The full one includes the demo's.
# It collects the tests, or else every worker would compile the same modules at once. The tests report any error.
$(STAMP): requirements.lock | $(BIN)/pip
	@echo "Installing the packages of requirements.lock into $(VENV). The first run takes a minute or two."
	$(BIN)/pip install --disable-pip-version-check -r requirements.lock
	@echo "Byte-compiling the program and its tests."
	@$(BIN)/python -m pytest --collect-only $(SUITE) >/dev/null || true
	@touch $@ $(DEMO_STAMP)

# Python byte-compiles the few library modules that the demo imports, which is quicker than pip compiling all of them.
# The program is compiled while pip works.
$(DEMO_STAMP): requirements.lock | $(BIN)/pip
	@echo "Installing the demo's packages into $(VENV). This takes up to a minute, once."
	$(BIN)/python -m compileall -q super_node raft database & \
	$(BIN)/pip install --disable-pip-version-check --no-compile -c requirements.lock -r requirements.txt && wait
	@touch $@

# MongoDB's stand-in requires Python 3.10 to 3.13. Without it and mongod, the demo has no history, and some tests skip.
$(STAND_IN_STAMP): super_node/demo/requirements.lock | $(BIN)/pip
	@if $(STAND_IN_PYTHON) -c 'import sys; sys.exit(not (3, 10) <= sys.version_info < (3, 14))' 2>/dev/null; then \
	  echo "Installing MongoDB's stand-in into $(VENV)/stand-in." && \
	  $(STAND_IN_PYTHON) -m venv --clear --without-pip $(VENV)/stand-in && \
	  $(BIN)/pip --python $(VENV)/stand-in install --quiet --disable-pip-version-check --no-compile -r $< && \
	  ln -sf ../stand-in/bin/secantusd-py $(BIN)/; \
	fi
	@touch $@

# `make dist` needs only this package, so CI builds the wheel while it installs the others.
$(BUILD_STAMP): requirements.lock | $(BIN)/pip
	$(BIN)/pip install --quiet --disable-pip-version-check --no-compile -c requirements.lock build
	@touch $@

lock:  ## update the locks to the newest allowed versions
	directory=$$(mktemp -d) && trap 'rm -rf "$$directory"' EXIT && $(PYTHON) -m venv "$$directory" && \
	"$$directory/bin/pip" install --quiet --disable-pip-version-check uv && \
	"$$directory/bin/uv" pip compile --quiet --upgrade --universal --python-version 3.14 --no-annotate \
	  --custom-compile-command "make lock" --output-file requirements.lock tests/requirements.txt && \
	"$$directory/bin/uv" pip compile --quiet --upgrade --universal --python-version 3.10 --no-annotate \
	  --custom-compile-command "make lock" --output-file super_node/demo/requirements.lock super_node/demo/requirements.txt

run: $(DEMO_STAMP) $(if $(shell mongod --version 2>/dev/null),,$(STAND_IN_STAMP))  ## run the demo: a database, three nodes and a small fleet; Ctrl-C stops it
	$(BIN)/python super_node.py demo

# $(call pytest,WORKERS,MARKERS,PATHS) runs the tests that measure real time one by one, and then the others in parallel.
define pytest
$(BIN)/python -m pytest -m "$(2) and alone" $(3)
$(BIN)/python -m pytest -m "$(2) and not alone" $(3) -n $(1) --dist loadfile --no-loadscope-reorder
endef

EXAMPLES ?= few
SUITE := --ignore tests/proof --ignore tests/released --hypothesis-profile $(EXAMPLES)
QUICK_MARKERS := not proof and not process$(if $(filter few,$(EXAMPLES)), and not slow)
# Some tests wait for sockets and threads, so there are more workers than cores.
test: setup  ## run the tests that a change is likely to break; for more generated inputs: EXAMPLES=quick or same
	$(BIN)/python -m pytest -m "$(QUICK_MARKERS)" $(SUITE) -n 4 -p tests.scheduling --no-loadscope-reorder

test-processes: setup  ## run the tests that need several real processes: nodes, browsers and servers
	$(call pytest,4,process and not proof,$(SUITE))

WITHOUT_TOOLS := env -u SUPER_NODE_REQUIRE_TOOLS PATH="$(abspath $(BIN))"
test-stand-in: setup  ## run the tests that can use MongoDB's stand-in, with the optional programs hidden: TESTS=
	@test -x $(BIN)/secantusd-py || { echo "MongoDB's stand-in is not installed: STAND_IN_PYTHON must be Python 3.10 to 3.13" >&2; exit 1; }
	$(WITHOUT_TOOLS) $(BIN)/python -m pytest -m stand_in --ignore tests/proof --hypothesis-profile $(EXAMPLES) -n 3 --dist loadfile --no-loadscope-reorder $(TESTS)

test-released: setup  ## test that the data, interfaces and cron jobs of every release still work
	$(BIN)/python -m pytest -n 2 tests/released

smoke: setup dist dist-raft  ## install both wheels, and test the path from a sheet to a payment file, and the library's examples, while the leader is killed
	$(BIN)/python -m pytest $(addprefix tests/proof/release/,test_main_job.py test_guide.py test_examples.py test_library.py) -k wheel

test-python:  ## test the setup, the demo and version-sensitive code on another Python: PYTHON=python3.15
	directory=$$(mktemp -d) && trap 'rm -rf "$$directory"' EXIT && \
	PIP_QUIET=1 PIP_COMPILE=0 $(MAKE) setup VENV="$$directory" && \
	"$$directory/bin/python" -m pytest -n 2 --dist loadfile tests/demo/test_demo.py::test_a_secure_demo_in_a_terminal \
	  tests/security/test_pem.py tests/raft/storage/test_faults.py tests/raft/worker/test_child.py \
	  tests/raft/adapter/test_future.py tests/raft/adapter/test_gradual.py \
	  tests/checks/test_probe.py tests/ledger/test_versioned.py tests/test_main_job.py tests/released/test_logs.py

released: setup  ## record this release's data, formats, interfaces and behavior for test-released
	$(BIN)/python -m tests.released.commands
	$(BIN)/python -m tests.released.formats
	$(BIN)/python -m tests.released.surface
	$(BIN)/python -m tests.released.write
	$(BIN)/python -m tests.released.own_machine
	$(BIN)/python -m tests.released.behavior

proof: release proof-readme proof-clusters libraries proof-search test-stand-in  ## run the long tests: release, proof-*, libraries, test-stand-in and test-python
	PATH="$(CURDIR)/.libraries/languages/bin:$$PATH" $(MAKE) test-python PYTHON=python3

proof-readme: setup  ## run the README's commands on an empty Debian system (requires root)
	$(BIN)/python -m pytest --capture=no tests/proof/test_readme.py

proof-clusters: setup installed  ## test real clusters under faults, rolling upgrades, installed nodes and the tutorial
	$(call pytest,3,proof,--ignore tests/proof/release --ignore tests/proof/libraries --ignore tests/proof/test_readme.py)

proof-search: setup  ## run all generated inputs, 1,000 simulated schedules and the exhaustive search
	$(MAKE) test test-processes EXAMPLES=same
	$(BIN)/python -m tests.proof.model --jobs 2 --seconds 60
	$(BIN)/python -m tests.proof.simulation --seeds 1000

libraries: setup  ## test the pinned Redis libraries while the leader is killed; NEWEST=1 tests their newest releases
	$(BIN)/python -m tests.proof.libraries.installed $(if $(NEWEST),--newest)
	$(BIN)/python -m pytest tests/proof/libraries

check: setup  ## run the linter, the format check and the type check
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy

reference: setup  ## regenerate docs/reference/ from the code
	$(BIN)/python -m docs.generate

# $(call build,FOLDER) builds the source package, and then the wheel from it, as pip does for a user: in an environment
# without our libraries. The wheel is compiled if there is a C compiler.
define build
directory=$$(mktemp -d) && trap 'rm -rf "$$directory" $(1)/*.egg-info' EXIT && export PIP_COMPILE=0 && \
$(BIN)/python -m build --quiet --sdist --outdir "$$directory/dist" $(1) && \
$(BIN)/python -m venv --without-pip "$$directory/empty" && \
$(BIN)/pip --python "$$directory/empty" wheel --quiet --disable-pip-version-check --no-cache-dir --no-deps --wheel-dir "$$directory/dist" "$$directory"/dist/*.tar.gz && \
rm -rf $@ && mv "$$directory/dist" $@
endef

dist: $(BUILD_STAMP) $(shell find * -type f \( -name '*.py' -o -name '*.c' \) ! -path 'tests/*' ! -path 'bench/*') \
      pyproject.toml requirements.txt config.yaml super_node/web/openapi.json $(wildcard super_node/web/static/* deploy/*) \
      $(shell find super_node/templates -type f)
	$(call build,.)

dist-raft: $(BUILD_STAMP) $(shell find raft -type f ! -name '*.pyc')
	$(call build,raft)

release: setup dist dist-raft  ## build super node in dist/ and the library in dist-raft/, and test each installation method
	$(BIN)/python -m pytest tests/proof/release
	@ls dist/* dist-raft/*

INSTALLED := .venv-installed/bin/super-node
installed: $(INSTALLED)  ## install the wheel into .venv-installed
$(INSTALLED): dist
	$(PYTHON) -m venv --clear .venv-installed
	.venv-installed/bin/pip install --quiet --disable-pip-version-check --constraint requirements.lock dist/*.whl

# The previous release, 0.13.0, which the benchmarks run beside this one. It compiles only once its libraries are installed.
PREVIOUS_COMMIT ?= 02189d34
PREVIOUS_VENV := .venv-previous/$(PREVIOUS_COMMIT)
PREVIOUS := $(PREVIOUS_VENV)/bin/super-node
$(PREVIOUS):
	directory=$$(mktemp -d) && trap 'rm -rf "$$directory"' EXIT && git archive $(PREVIOUS_COMMIT) | tar -x -C "$$directory" && \
	$(PYTHON) -m venv --clear $(PREVIOUS_VENV) && \
	$(PREVIOUS_VENV)/bin/pip install --quiet --disable-pip-version-check --constraint "$$directory/requirements.lock" -r "$$directory/requirements.txt" && \
	$(PREVIOUS_VENV)/bin/pip install --quiet --disable-pip-version-check --constraint "$$directory/requirements.lock" "$$directory"

BENCH ?=
bench: bench-peers installed $(PREVIOUS)  ## run all benchmarks, and write docs/benchmarks.md; to select one: BENCH="--only million"
	$(BIN)/python -m bench --program $(INSTALLED) --against $(PREVIOUS) --against-commit $(PREVIOUS_COMMIT) $(BENCH)

bench-quick: bench-peers installed  ## compare the throughput with redis-server; to add a build: BENCH="--against OTHER/super-node"
	$(BIN)/python -m bench --program $(INSTALLED) --only speed $(BENCH)

bench-peers: setup
	sh bench/install.sh

SEEDS ?= 20000
FIRST ?= 0
sim: setup  ## simulate clusters under faults: SEEDS=20000 FIRST=0 JOBS= (default: all cores) ADAPTER= (1: only a user's StateMachine)
	$(BIN)/python -m tests.proof.simulation --first $(FIRST) --seeds $(SEEDS) $(if $(JOBS),--jobs $(JOBS)) $(if $(ADAPTER),--adapter)

MINUTES ?= 5
NODES ?= 3
FAULTS ?= all
chaos: setup  ## inject faults into a real cluster: MINUTES=5 NODES=3 FAULTS=all SEED= SECURE= OLDER= MACHINE= ROWS= SERVE= (requires root)
	$(BIN)/python -m tests.proof.chaos --minutes $(MINUTES) --nodes $(NODES) --faults $(FAULTS) $(if $(SEED),--seed $(SEED)) $(if $(SECURE),--secure) $(if $(OLDER),--older $(OLDER)) $(if $(MACHINE),--machine) $(if $(ROWS),--rows $(ROWS)) $(if $(SERVE),--serve)

MIXES ?= all
chaos-mixes: setup  ## run each mix of faults in sequence: MINUTES=30 MIXES=all OUT=chaos-mixes SEED= SECURE= (requires root)
	$(BIN)/python -m tests.proof.chaos --mixes $(MIXES) --minutes $(MINUTES) --out $(or $(OUT),chaos-mixes) $(if $(SEED),--seed $(SEED)) $(if $(SECURE),--secure)

COUNT ?= 100
mishaps: setup  ## test the recovery from failure scenarios in random order: COUNT=100 SEED= (requires root)
	$(BIN)/python -m tests.proof.mishaps --count $(COUNT) $(if $(SEED),--seed $(SEED))

YEAR ?=
year: setup  ## run twelve months under an injected clock, with and without MongoDB; shorter: YEAR="--only mail --months 3 --services 30"
	@$(BIN)/python -m tests.proof.year $(YEAR)

RUNS ?= 1000000
TARGET ?= all
fuzz: setup  ## fuzz every parser and the client port: RUNS=1000000 TARGET=all SEED=1
	$(BIN)/python -m tests.proof.fuzz $(TARGET) --runs $(RUNS) --seed $(or $(SEED),1)

mutants: setup  ## inject known bugs, which the tests must detect; for a short run: MUTANTS="--quick raft/core"
	$(BIN)/python -m tests.proof.mutants.run $(MUTANTS)

model: setup  ## check every order of events in small clusters of the Raft core: SCOPES= JOBS=1
	$(BIN)/python -m tests.proof.model $(SCOPES) --jobs $(or $(JOBS),1)
