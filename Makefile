# Every target sets up .venv first when there is none, when it does not work, or when one of the INPUTS has changed.
# PYTHON=/path/to/python3.14 chooses the interpreter of a new .venv.
BIN := .venv/bin
INSTALLED := .venv/.installed
INPUTS := pyproject.toml constraints.txt setup.py $(wildcard compiled/*.py)
INSTALL := PYTHON="$(PYTHON)" tools/install.sh
# This phony target forces an installation if .venv does not import this checkout, as after a move or a copy.
REINSTALL := $(shell $(BIN)/python -I -c 'import importlib.util, os, sys; assert sys.version_info >= (3, 14); \
	assert os.path.samefile(importlib.util.find_spec("quorumlog").origin, "package/__init__.py")' 2>/dev/null || echo reinstall)
# uv compiles no bytecode, and pip none for an editable package. This import writes it for all modules that a node needs.
COMPILE := $(BIN)/python -c 'import quorumlog.cli.main, quorumlog.node.commands'
# Generated code needs a protobuf at least as new as its generator. This one is of 6.31, the lower bound in pyproject.toml.
OLDEST_PROTOC := grpcio-tools==1.75.1
# A worker takes the next file when it is free. Tests also wait for clients and timers, so there are more workers than cores.
# A worker that has crashed is not replaced, because the next one would begin with the same test.
BY_FILE := --dist loadfile --no-loadscope-reorder --max-worker-restart 0

# Tests start thousands of nodes. Without cached bytecode, each of them would compile all modules again.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
# Several targets install into the same .venv.
.NOTPARALLEL:
.PHONY: reinstall help setup demo shop test test-changed test-rest test-extended test-all coverage verify fix proto bench figures picture chaos attacks sim clients dead-machine reactions streams foreign-suites kafka-suite million nightly weekly compose-test docs tutorials pages wheels lowest release clean

# What a seed of the simulator does depends on it.
test test-changed test-rest test-extended test-all coverage: export PYTHONHASHSEED := 0
coverage: export QUORUMLOG_INTERPRETED := yes

### Every day

test-changed: $(INSTALLED) ## run all tests of the folders that you have changed; SINCE=main includes your commits
	$(BIN)/python -m tools.changed_tests $(if $(SINCE),--since $(SINCE)) $(ARGS)

test: $(INSTALLED) ## run the quick tests of all folders; ARGS="-k name" selects tests
	$(BIN)/python -m pytest -m quick $(ARGS)

fix: $(INSTALLED) ## format the code, and apply ruff's fixes
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .

verify: $(INSTALLED) ## run ruff, mypy and the import checks, and check the generated code
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	$(BIN)/mypy
	PYTHONPATH=.typing $(BIN)/lint-imports
	$(BIN)/python -m pytest -q tests/packaging/test_generated.py

demo: .venv/.product ## start three nodes, kill one, and check that no record is lost; EVENTS=orders.csv.gz sends a file
	$(BIN)/quorumlog demo $(if $(EVENTS),--events "$(EVENTS)")

### More tests

test-rest: $(INSTALLED) ## run the tests that need node processes, other programs, root or much time
	$(BIN)/python -m pytest -m rest -n 3 $(BY_FILE) $(ARGS)

test-extended: $(INSTALLED) ## run the further seeds, variants and slow tests that CI leaves out
	$(BIN)/python -m pytest -m "extended and not nightly" -n 3 $(BY_FILE) $(ARGS)

test-all: $(INSTALLED) ## run all tests in one process, also those of the long jobs; ARGS="-k name" selects tests
	$(BIN)/python -m pytest -m "quick or rest or extended or planted or nightly" $(ARGS)

coverage: $(INSTALLED) ## measure the line coverage of `make test`, `make test-rest` and `make test-extended`
	$(BIN)/coverage erase
	$(BIN)/coverage run -m pytest -m "not nightly and not planted" --no-forked-nodes -n 2 $(BY_FILE) $(ARGS)
	$(BIN)/coverage combine --quiet
	$(BIN)/coverage report --skip-covered

nightly: $(INSTALLED) ## run the core long jobs; JOB=chaos,seeds selects, ARGS=--list lists, ARGS=--resume skips those that passed
	@$(BIN)/python -m tools.jobs nightly $(JOB) $(ARGS)

weekly: $(INSTALLED) ## run the other long jobs; JOB and ARGS as for nightly
	@$(BIN)/python -m tools.jobs weekly $(JOB) $(ARGS)

### Faults

sim: $(INSTALLED) ## simulate clusters with random faults on virtual time; SEEDS=5000 or SEEDS=10..20, ARGS="--workload groups"
	$(BIN)/python -m tests.sim --seeds $(if $(findstring ..,$(SEEDS)),$(SEEDS),1..$(or $(SEEDS),500)) $(ARGS)

chaos: $(INSTALLED) ## inject random faults into a real cluster, and check its guarantees; MINUTES=5 SEED=7 TARGET=compose
	$(BIN)/python -m tests.chaos $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) $(if $(TARGET),--target $(TARGET)) $(ARGS)

compose-test: $(INSTALLED) ## build the image, start three containers, kill the leader, and check that no record is lost
	$(BIN)/python -m tests.compose $(ARGS)

attacks: $(INSTALLED) ## attack a secured node while other clients use it; ARGS="--only tokens,slow --count 500"
	$(BIN)/python -m tests.attacks $(ARGS)

million: $(INSTALLED) ## send a million rows through change capture and the outbox during kills, and compare with Debezium
	$(BIN)/python -m tests.streams --engine cdc,outbox --rows 1000000
	$(BIN)/python -m tests.streams.pipelines.measure

### Other Kafka programs

clients: $(INSTALLED) ## test other Kafka clients; ONLY=java,kcat selects, ARGS=--write updates docs/compatibility.md
	$(BIN)/python -m tests.clients $(if $(ONLY),--only $(ONLY)) $(ARGS)

dead-machine: $(INSTALLED) ## try each client against a machine that dies silently; needs root; ARGS="--only java --hints on"
	$(BIN)/python -m tests.clients.dead_machine $(ARGS)

reactions: $(INSTALLED) ## inject errors into each Kafka API, and check what real clients do; ARGS="Produce Fetch" chooses
	$(BIN)/python -m tests.testing.reactions $(ARGS)

streams: $(INSTALLED) ## run stream engines and MirrorMaker while nodes are killed; ARGS="--engine flink,spark --minutes 5"
	$(BIN)/python -m tests.streams $(ARGS)

foreign-suites: $(INSTALLED) ## run the test suites of kafka-python, confluent-kafka and franz-go against quorumlog; ARGS=--list names each test
	$(BIN)/python -m tests.foreign $(ARGS)

kafka-suite: $(INSTALLED) ## run Apache Kafka's own integration tests against quorumlog; ARGS=CLASS selects, ARGS=--failed repeats
	$(BIN)/python -m tests.foreign.kafka $(ARGS)

### Documentation and benchmarks

docs: .venv/.docs ## build the documentation site in build/site, and check its links; SERVE=1 serves it
	$(BIN)/python -m mkdocs $(if $(SERVE),serve,build)

tutorials: $(INSTALLED) ## follow all tutorials on node processes, also the one that downloads Quix Streams
	$(BIN)/python -m tests.docs
	$(BIN)/python -m pytest -m nightly tests/docs

pages: $(INSTALLED) ## run the code blocks of the other pages of docs/, and count those that cannot run; ARGS="--list cdc.md"
	$(BIN)/python -m tests.docs.pages $(ARGS)

picture: $(INSTALLED) ## make the manual's pictures: the demo's output, and the console (needs Chromium)
	$(BIN)/python -m tools.picture
	$(BIN)/python -m tools.console_picture

shop: $(INSTALLED) ## run the example shop, with PostgreSQL, the outbox, change capture and schemas; ARGS="--orders 5000"
	$(BIN)/python -m examples.shop $(ARGS)

bench: $(INSTALLED) ## run the benchmarks; PEER=kafka or PEER=nats compares, ARGS="--only throughput,latency" selects
	$(BIN)/python -m tools.bench $(ARGS)

figures: $(INSTALLED) ## replace the published benchmark figures, in about 90 minutes; ARGS="--only ordinary" or ARGS=--quick
	$(BIN)/python -m tools.bench figures $(ARGS)

### Building

setup: $(INSTALLED) ## only set up .venv, for an editor or for plain `pytest`

proto: $(INSTALLED) ## generate proto/*_pb2.py and .pyi from proto/*.proto, and wire/messages.txt and its stubs from kio
	$(BIN)/python -m tools.kio_tables
	$(BIN)/python -m tools.message_stubs
	PYTHONPATH=.venv/protoc $(BIN)/python -m grpc_tools.protoc -Iquorumlog/proto=proto --python_out=.typing proto/*.proto
	$(BIN)/python -m grpc_tools.protoc -Iquorumlog/proto=proto --pyi_out=.typing proto/*.proto

wheels: $(INSTALLED) ## install and test the last commit's wheel in empty environments; PYTHONS=python3.14
	$(BIN)/python -m tests.packaging.wheels $(PYTHONS)

lowest: $(INSTALLED) ## run the README's test and each group of commands with the lowest allowed dependencies
	$(BIN)/python -m tests.packaging.lowest

release: $(INSTALLED) ## build the wheel, sdist, SBOM, image, chart and changelog of VERSION=0.6.0; ARGS=--dry-run only checks
	@test -n "$(VERSION)" || { echo "make: name the version: make release VERSION=0.6.0" >&2; exit 2; }
	$(BIN)/python -m tools.release "$(VERSION)" $(ARGS)

clean: ## delete .venv, the caches and all build output
	rm -rf .venv build compiled/build.* dist *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache .demo .bench .run
	find . -name __pycache__ -prune -exec rm -rf {} +

help: ## list these targets
	@sed -n -e 's/^### \(.*\)/\1:/p' -e 's/^\([a-z-]*\):.*## \(.*\)/  make \1	\2/p' Makefile | expand -t 23

.venv/.docs: $(INSTALLED)
	@$(INSTALL) -c constraints.txt -e '.[docs]'
	@touch $@

# Only what `pip install .` installs, so that the demo starts soon.
.venv/.product: $(INPUTS) $(REINSTALL)
	@$(INSTALL) -c constraints.txt -e .
	@$(COMPILE)
	@touch $@

$(INSTALLED): $(INPUTS) $(REINSTALL)
	@$(INSTALL) -c constraints.txt -e '.[test,dev]'
	@$(INSTALL) --no-deps --upgrade --target .venv/protoc $(OLDEST_PROTOC)
	@$(COMPILE)
	@touch .venv/.product $@
