# make help lists the targets. Each works alone on a fresh Debian 12 machine with Python 3.11 or newer.

PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
STAMP := $(VENV)/.requirements-installed

.DEFAULT_GOAL := help
.PHONY: help setup installed release lock run test test-stand-in test-released smoke test-python released proof proof-readme proof-clusters proof-search libraries check reference bench bench-peers bench-quick sim chaos chaos-mixes mishaps year fuzz mutants model

help:  ## this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  make %-14s %s\n", $$1, $$2}' Makefile

setup: $(STAMP)  ## virtual environment in .venv with everything that pip can bring

# Made anew only when the requirements change. A .venv without pip is one that Debian could not finish.
$(STAMP): requirements.lock
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { \
	  echo "super node needs Python 3.11 or newer, $(PYTHON) is older or missing; try: make PYTHON=python3.11 …" >&2; exit 1; }
	@$(PYTHON) -c 'import ensurepip, venv' 2>/dev/null || { \
	  echo "Python cannot make virtual environments here. On Debian: sudo apt-get install -y python3-venv" >&2; exit 1; }
	@echo "Installing the packages of requirements.lock into $(VENV): a minute or two, once."
	@test -x $(BIN)/pip || $(PYTHON) -m venv --clear $(VENV)
	$(BIN)/pip install --disable-pip-version-check -r requirements.lock
	@touch $@

lock:  ## requirements.lock anew: the newest versions that tests/requirements.txt allows, for every Python from 3.11 on
	directory=$$(mktemp -d) && trap 'rm -rf "$$directory"' EXIT && $(PYTHON) -m venv "$$directory" && \
	"$$directory/bin/pip" install --quiet --disable-pip-version-check uv && \
	"$$directory/bin/uv" pip compile --quiet --upgrade --universal --python-version 3.11 --no-annotate \
	  --custom-compile-command "make lock" --output-file requirements.lock tests/requirements.txt

run: setup  ## the demo: database, three nodes and a fleet of followers on this machine; Ctrl-C ends it
	$(BIN)/python super_node.py demo

# $(call pytest,WORKERS,MARKERS,PATHS[,PREFIX]): first the tests that measure real time, one by one, then the others in parallel.
define pytest
$(4) $(BIN)/python -m pytest -m "$(2) and alone" $(3)
$(4) $(BIN)/python -m pytest -m "$(2) and not alone" $(3) -n $(1) --dist loadfile --no-loadscope-reorder
endef

EXAMPLES ?= quick
# Many tests wait for real nodes, so there are more workers than cores.
test: setup  ## everything that a change can break; EXAMPLES=same tries four times as many generated inputs
	$(call pytest,6,not proof,--ignore tests/proof --ignore tests/released --hypothesis-profile $(EXAMPLES))

WITHOUT_TOOLS := env -u SUPER_NODE_REQUIRE_TOOLS PATH="$(abspath $(BIN))"
test-stand-in: setup  ## the tests that fall back to MongoDB's stand-in, with the optional programs hidden
	@test -x $(BIN)/secantusd-py || { echo "MongoDB's stand-in is not installed: it requires Python 3.13 or older" >&2; exit 1; }
	$(call pytest,4,stand_in,--ignore tests/proof --hypothesis-profile $(EXAMPLES),$(WITHOUT_TOOLS))

test-released: setup  ## the data, the interfaces and the jobs of every release still work
	$(BIN)/python -m pytest -n 2 tests/released

smoke: dist  ## install the wheel, and go from a sheet to a payment file through a killed leader
	$(BIN)/python -m pytest tests/proof/release/test_main_job.py -k wheel

test-python:  ## setup, the demo and what differs most between Pythons, with another one: PYTHON=python3.14
	directory=$$(mktemp -d) && trap 'rm -rf "$$directory"' EXIT && \
	PIP_QUIET=1 PIP_COMPILE=0 $(MAKE) setup VENV="$$directory" && \
	"$$directory/bin/python" -m pytest -n 2 --dist loadfile tests/demo/test_demo.py::test_a_secure_demo_in_a_terminal \
	  tests/security/test_pem.py tests/raft/storage/test_faults.py tests/raft/worker/test_child.py \
	  tests/checks/test_probe.py tests/ledger/test_versioned.py

released: setup  ## keep what this release stores and offers: every later one has to open and to offer it
	$(BIN)/python -m tests.released.commands
	$(BIN)/python -m tests.released.formats
	$(BIN)/python -m tests.released.surface
	$(BIN)/python -m tests.released.write
	$(BIN)/python -m tests.released.behavior

proof: release proof-readme proof-clusters libraries proof-search  ## the long evidence: packages, the README, clusters, libraries, search, newest Python
	PATH="$(CURDIR)/.libraries/languages/bin:$$PATH" $(MAKE) test-python PYTHON=python3

proof-readme: setup  ## `make run` and `make test` on an empty Debian system (root)
	$(BIN)/python -m pytest --capture=no tests/proof/test_readme.py

proof-clusters: setup installed  ## real clusters under faults, upgrades, installed nodes
	$(call pytest,3,proof,--ignore tests/proof/release --ignore tests/proof/libraries --ignore tests/proof/test_readme.py)

proof-search: setup  ## all generated inputs, 1,000 simulated schedules and the exhaustive search
	$(MAKE) test EXAMPLES=same
	$(BIN)/python -m tests.proof.model --jobs 2 --seconds 60
	$(BIN)/python -m tests.proof.simulation --seeds 1000

libraries: setup  ## test the pinned Redis libraries while the leader is killed; NEWEST=1: their newest releases
	$(BIN)/python -m tests.proof.libraries.installed $(if $(NEWEST),--newest)
	$(BIN)/python -m pytest tests/proof/libraries

check: setup  ## lint, format, types
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy

reference: setup  ## regenerate docs/reference/ from the code
	$(BIN)/python -m docs.generate

# The source package, and the wheel that pip builds from it, as it does for a user: compiled if there is a C compiler.
dist: $(STAMP) $(shell find * -type f \( -name '*.py' -o -name '*.c' -o -name '*.pth' \) ! -path 'tests/*' ! -path 'bench/*') \
      pyproject.toml requirements.txt config.yaml super_node/web/openapi.json $(wildcard super_node/web/static/* deploy/*) \
      $(shell find super_node/templates -type f)
	directory=$$(mktemp -d) && trap 'rm -rf "$$directory"' EXIT && export PIP_COMPILE=0 && \
	$(BIN)/python -m build --quiet --sdist --outdir "$$directory/dist" && \
	$(BIN)/pip wheel --quiet --disable-pip-version-check --no-cache-dir --no-deps --wheel-dir "$$directory/dist" "$$directory"/dist/*.tar.gz && \
	rm -rf dist *.egg-info && mv "$$directory/dist" dist

release: dist  ## source package and wheel in dist/; each way to install is tested in an empty environment
	$(BIN)/python -m pytest tests/proof/release
	@ls dist/*

INSTALLED := .venv-installed/bin/super-node
installed: $(INSTALLED)  ## the program as pip installs it, in .venv-installed
$(INSTALLED): dist
	$(PYTHON) -m venv --clear .venv-installed
	.venv-installed/bin/pip install --quiet --disable-pip-version-check --constraint requirements.lock dist/*.whl

# The previous release, 0.10.0, which the benchmarks run beside this one.
PREVIOUS := .venv-previous/bin/super-node
$(PREVIOUS):
	directory=$$(mktemp -d) && trap 'rm -rf "$$directory"' EXIT && git archive f283046f | tar -x -C "$$directory" && \
	$(PYTHON) -m venv --clear .venv-previous && \
	.venv-previous/bin/pip install --quiet --disable-pip-version-check --constraint requirements.lock "$$directory"

BENCH ?=
bench: bench-peers installed $(PREVIOUS)  ## all benchmarks, then docs/benchmarks.md: BENCH="--only million"
	$(BIN)/python -m bench --program $(INSTALLED) --against $(PREVIOUS) $(BENCH)

bench-quick: bench-peers installed  ## the five ratios to redis-server: BENCH="--against OTHER/super-node"
	$(BIN)/python -m bench --program $(INSTALLED) --only speed $(BENCH)

bench-peers: setup
	sh bench/install.sh

SEEDS ?= 20000
FIRST ?= 0
sim: setup  ## simulated clusters: SEEDS=20000 schedules of faults from FIRST=0 on, on all cores (JOBS=)
	$(BIN)/python -m tests.proof.simulation --first $(FIRST) --seeds $(SEEDS) $(if $(JOBS),--jobs $(JOBS))

MINUTES ?= 5
NODES ?= 3
FAULTS ?= all
chaos: setup  ## faults on a running cluster: MINUTES=5 NODES=3 FAULTS=all SEED= SECURE= (root: network namespaces, full disks)
	$(BIN)/python -m tests.proof.chaos --minutes $(MINUTES) --nodes $(NODES) --faults $(FAULTS) $(if $(SEED),--seed $(SEED)) $(if $(SECURE),--secure)

MIXES ?= all
chaos-mixes: setup  ## every mix of faults, one after the other: MINUTES=30 MIXES=all OUT=chaos-mixes SEED= SECURE= (root)
	$(BIN)/python -m tests.proof.chaos --mixes $(MIXES) --minutes $(MINUTES) --out $(or $(OUT),chaos-mixes) $(if $(SEED),--seed $(SEED)) $(if $(SECURE),--secure)

COUNT ?= 100
mishaps: setup  ## mishaps in random order, after each of which the cluster has to come back: COUNT=100 SEED= (root)
	$(BIN)/python -m tests.proof.mishaps --count $(COUNT) $(if $(SEED),--seed $(SEED))

YEAR ?=
year: setup  ## a node and mongod through twelve months under an injected clock; shorter: YEAR="--months 3 --services 30"
	@$(BIN)/python -m tests.proof.year $(YEAR)

RUNS ?= 1000000
TARGET ?= all
fuzz: setup  ## every parser and the client port with RUNS=1000000 inputs, guided by coverage (TARGET=all SEED=1)
	$(BIN)/python -m tests.proof.fuzz $(TARGET) --runs $(RUNS) --seed $(or $(SEED),1)

mutants: setup  ## known bugs put back: the suite must go red. In minutes: MUTANTS="--quick raft/core"
	$(BIN)/python -m tests.proof.mutants.run $(MUTANTS)

model: setup  ## exhaustive search of small scopes of the consensus core (SCOPES=… JOBS=1)
	$(BIN)/python -m tests.proof.model $(SCOPES) --jobs $(or $(JOBS),1)
