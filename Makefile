# Every target sets up .venv first when there is none, or when pyproject.toml or constraints.txt changed.
PYTHON ?= python3
BIN := .venv/bin
INSTALLED := .venv/.installed
INSTALL := PYTHON="$(PYTHON)" tools/install.sh
# Generated code needs a protobuf at least as new as its generator. This one is of 4.25, the lower bound in pyproject.toml.
# It has no wheel from Python 3.13 on, so `make proto` needs an earlier Python.
OLDEST_PROTOC := grpcio-tools==1.62.3
# A worker takes the next file when it is free. Tests also wait for clients and timers, so they get more workers than two
# cores would need: six for the quick ones, and three for the others, which start up to five nodes each.
BY_FILE := --dist loadfile --no-loadscope-reorder

# Tests start thousands of nodes. Without cached bytecode, each of them would compile all modules again.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
# Several targets install into the same .venv.
.NOTPARALLEL:
.PHONY: help demo shop test test-rest test-all coverage verify fix proto bench figures picture chaos attacks sim clients dead-machine reactions streams foreign-suites kafka-suite million nightly weekly compose-test docs tutorials pages wheels lowest release clean

help: ## say what can be made
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/make \1	\2/p' Makefile | expand -t 20

demo: .venv/.product ## three nodes, a stream of orders, kill -9 in the middle, nothing lost; EVENTS=path.csv.gz streams a file
	$(BIN)/quorumlog demo $(if $(EVENTS),--events "$(EVENTS)")

shop: $(INSTALLED) ## a shop on PostgreSQL and its services: outbox, change capture, schemas, a rewind; ARGS="--orders 5000"
	$(BIN)/python -m examples.shop $(ARGS)

# What a seed of the simulator does depends on it.
test test-rest test-all coverage: export PYTHONHASHSEED := 0

test: $(INSTALLED) ## run the tests that need only Python, in a few minutes; ARGS="-k name" chooses
	$(BIN)/python -m pytest -m quick -n 6 $(BY_FILE) $(ARGS)

test-rest: $(INSTALLED) ## run the tests that need node processes, other programs, root or much time
	$(BIN)/python -m pytest -m rest -n 3 $(BY_FILE) $(ARGS)

test-all: $(INSTALLED) ## run all tests; ARGS="-k name" chooses
	$(BIN)/python -m pytest $(ARGS)

coverage: $(INSTALLED) ## count the product's lines that `make test` and `make test-rest` run; needs Python 3.12 or later
	$(BIN)/coverage erase
	$(BIN)/coverage run -m pytest -m "not nightly" -n 2 $(BY_FILE) $(ARGS)
	$(BIN)/coverage combine --quiet
	$(BIN)/coverage report --skip-covered

verify: $(INSTALLED) ## judge style, types, import floors and generated code; writes nothing
	$(BIN)/ruff check --no-cache .
	$(BIN)/ruff format --check --no-cache .
	$(BIN)/mypy --cache-dir=/dev/null -p quorumlog -p examples.shop -p tools
	PYTHONPATH=.typing $(BIN)/lint-imports --no-cache
	$(BIN)/python -B -m pytest -q -p no:cacheprovider tests/packaging/test_generated.py

fix: $(INSTALLED) ## tidy what can be tidied mechanically
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .

proto: $(INSTALLED) ## generate proto/*_pb2.py and .pyi from proto/*.proto, and wire/messages.txt and its stubs from kio
	@test -d .venv/protoc || { echo "make: proto needs Python 3.11 or 3.12: make clean proto PYTHON=python3.12" >&2; exit 1; }
	$(BIN)/python -m tools.kio_tables
	$(BIN)/python -m tools.message_stubs
	PYTHONPATH=.venv/protoc $(BIN)/python -m grpc_tools.protoc -Iquorumlog/proto=proto --python_out=.typing proto/*.proto
	$(BIN)/python -m grpc_tools.protoc -Iquorumlog/proto=proto --pyi_out=.typing proto/*.proto

bench: $(INSTALLED) ## measure and print; PEER=kafka or PEER=nats beside that system, ARGS="--only throughput,latency"
	$(BIN)/python -m tools.bench $(ARGS)

figures: $(INSTALLED) ## measure beside Kafka for about 80 minutes, and publish; ARGS="--only ordinary" is a part, ARGS=--quick a smoke run
	$(BIN)/python -m tools.bench figures $(ARGS)

picture: $(INSTALLED) ## make the manual's pictures: the demo's output, and the console (needs Chromium)
	$(BIN)/python -m tools.picture
	$(BIN)/python -m tools.console_picture

chaos: $(INSTALLED) ## a cluster under drawn faults, its promises checked; MINUTES=5 SEED=7 TARGET=compose
	$(BIN)/python -m tests.chaos $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) $(if $(TARGET),--target $(TARGET)) $(ARGS)

attacks: $(INSTALLED) ## attack a secured node while other clients use it; ARGS="--only tokens,slow --count 500"
	$(BIN)/python -m tests.attacks $(ARGS)

sim: $(INSTALLED) ## whole clusters on virtual time, faults drawn from SEEDS=5000 seeds (or A..B); ARGS="--workload groups"
	$(BIN)/python -m tests.sim --seeds $(if $(findstring ..,$(SEEDS)),$(SEEDS),1..$(or $(SEEDS),500)) $(ARGS)

clients: $(INSTALLED) ## what other programs that speak Kafka can do here; ONLY=java,kcat chooses, ARGS=--write writes docs/compatibility.md
	$(BIN)/python -m tests.clients $(if $(ONLY),--only $(ONLY)) $(ARGS)

dead-machine: $(INSTALLED) ## try each client against a machine that dies silently; needs root; ARGS="--only java --hints on"
	$(BIN)/python -m tests.clients.dead_machine $(ARGS)

reactions: $(INSTALLED) ## inject errors into each Kafka API, and check what real clients do; ARGS="Produce Fetch" chooses
	$(BIN)/python -m tests.testing.reactions $(ARGS)

streams: $(INSTALLED) ## stream engines and Kafka's copier work while nodes are killed; ARGS="--engine flink,spark --minutes 5 --seed 7"
	$(BIN)/python -m tests.streams $(ARGS)

foreign-suites: $(INSTALLED) ## run the test suites of kafka-python, confluent-kafka and franz-go against quorumlog; ARGS=--list names each test
	$(BIN)/python -m tests.foreign $(ARGS)

kafka-suite: $(INSTALLED) ## run Apache Kafka's own integration tests against quorumlog; ARGS=CLASS selects, ARGS=--failed repeats
	$(BIN)/python -m tests.foreign.kafka $(ARGS)

million: $(INSTALLED) ## a million rows through change capture and the outbox while everything is killed; then beside Debezium
	$(BIN)/python -m tests.streams --engine cdc,outbox --rows 1000000
	$(BIN)/python -m tests.streams.pipelines.measure

nightly: $(INSTALLED) ## the core long jobs; JOB=chaos,seeds chooses among all long jobs, ARGS=--list names them
	@$(BIN)/python -m tools.jobs nightly $(JOB) $(ARGS)

weekly: $(INSTALLED) ## the other long jobs; JOB and ARGS as for nightly
	@$(BIN)/python -m tools.jobs weekly $(JOB) $(ARGS)

compose-test: $(INSTALLED) ## build the image, run three containers, kill the leader's, lose nothing
	$(BIN)/python -m tests.compose $(ARGS)

docs: .venv/.docs ## the documentation as a site in build/site; a broken link fails; SERVE=1 serves it
	$(BIN)/python -m mkdocs $(if $(SERVE),serve,build)

tutorials: $(INSTALLED) ## follow all tutorials on node processes, also the one that downloads Quix Streams
	$(BIN)/python -m tests.docs
	$(BIN)/python -m pytest -m nightly tests/docs

pages: $(INSTALLED) ## run the code blocks of the other pages of docs/, and count those that cannot run; ARGS="--list cdc.md"
	$(BIN)/python -m tests.docs.pages $(ARGS)

wheels: $(INSTALLED) ## try the last commit's wheel in empty environments; PYTHONS="python3.12 python3.13"
	$(BIN)/python -m tests.packaging.wheels $(PYTHONS)

lowest: $(INSTALLED) ## run the README's test and each group of commands with the lowest allowed dependencies
	$(BIN)/python -m tests.packaging.lowest

release: $(INSTALLED) ## wheel, sdist, SBOM, image, chart and changelog of VERSION=0.6.0; ARGS=--dry-run only checks (docs/development/releases.md)
	@test -n "$(VERSION)" || { echo "make: name the version: make release VERSION=0.6.0" >&2; exit 2; }
	$(BIN)/python -m tools.release "$(VERSION)" $(ARGS)

clean: ## remove what make made, .venv included
	rm -rf .venv build dist *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache .demo .bench .run
	find . -name __pycache__ -prune -exec rm -rf {} +

.venv/.docs: $(INSTALLED)
	@$(INSTALL) -c constraints.txt -e '.[docs]'
	@touch $@

# Only what `pip install .` installs, so that the demo starts soon.
.venv/.product: pyproject.toml constraints.txt
	@$(INSTALL) -c constraints.txt -e .
	@touch $@

$(INSTALLED): pyproject.toml constraints.txt
	@$(INSTALL) -c constraints.txt -e '.[test,dev]'
	@$(BIN)/python -c 'import sys; sys.exit(sys.version_info < (3, 13))' || $(INSTALL) --no-deps --upgrade --target .venv/protoc $(OLDEST_PROTOC)
	@touch .venv/.product $@
