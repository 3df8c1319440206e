SHELL := /bin/bash
.SHELLFLAGS := -o pipefail -ec
.DEFAULT_GOAL := help

# Without paths in what it compiles, Go's cache also serves another checkout, such as that of CI.
# Data for debuggers takes a tenth of the compiler's time, and tests and releases are linked without it.
BUILDFLAGS := -trimpath -gcflags=all=-dwarf=false
export GOFLAGS := $(filter-out $(BUILDFLAGS),$(shell go env GOFLAGS)) $(BUILDFLAGS)

BIN       := bin/pegasus
VERSION   := $(shell deploy/dist/version)
LDFLAGS    = -X main.buildVersion=$(VERSION)
# Profile-guided optimization recompiles every package, so only releases and benchmarks use it.
PGO       := off
dist bench-headline: PGO := deploy/dist/cpu.pprof
# The commit of AGAINST is built without it, so this one is too.
bench: PGO = $(if $(AGAINST),off,deploy/dist/cpu.pprof)
# Flags of `make test`. Many tests wait, so more packages run at once than there are cores; `make test-all` vets.
TESTFLAGS ?= -p 6 -vet=off
# The commit or branch whose difference from this tree `make test-affected` tests.
SINCE     ?= main
# Where `make dist` writes, and for which architectures (empty: all).
DIST      ?= dist
ARCHES    ?=
# How long each fuzz target runs.
FUZZTIME  ?= 1m
# How long torture breaks things.
MINUTES   ?= 20
# How often bench-failover kills a leader.
TRIES     ?= 100
# How many seeds `make sim`, `make sim-links` and `make promises` run, from which on; and how many of each `make soak`. The seed is torture's as well.
SEEDS     ?= 1000
SEED      ?= 1
SOAKSEEDS ?= 5000
LINKSEEDS ?= 1000
# Whether `make sim-links` splits tables: splits, light-splits, or empty for no.
PROFILE   ?=
# How many steps `make topologies` takes with three clusters.
DEPTH     ?= 1
VERIFYROWS ?= 10000000
# How often `make soak` pauses and kills each broker of a real Kafka.
KAFKAROUNDS ?= 10
# Which planted faults `make mutants` tries (empty: all).
MUTANTS   ?=
# Flags for `pegasus bench`, such as BENCH="--clients 2048".
BENCH     ?=
# What `make bench` measures: rows of docs/benchmarks.md (empty: all), runs of each system, seconds of a run, kills of the row failover.
ROWS      ?=
PAIRS     ?= 3
SECONDS   ?= 5s
FAILOVERS ?= 25
# A commit or a binary to alternate with, in place of each row's other system. That, or RECORD=false, leaves the docs unchanged.
AGAINST   ?=
RECORD    ?= true
# More flags of `compare run` for it, such as COMPARE="--port 22000", or COMPARE="--data 1GiB" for smaller backups, restores and bulk loads.
COMPARE   ?=
# How much data `make drill` loads, and more flags for it, such as DRILL="-dir /mnt/big".
SIZE      ?= 1GiB
DRILL     ?=
# The job that `make demo-spark` shows.
SPARKJOB  := mvn -q -B -ntp -f spark/pom.xml test -Dtest=RoundTripTest -Dsurefire.failIfNoSpecifiedTests=false -Dpegasus.from={backups} -Dpegasus.to={set}

.PHONY: help
help: ## list the targets
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/\1\t\2/p' $(MAKEFILE_LIST) | while IFS=$$'\t' read -r name what; do printf '  make %-14s %s\n' "$$name" "$$what"; done

.PHONY: demo
demo: ## run a tour with two clusters in one process; leaves nothing behind
	go run -ldflags '$(LDFLAGS)' ./cmd/pegasus demo

# The HDFS is one of this machine; its folder is that of the run, so that others are left alone.
.PHONY: demo-spark
demo-spark: ## move rows from one cluster through HDFS and Spark into another; needs a JDK and Maven
	@dir=$$(mktemp -d); services() { go run ./deploy/dev/services/cmd -dir $$dir/services -brokers 0 "$$@" >$$dir/out || { cat $$dir/out; return 1; }; }; \
	trap 'services down; rm -rf $$dir' EXIT; \
	echo "starting an HDFS; the first time its jars and those of Spark are fetched, some 500 MB"; \
	services up; source $$dir/services/addresses.env; \
	go run -ldflags '$(LDFLAGS)' ./cmd/pegasus demo spark --remote $$HDFS_URL/tmp -- $(SPARKJOB)

.PHONY: build
build: ## build bin/pegasus
	go build -pgo=$(PGO) -ldflags '$(LDFLAGS)' -o $(BIN) ./cmd/pegasus

.PHONY: pgo
pgo: cluster-up ## record the CPU profile by which releases and benchmarks are optimized
	deploy/dist/profile

.PHONY: spark
spark: ## build the Spark connector: spark/connector/target/pegasus-spark.jar
	mvn -q -B -ntp -f spark/pom.xml -pl connector package

.PHONY: dist
dist: ## build archives, Debian packages, the Spark jar and checksums into dist/ (ARCHES="amd64 arm64")
	VERSION='$(VERSION)' ARCHES='$(ARCHES)' PGO='$(PGO)' deploy/dist/build release '$(DIST)'

# Tests choose their tier themselves: see docs/testing.md.
# go test prints nothing while it compiles, so the server is built first. Fewer garbage collections save a fifth of that time.
# The tests in core and test wait longest, and so start first.
.PHONY: test
test: export GOGC ?= 400
test: ## go test ./...: unit tests, short simulations and a few scenarios with real processes; needs only Go
	@echo "building the server"; go run -v -exec true ./cmd/pegasus 2>&1 | { n=0; while read -r line; do \
		if [[ $$line == *' '* ]]; then echo "$$line"; elif ((++n % 50 == 0)); then echo "compiled $$n packages"; fi; done; }
	go test $(TESTFLAGS) ./core/... ./test/... ./...
	@echo "passed; make test-all runs the linters, the race detector and the tests that need more than Go"

.PHONY: test-all
test-all: release-tools ## the linters and the slow tests too, with the race detector and real services; installs the tools
	$(call suite)

.PHONY: test-affected
test-affected: release-tools ## make test-all for the packages that the changes since SINCE (default main) affect
	$(call suite,-since '$(SINCE)')

# A failed test does not hide what the linters find.
suite = @status=0; go run ./test/suite $(1) || status=1; \
	$(MAKE) --no-print-directory --keep-going --jobs 3 --output-sync format lint lint-python lint-shell lint-js compare; \
	[ $$status = 0 ] || { echo "tests have failed: see above"; exit 1; }

# Earlier names.
.PHONY: quick test-variants test-release
quick: test
test-variants test-release: test-all

.PHONY: check
check: format layers lint ## only gofmt, the layers, vet and staticcheck

.PHONY: format
format:
	@unformatted=$$(gofmt -l */ *.go); if [ -n "$$unformatted" ]; then echo "run gofmt -w on:"; echo "$$unformatted"; exit 1; fi

.PHONY: vet
vet:
	go vet -tags release,soak ./...

.PHONY: lint
lint: vet ## vet and staticcheck
	go vet -C test/compare .
	go tool staticcheck -tags release,soak ./...

# The folders of fixtures beside the script are named like the packages that it imports.
PYTHON_SOURCE := bulkload/rowfile/testdata/generate.py
PYTHON_TESTS  := test/redis/testdata/client.py test/redis/testdata/libraries.py test/redis/testdata/feature_store.py cmd/internal/cli/scenarios/testdata/smoke.py \
	test/redis/testdata/models.py $(wildcard test/redis/testdata/generated_*.py)
PYTHON_DOCS   := $(wildcard docs/examples/*/*.py deploy/site/*.py)
PYTHON_TOOLS  := .cache/python-lint

.PHONY: lint-python
lint-python: tools ## ruff and mypy, in a virtual environment
	@[ -x $(PYTHON_TOOLS)/bin/mypy ] || { python3 -m venv $(PYTHON_TOOLS) && $(PYTHON_TOOLS)/bin/pip -q install ruff==0.17.8 mypy==2.5.0; }
	$(PYTHON_TOOLS)/bin/ruff check --no-cache --target-version py314 --line-length 120 $(PYTHON_SOURCE) $(PYTHON_TESTS) $(PYTHON_DOCS)
	$(PYTHON_TOOLS)/bin/mypy --cache-dir /dev/null --no-namespace-packages --ignore-missing-imports --disallow-untyped-defs $(PYTHON_SOURCE) $(PYTHON_DOCS)

.PHONY: lint-shell
lint-shell: tools ## shellcheck
	shellcheck deploy/dev/tools deploy/dist/build deploy/dist/profile deploy/dist/version deploy/dist/debian/p* internal/server/console/lint/lint.sh \
		docs/examples/setup.sh docs/examples/*/run

.PHONY: lint-js
lint-js: tools ## prettier, tsc and eslint on the console and the examples
	internal/server/console/lint/lint.sh

.PHONY: layers
layers: ## check the import rules of docs/architecture.md
	go test -count=1 -run 'Layers|Planted' .

.PHONY: tools
tools: ## install what most slow tests need besides Go
	@deploy/dev/tools

.PHONY: release-tools
release-tools: ## install what make test-all needs besides Go and micromamba
	@deploy/dev/tools release

.PHONY: bench-tools
bench-tools: ## install what make bench needs besides Go
	@deploy/dev/tools bench

.PHONY: bench
bench: build compare ## measure beside etcd, Redis, HBase and Cassandra, and write docs/benchmarks.md (ROWS=write64,read256 PAIRS=3 SECONDS=5s AGAINST=HEAD~1 RECORD=false)
	bin/compare run --rows '$(ROWS)' --pairs $(PAIRS) --seconds $(SECONDS) --failovers $(FAILOVERS) --against '$(AGAINST)' --record=$(RECORD) $(COMPARE)

# The figures carry the last commit that changed code, so that committing some of them does not prevent a resume.
# Each row runs at least three times, so the sizes and lengths are reduced.
CODE     := . ':!docs' ':!*.md'
HEADLINE := --seconds 4s --warm-up 1s --try 1s --link-hold 50s --data 1GiB --ycsb 10s --failovers $(FAILOVERS)

.PHONY: bench-headline
bench-headline: VERSION = $(shell git log -1 --format=%h -- $(CODE))
bench-headline: build compare ## measure all of docs/benchmarks.md on this commit; resumes after an interruption
	@[ -z "$$(git status --porcelain -- $(CODE))" ] || { echo "commit the code first: the figures name their commit"; exit 1; }
	bin/compare run --rows headline --resume $(HEADLINE) $(COMPARE)

# A module of its own: only who measures fetches etcd.
.PHONY: compare
compare: ## build bin/compare, which measures, and run its tests
	cd test/compare && go vet . && go test . && go build -o ../../bin/compare .

.PHONY: bench-load
bench-load: cluster-up ## put load on a three node cluster on this machine (BENCH="--clients 64")
	$(BIN) bench $(BENCH)

.PHONY: bench-go
bench-go: ## run the Go benchmarks of all packages
	go test -run '^$$' -bench . -benchmem ./...

.PHONY: sim
sim: ## simulate a cluster under faults from SEEDS seeds (default 1000), from SEED on (default 1)
	go test -count=1 -timeout 0 -v -run '^(TestSeeds|TestCutsAreNotTorn)$$' ./core/sim -sim.seeds $(SEEDS) -sim.seed $(SEED) -cut.seeds $$(($(SEEDS) / 4)) -cut.seed $(SEED)

.PHONY: sim-splits
sim-splits: ## like sim, with a partition split in every seed
	go test -count=1 -timeout 0 -v -run '^TestSeeds$$' ./core/sim -sim.split -sim.seeds $(SEEDS) -sim.seed $(SEED)

.PHONY: sim-damage
sim-damage: ## simulate damage on several nodes, between drains, replacements, splits and recoveries
	go test -count=1 -timeout 0 -v -run '^TestDamage$$' ./core/sim -sim.seeds $(SEEDS) -sim.seed $(SEED)

.PHONY: sim-links
sim-links: topologies ## simulate linked clusters from SEEDS seeds, from SEED on (PROFILE=splits, standbys, switchover or witness)
	go test -count=1 -timeout 0 -v -run '^TestSeeds$$' ./duplication/linksim -sim.profile='$(PROFILE)' -sim.seeds $(SEEDS) -sim.seed $(SEED)

.PHONY: topologies
topologies: ## explore who may write in every topology of up to three clusters, DEPTH steps deep (default 1)
	PEGASUS_TESTS=all go test -timeout 0 ./test/topologies -depth $(DEPTH)
	PEGASUS_TESTS=all go test -timeout 0 ./test/topologies/pairs -depth $$(($(DEPTH) + 3))

.PHONY: torture
torture: ## break a cluster of real processes for MINUTES (default 20) by SEED (0 = by the clock), and check what clients saw
	go run ./test/torture -minutes $(MINUTES) -seed $(SEED)

.PHONY: promises
promises: SEEDS = 20
promises: tools ## hold every status to its word in SEEDS random histories (default 20), from SEED on
	go test -count=1 -timeout 0 -run '^TestWeeks$$' ./backup/create -weeks.seed $(SEED) -weeks.seeds $(SEEDS)
	go run ./test/promises -seed $(SEED) -seeds $(SEEDS)
	go run ./test/outages -seed $(SEED) -seeds $(SEEDS)

.PHONY: drill
drill: build ## lose and rebuild a site with SIZE of data (default 1GiB), on real Kafka, HDFS and Spark
	go run ./test/drill -pegasus $(BIN) -size $(SIZE) $(DRILL)

.PHONY: site-drill
site-drill: SITES = 2
site-drill: ROUNDS = $(if $(filter 3,$(SITES)),1,10)
site-drill: build ## lose sites ROUNDS times in each way, and time the pause: of two linked clusters, or with SITES=3 of one cluster
	go run ./test/sitedrill -pegasus $(BIN) -sites $(SITES) -rounds $(ROUNDS) $(DRILL)

.PHONY: mutants
mutants: tools ## plant faults in a copy of the tree, and verify that the checkers catch them (MUTANTS="skip-the-sync")
	go run ./test/mutants $(MUTANTS)

.PHONY: bench-failover
bench-failover: ## kill the leader under load TRIES times (default 100), and measure the write outage
	$(MAKE) bench ROWS=failover FAILOVERS=$(TRIES) RECORD=false

.PHONY: overload
overload: ## overload a cluster of real processes, and check its latency and memory bounds
	go run ./test/overload -seconds 20s

.PHONY: feed-consumers
feed-consumers: ## follow change feeds with real Flink SQL and Kafka Connect, by the recipes of the guide
	@deploy/dev/tools soak
	go test -count=1 -timeout 30m -v -tags release,soak -run '^TestFlinkAndConnect' ./test/feeds

.PHONY: soak
soak: ## run all fault tests at full size, for hours (SOAKSEEDS, LINKSEEDS, VERIFYROWS, KAFKAROUNDS, ... in the Makefile)
	PEGASUS_TESTS=all go test -race -p 2 -count=1 -timeout 0 ./...
	PEGASUS_SOAK=1 go test -p 2 -count=1 -timeout 0 ./...
	$(MAKE) release-tools
	go run ./test/suite -soak
	$(MAKE) torture MINUTES=30
	PEGASUS_SOAK=1 go test -count=1 -timeout 60m -v -tags release -run '^Test(RollingUpgrade|VersionOfNewCluster)$$' ./test/compat
	PEGASUS_SOAK=1 go test -count=1 -timeout 30m -tags release -run '^TestCommands$$/runbooks-upgrade' ./test/manual
	go run ./test/torture -from 457ba363 -minutes 5
	go run ./test/torture -from dbdb3e5f -minutes 5
	go run ./test/torture -from e0fe98f -minutes 5
	go run ./test/torture -loads 5
	go run ./test/torture -follows 5
	go run ./test/torture -splits 5
	$(MAKE) sim SEEDS=$(SOAKSEEDS)
	$(MAKE) sim-splits SEEDS=2000
	$(MAKE) sim-links SEEDS=$(LINKSEEDS)
	$(MAKE) sim-links SEEDS=$(LINKSEEDS) PROFILE=splits
	$(MAKE) sim-links SEEDS=$(LINKSEEDS) PROFILE=switchover
	$(MAKE) sim-links SEEDS=$(LINKSEEDS) PROFILE=witness
	$(MAKE) sim-links SEEDS=$(LINKSEEDS) PROFILE=standbys
	$(MAKE) topologies DEPTH=2
	$(MAKE) site-drill
	$(MAKE) site-drill SITES=3 ROUNDS=3
	$(MAKE) drill DRILL="-storage s3"
	$(MAKE) overload
	$(MAKE) promises SEEDS=200
	PEGASUS_MOMENTS=100 go test -count=1 -timeout 30m -v -run '^TestAnyMomentComesBack$$' ./test/sites
	PEGASUS_BACKUP_SCHEDULES=1000 go test -count=1 -timeout 30m -v -run '^TestSchedules$$' ./backup/store
	go test -count=1 -timeout 30m -v -run '^TestMergesThatDie$$' ./backup/archive -merge.seeds 500
	go test -count=1 -timeout 60m -v -tags release ./spark -spark.version 3.5.9 -spark.scala 2.12
	go test -count=1 -timeout 60m -v -tags release ./spark -spark.version 3.5.9
	go test -count=1 -timeout 60m -v -tags release ./spark -spark.version 4.0.2
	go test -count=1 -timeout 60m -v -tags release ./spark -spark.version 4.3.0
	go test -count=1 -timeout 30m -v -tags release,soak -run '^TestFromHBase$$' ./spark
	go test -count=1 -timeout 30m -v -tags release,soak -run '^TestFromHBase$$' ./spark -spark.version 4.3.0
	go test -count=1 -timeout 120m -v -tags release -run '^TestSparkRebuilds' ./test/feeds -feed.rounds 20
	$(MAKE) feed-consumers
	go test -count=1 -timeout 30m -v -tags release,soak -run '^TestFea' ./test/redis
	PEGASUS_VERIFY_ROWS=$(VERIFYROWS) go test -count=1 -timeout 120m -v -run 'TestVerifyFindsWhatIsPlanted/.4_8.' ./test/sites
	PEGASUS_SOAK=1 PEGASUS_KAFKA_ROUNDS=$(KAFKAROUNDS) go test -race -count=1 -timeout 120m -v -run '^TestRealKafka' ./duplication/kafka

.PHONY: fuzz
fuzz: ## run each fuzz target for FUZZTIME (default 1m)
	@grep -rl --include='*_test.go' '^func Fuzz' backup bulkload cmd core duplication internal | while read -r file; do \
		for target in $$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\).*/\1/p' "$$file"); do \
			echo "== $$(dirname "$$file") $$target"; \
			go test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) ./"$$(dirname "$$file")"; \
		done; \
	done

.PHONY: doctor
doctor: build ## check this machine for running a node
	@mkdir -p .run
	$(BIN) doctor --config deploy/local/node1.yaml

.PHONY: cluster-up
cluster-up: build ## start three nodes on this machine (state in .run/), and wait until they are healthy
	@deploy/local/cluster up

.PHONY: cluster-down
cluster-down: ## stop them; their data stays
	@deploy/local/cluster down

.PHONY: cluster-wipe
cluster-wipe: ## stop them and delete their data
	@deploy/local/cluster wipe

# SERVICES="-brokers 3 -secure -datanodes 2"; `go run ./deploy/dev/services/cmd -h` has them all.
SERVICES ?=

.PHONY: services-up
services-up: ## start a Kafka and an HDFS on this machine (state in .run/services/); SERVICES=-s3 adds a MinIO
	@go run ./deploy/dev/services/cmd $(SERVICES) up

.PHONY: services-down
services-down: ## stop them
	@go run ./deploy/dev/services/cmd down

.PHONY: docs
docs: ## regenerate the reference pages, and then build the manual as a site
	go test ./cmd/internal/cli ./duplication/links ./internal/services/config ./internal/server/envs ./internal/server/metrics \
		./test/openapi ./test/reference -run Docs -update
	@$(MAKE) --no-print-directory site

SITE_TOOLS := .cache/site-tools
# More flags of `mkdocs build`, such as MKDOCS="--site-dir /tmp/manual".
MKDOCS     ?=

.PHONY: site
site: $(SITE_TOOLS)/installed.txt ## only build that site: open site/index.html; needs Python
	NO_MKDOCS_2_WARNING=1 $(SITE_TOOLS)/bin/python3 -B -m mkdocs build $(MKDOCS)

$(SITE_TOOLS)/installed.txt: deploy/site/requirements.txt
	python3 -m venv --clear $(SITE_TOOLS)
	$(SITE_TOOLS)/bin/pip install --quiet --disable-pip-version-check --requirement $<
	cp $< $@
