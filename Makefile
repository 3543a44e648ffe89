# Run `make` to list the targets. Meridian is pure Go, so cgo is disabled except for the race
# detector and the PKCS #11 tests.

# The options are not in .SHELLFLAGS, which macOS's make 3.81 ignores.
SHELL := /usr/bin/env bash -eu -o pipefail
.DEFAULT_GOAL := help

export CGO_ENABLED ?= 0
export GOFLAGS := $(shell MERIDIAN_DEBUG_BUILD=$(MERIDIAN_DEBUG_BUILD) scripts/goflags.sh)
# A fixed seed keeps property tests reproducible, which matters because some of them also assert
# that their cases were varied enough. RAPID_SEED=0 picks a random seed.
export RAPID_SEED ?= 1

GO      ?= go
# CI replaces GOTEST with scripts/gotest.sh, which shows progress and records the skipped tests. `make test` always
# uses it. Only `make lint` runs vet, which has to analyze every dependency.
GOTESTSUM := $(or $(GOTEST),scripts/gotest.sh -vet=off)
GOTEST  ?= $(GO) test -vet=off
INSTALL := scripts/tools/install.sh
TOOL    := $(GO) tool -modfile=scripts/tools/go.mod
VERSION ?= $(shell scripts/version.sh)
# `make build` appends the commit, unless VERSION is given.
BUILD_VERSION = $(if $(filter file,$(origin VERSION)),$(shell scripts/version.sh --commit),$(VERSION))

# Durations and sizes of the long-running targets.
SIM_SECONDS   ?= 60
FUZZ_TIME     ?= 10s
HOSTILE_TIME  ?= 60s
SEARCH_TIME   ?= 10m
SEARCH_SEED   ?= $(shell date +%s)
ANSWER_SEEDS  ?= 300
LINEAR_CALLS  ?= 100000
RECORDINGS    ?= 200
LASTING_SEEDS ?= 50
FRESH_CHANGES ?= 10000
FAILOVERS     ?= 50
REPLICAS      ?= 10000
KEYS          ?= 1000000
REPEATS       ?= 5
# A Terraform filesystem mirror that contains hashicorp/aws, to test another version than the pinned one.
PLUGINS ?=
# TERRAFORM_LAG=1 repeats the key lifecycle of `make terraform` with replication delays.
TERRAFORM_LAG ?=
# The binary of an earlier release, for upgrade tests and as a benchmark baseline.
BEFORE ?=
# For `make footprint`: a local-kms binary to compare with (it listens on all interfaces), a
# moto_server, the row groups to measure, the number of rounds, and the length of an idle period.
LOCAL_KMS    ?=
MOTO_SERVER  ?=
ROWS         ?= waits,start,serve,named,unnamed,up,seed,replica,writes,lifecycle,resets,evacuation,crowd,crowd-up
ROUNDS       ?= 3
IDLE_SECONDS ?= 5
# The duration, HTML report and extra flags (such as --seed 7) of `make chaos`.
CHAOS_TIME   ?= 3m
CHAOS_REPORT ?= bin/chaos.html
CHAOS_FLAGS  ?=
# The HTML report, cluster port and extra flags (such as --operation Encrypt) of `make bench`.
BENCH_REPORT ?= bin/bench.html
BENCH_PORT   ?= 9300
BENCH_FLAGS  ?=
# A package whose tests run longer than this is assumed to hang. The limit leaves room for an overloaded machine.
TEST_TIMEOUT ?= 2h
E2E          := ./cluster/test/e2e
# What `make test` runs. It prints these two with each failure.
TEST_PACKAGE := ./...
TEST_NAME    :=

# $(call unless_in_gate,STEP,COMMAND) omits a command if this run of .ci/run has a step that includes it.
unless_in_gate = $(if $(filter $(1),$(GATE_STEPS)),,$(2))

##@ Everyday

.PHONY: build
build: ## build bin/meridian; MERIDIAN_DEBUG_BUILD=1 keeps the debug information
	GO=$(GO) scripts/build.sh $(BUILD_VERSION)

# Each test states its own size; see internal/sizetest. Go's test cache skips the packages whose inputs have
# not changed. The tests have small heaps and allocate heavily, hence GOGC. Some packages mostly wait for
# timeouts, which would leave one of two cores idle, hence -p. With ALL_TESTS=1, files are on a real disk.
.PHONY: test
test: ## run the tests whose inputs have changed; ALL_TESTS=1 adds the slowest
	@echo "testing $(TEST_PACKAGE) (the first run compiles for several minutes)"
	@MERIDIAN_TEST_SIZE=$(if $(ALL_TESTS),,quick) $(if $(ALL_TESTS),,GOTMPDIR="$$(scripts/testdir.sh)") \
		GOGC=400 TEST_RERUN='make test$(if $(ALL_TESTS), ALL_TESTS=1)' scripts/testenv.sh $(GOTESTSUM) \
		-timeout $(TEST_TIMEOUT) $(if $(filter 2,$(shell nproc 2>/dev/null)),-p 3) \
		$(if $(TEST_NAME),-run '^$(TEST_NAME)$$') $(TEST_PACKAGE)

.PHONY: format
format: ## format all Go files
	$(TOOL) gofumpt -l -w .

# $(call analyze,TAGS,PACKAGES[,ENVIRONMENT]) runs vet and staticcheck. The environment does not apply to building them.
analyze = $(3) $(GO) vet -tags '$(1)' $(2) && $(3) "$$($(TOOL) -n staticcheck)" -tags '$(1)' $(2)

# The tag browser only adds files. The others replace some, so their packages are analyzed again.
.PHONY: lint
lint: ## run gofumpt, vet, staticcheck, go fix and the architecture rules, and compile for WebAssembly
	scripts/unformatted.sh
	$(call analyze,browser,./...)
	$(call analyze,nextlevel,./keyengine ./eventlog/codec ./replication ./region)
	if command -v cc; then $(call analyze,softhsm pkcs11,./region/customstore/hsm ./region/storage/rootlock,CGO_ENABLED=1); \
	else scripts/skip.sh "linting the PKCS #11 code" "needs a C compiler"; fi
	$(GO) fix -diff ./...
	$(call unless_in_gate,test,$(GOTEST) -count=1 ./scripts/archtest)
	GOOS=js GOARCH=wasm $(GO) build $(SMALL) -o /dev/null ./cmd/playground

.PHONY: check
check: ## run what must pass before a merge: the steps of .ci/run that need only Go and a C compiler
	.ci/run --check

# A failure does not stop the other parts, because a run takes hours. FUZZ_TIME=0 skips fuzzing.
.PHONY: soak
soak: ## run what must also pass before a release: mutants, the model checker, fuzzing, fresh seeds and repeated tests
	status=0; \
	$(MAKE) --no-print-directory --keep-going modelcheck mutants $(if $(filter 0,$(FUZZ_TIME)),,fuzz) \
		sim answers search linear lasting || status=1; \
	for run in $$(seq $(REPEATS)); do \
		GOFLAGS="$$GOFLAGS -count=1" $(MAKE) --no-print-directory test ALL_TESTS=1 || status=1; \
	done; \
	exit $$status

# The targets that `make` lists.
MAIN_TARGETS := build test format lint check soak examples browser search chaos bench release clean help-all

# $(call list_targets,PATTERN) prints the headings and the described targets whose lines match the pattern.
list_targets = awk -F ':.*\#\# ' '!/$(1)/ {next} /^\#\#@ / {printf "\n%s\n", substr($$0, 5)} \
	/^[a-z][a-z0-9-]*:.*\#\# / {printf "  make %-15s %s\n", $$1, $$2}' Makefile

.PHONY: help
help: ## list the main targets
	@$(call list_targets,^($(subst $() ,|,$(MAIN_TARGETS))):)

.PHONY: help-all
help-all: ## list all targets, including the parts of `make check`, long searches and benchmarks
	@$(call list_targets,.)
	@printf '\nA word in capitals is a variable, as in `make fuzz FUZZ_TIME=1m`. The Makefile begins with the defaults.\n'

.PHONY: clean
clean: ## remove build output (cluster data in .meridian is kept)
	rm -rf bin coverage

##@ Parts of make check, and generated files

.PHONY: tidy
tidy: ## check that go.mod and go.sum are tidy
	$(GO) mod tidy -diff
	$(GO) mod verify

.PHONY: generate
generate: ## regenerate the generated source files, such as the KMS API types
	$(GO) generate ./...

.PHONY: models
models: ## compare Meridian's copy of the KMS and STS APIs with the installed botocore's
	python3 scripts/models.py

.PHONY: generated
generated: ## check that `make generate` would change nothing
	scripts/unchanged.sh $(MAKE) --no-print-directory generate

.PHONY: e2e
e2e: ## run only the end-to-end tests: real processes on loopback
	$(GOTEST) -count=1 -timeout $(TEST_TIMEOUT) $(E2E)

.PHONY: levels
levels: ## test upgrades of the stored formats, with a build that has one more feature level
	$(GOTEST) -tags nextlevel -run 'Level' ./eventlog/codec ./replication ./region

.PHONY: drills
drills: ## run the slow end-to-end tests: Region loss, upgrade, chaos, sealed nodes, the manual's slow examples
	MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -run '^Test(Drill|MixedVersions|Chaos|ChaosProgram|SealedNodes|ServeWithAWSCLI)$$' -timeout $(TEST_TIMEOUT) $(E2E)
	python=$$($(INSTALL) python boto3 pytest pip hatchling || scripts/skip.sh "the manual's pytest examples" "need pytest" >&2); \
	PATH=$${python:+$$(dirname "$$python"):}$$PATH \
		MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -run '^TestExamples$$//slow' -timeout $(TEST_TIMEOUT) $(E2E)/manual

# The most concurrent packages, slowest first. `make race` covers all packages.
RACE_PACKAGES := ./eventlog/raftlog ./cluster/test/integration/gateway ./cluster/test/integration/controlapi \
	./cluster/gateway ./cluster/gateway/recorder ./cluster/operate/controlapi ./cluster/operate/inprocess \
	./cluster/kmstest ./cluster/internal/faults/rules ./region/api/httpserver ./region/api/audit ./region/peer/fault ./region/peer/forward \
	./region/peer/internal/mux ./region/peer/network/memnet ./replication/membus ./eventlog/memlog ./internal/seldom

# With more than one processor, Go 1.26's race detector can crash under testing/synctest. See
# golang/go#78156 for a similar report. The searches of power losses and damaged files would take most of the
# time, so they are left to `make race`.
.PHONY: race-core
race-core: ## run the tests of the concurrent packages under the race detector (needs a C compiler)
	CGO_ENABLED=1 $(GOTEST) -race -cpu 1 -count=1 -timeout 20m -skip '^Test(PowerLoss|Damage$$)' $(RACE_PACKAGES)
	CGO_ENABLED=1 $(GOTEST) -race -cpu 1 -count=1 -run Concurrent ./cluster/operate

.PHONY: replay
replay: ## check that a seed of `chaos --simulate` always gives the same run (the first build takes minutes)
	@reason=$$($(GO) run ./scripts/simgo check); \
	if [ -n "$$reason" ]; then scripts/skip.sh "make replay" "$$reason"; else $(MAKE) --no-print-directory replay-tests; fi

.PHONY: replay-tests
replay-tests: build simulator
	$(GO) run ./scripts/simgo test -vet=off -count=1 ./cluster/chaos/simulator/seeded
	MERIDIAN_SIMULATOR=$(CURDIR)/bin/meridian-simulator $(GOTEST) -count=1 ./cluster/chaos/simulator ./scripts/simgo
	MERIDIAN_SIMULATOR=$(CURDIR)/bin/meridian-simulator MERIDIAN_BINARY=$(CURDIR)/bin/meridian MERIDIAN_TEST_SIZE=long \
		$(GOTEST) -count=1 -run '^TestExamples$$//simulated' -timeout $(TEST_TIMEOUT) $(E2E)/manual

# The commit of the newest release in cluster/test/released/testdata. It is empty in a shallow clone.
LAST_RELEASE := $(firstword $(shell git rev-list --no-walk --ignore-missing $(notdir $(wildcard cluster/test/released/testdata/*)) -- 2>/dev/null))
UPGRADE_FROM := $(or $(BEFORE),$(LAST_RELEASE:%=bin/released/%/meridian))

# A release is built with its version, by which a start decides whether it may run beside that release.
bin/released/%/meridian:
	source=$$(mktemp -d); trap 'rm -rf "$$source"' EXIT; \
	git archive $* | tar -x -C "$$source"; \
	version=$$(sed -n 's/^  "version": "\(.*\)",$$/\1/p' "$$source/package.json"); \
	$(GO) -C "$$source" build -ldflags "-s -w -X main.version=$$version" -o $(abspath $@) ./cmd/meridian

.PHONY: upgrade
upgrade: $(UPGRADE_FROM) ## upgrade a loaded cluster from the last release (or BEFORE=binary), and run today's commands against the old one
	MERIDIAN_BEFORE=$(abspath $(UPGRADE_FROM)) $(GOTEST) -count=1 -v -run '^Test(Upgrade.*|CommandsAgainstLastRelease)$$' $(E2E)

##@ Tests that need other tools

.PHONY: tools
tools: ## install Chromium, SoftHSM, strace and the other Debian packages that tests use (needs root)
	$(INSTALL) debian

# `make test` skips these tests unless root runs it.
PRIVILEGED_TESTS := AttackMemoryAfterDeletion|CommandIgnoresAnotherUsersProject|DiskFails|MountedNodeIsLeftAlone|RealPowerLoss|StopWithoutPermission|TwoMachines|UnitKeepsProcessesVisible

.PHONY: privileged
privileged: ## run the tests that trace a node, mount a disk or create namespaces (needs root)
	scripts/testenv.sh $(GOTEST) -count=1 -v -run '^Test($(PRIVILEGED_TESTS))$$' -timeout $(TEST_TIMEOUT) $(E2E) ./cluster/cli

.PHONY: lint-scripts
lint-scripts: ## lint Python, JavaScript and Java (installs the linters in bin/tools)
	scripts/lint/run.sh

.PHONY: examples
examples: packages ## run the examples, recipes and library tests against the built packages
	$(call unless_in_gate,test,AWS_ENDPOINT_URL=http://127.0.0.1:1 MERIDIAN_ENDPOINT= $(GOTEST) -count=1 ./cluster/examples/gotest)
	cluster/examples/run.sh

# The accessibility checker. Its checks are skipped if npm cannot install it.
AXE := bin/axe/node_modules/axe-core/axe.min.js

.PHONY: browser
browser: build site ## test the console, the site and the HTML reports in Chromium, with axe-core
	@[ -e $(AXE) ] || npm install --prefix bin/axe --no-audit --no-fund --silent axe-core@4.14.1 \
		|| scripts/skip.sh "accessibility checks" "npm cannot install axe-core"
	MERIDIAN_BINARY=$(CURDIR)/bin/meridian MERIDIAN_SITE=$(CURDIR)/$(SITE) MERIDIAN_AXE=$$(realpath -qe $(AXE)) $(GOTEST) -count=1 -v -parallel 4 -timeout $(TEST_TIMEOUT) -tags browser ./cluster/study/console/browser | grep -v '^=== '

.PHONY: lessons
lessons: ## run each of the console's lessons in a browser, and its commands with the AWS CLI
	MERIDIAN_TEST_SIZE=long $(MAKE) --no-print-directory browser
	MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -run '^TestLessonsTyped$$' -timeout $(TEST_TIMEOUT) $(E2E)

.PHONY: softhsm
softhsm: ## test CloudHSM key stores and PKCS #11 root keys with SoftHSM 2
	@if command -v softhsm2-util && command -v cc; then CGO_ENABLED=1 $(GOTEST) -tags softhsm,pkcs11 ./region/customstore/hsm ./region/storage/rootlock; \
	else scripts/skip.sh "make softhsm" "needs SoftHSM 2 and a C compiler"; fi

# $(call conda_prefix,NAME) installs tools from conda-forge and prints their prefix. If that fails, it prints
# nothing, so that the tests look in PATH and otherwise report a skip.
conda_prefix = $(INSTALL) conda $(1) || scripts/skip.sh "the pinned version of $(1)" "micromamba cannot install it" >&2

.PHONY: stack
stack: ## test sharing one endpoint with moto (needs micromamba)
	prefix=$$($(call conda_prefix,moto)); \
	PATH=$$PATH$${prefix:+:$$prefix/bin} MERIDIAN_MOTO=$${prefix:+$$prefix/bin/moto_server} \
		$(GOTEST) -count=1 -v -run '^TestStack|^TestExamples$$//moto' $(E2E) $(E2E)/manual

.PHONY: terraform
terraform: ## apply Terraform's KMS resources to Meridian (needs micromamba, or terraform and PLUGINS=mirror)
	prefix=$$($(call conda_prefix,terraform)); \
	PATH=$${prefix:+$$prefix/bin:}$$PATH MERIDIAN_TERRAFORM_PLUGINS=$(or $(abspath $(PLUGINS)),$${prefix:+$$prefix/plugins}) \
		MERIDIAN_TEST_SIZE=$(if $(TERRAFORM_LAG),long) $(GOTEST) -count=1 -v -parallel 4 -run '^TestTerraform|^TestExamples$$//terraform' -timeout 40m \
		$(E2E) $(E2E)/manual

.PHONY: kubernetes
kubernetes: ## validate the manifests in cluster/deploy against kube-apiserver (needs micromamba)
	prefix=$$($(call conda_prefix,kubernetes)); \
	MERIDIAN_KUBERNETES=$$prefix $(GOTEST) -count=1 -v -run '^TestKubernetes' $(E2E)

.PHONY: last-release
last-release: build ## run the last release's examples, recipes and library tests, unchanged, against today's code
	cluster/test/released/programs.sh bin/meridian $(LAST_RELEASE)

.PHONY: container
container: image ## build both container images and test them under Podman (needs root; installs its tools)
	scripts/image/container.sh

.PHONY: hosts
hosts: ## test a cluster on nine machines, simulated as network namespaces (needs root, iproute2, iptables)
	MERIDIAN_TEST_SIZE=long MERIDIAN_BEFORE=$(abspath $(BEFORE)) $(GOTEST) -count=1 -v -run '^TestNineMachines$$' -timeout $(TEST_TIMEOUT) $(E2E)

.PHONY: powerloss-real
powerloss-real: ## simulate 50 power losses of a node on a real file system (needs root)
	MERIDIAN_TEST_SIZE=50 $(GOTEST) -count=1 -v -run '^TestRealPowerLoss$$' -timeout 0 $(E2E)

.PHONY: vuln
vuln: ## scan for known vulnerabilities (needs access to the Go vulnerability database)
	$(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...

##@ Long-running tests

.PHONY: mutants
mutants: ## put deliberate bugs into the protocol and the server, and check that a test finds each
	MERIDIAN_MUTANTS=1 $(GOTEST) -count=1 -v -run '^TestMutants$$' -timeout 60m ./keyengine/family ./replication/relay ./region/peer/lease \
		./eventlog/raftlog ./cluster/check/clients ./cluster/chaos ./cluster/study/scenario
	MERIDIAN_MUTANTS=1 $(GOTEST) -count=1 -v -run '^TestProductMutants$$' -timeout 60m ./cluster/chaos

.PHONY: modelcheck
modelcheck: ## try every order of a few requests and replication messages, in three Regions and with restores
	MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -v -run '^TestExhaustive$$' -timeout 60m ./replication/check/modelcheck

.PHONY: fuzz
fuzz: ## run each fuzz test for FUZZ_TIME
	scripts/fuzz.sh $(FUZZ_TIME)

.PHONY: race
race: ## run all tests under the race detector (takes hours, and needs a C compiler)
	CGO_ENABLED=1 $(GOTEST) -race -cpu 1 -timeout $(TEST_TIMEOUT) ./...

.PHONY: sim
sim: build ## test the replication protocol alone under random faults, for SIM_SECONDS
	first=$$(date +%s)000000; \
	bin/meridian sim --seed $$first --for $$(($(SIM_SECONDS) * 500))ms; \
	bin/meridian sim --seed $$first --for $$(($(SIM_SECONDS) * 500))ms --hostile

.PHONY: scenarios
scenarios: ## run each built-in scenario in simulation, on in-process nodes and on a cluster
	MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -v -run '^(TestLibraryInTheSimulation|TestInThisProcess|TestSlowReaderOnRealNodes)$$' -timeout 20m ./cluster/study/scenario
	MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -v -run '^TestScenarios$$' -timeout 20m $(E2E)

.PHONY: answers
answers: ## check that simulated scenarios give the same answers as real nodes, on ANSWER_SEEDS random ones
	MERIDIAN_TEST_SIZE=$(ANSWER_SEEDS) MERIDIAN_TEST_SEED=$(SEARCH_SEED) \
		$(GOTEST) -count=1 -timeout 0 -run '^TestSimAnswersLikeRealNodes$$' ./cluster/study/scenario

.PHONY: slowlink
slowlink: ## move a primary over a link with 12 s of latency, on real processes
	MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -v -run '^TestScenarios$$/^a-hand-off-over-a-slow-link$$' -timeout $(TEST_TIMEOUT) $(E2E)

# $(call in_virtual_time,TEST) runs a whole-cluster test on the patched runtime, so that its seeds replay.
# The logs of a failed run's nodes go to bin/nodes-TARGET.log.
in_virtual_time = MERIDIAN_TEST_SEED=$(SEARCH_SEED) $(GO) run ./scripts/simgo test -vet=off -count=1 -v -timeout 0 \
	-run '^$(1)$$' ./cluster/chaos | { mkdir -p bin; tee bin/nodes-$@.log; } | grep -v '^=== \| nodetest.go:'

.PHONY: search
search: build simulator ## look for bugs with simulated chaos runs, then with random API requests, each for SEARCH_TIME
	cd bin && ./meridian chaos --simulate --seed $(SEARCH_SEED) --seeds 1000000 --stop-after $(SEARCH_TIME) --shrink
	MERIDIAN_TEST_SIZE=$(SEARCH_TIME) $(call in_virtual_time,Test(Product|Stability)Search)

.PHONY: search-replay
search-replay: ## rerun the FILE that `make linear`, `make fresh` or the second half of `make search` saved at a failure
	MERIDIAN_SEARCH_REPLAY=$(abspath $(or $(FILE),$(error name the saved file: make search-replay FILE=PATH))) \
		$(call in_virtual_time,Test(ProductSearch|StabilitySearch|Linearizable|ChangesCountAtOnce))

.PHONY: linear
linear: ## check that LINEAR_CALLS requests under faults are linearizable, and that the checkers raise no false alarm
	MERIDIAN_TEST_SIZE=$(LINEAR_CALLS) $(call in_virtual_time,TestLinearizable)
	MERIDIAN_TEST_SIZE=$(RECORDINGS) MERIDIAN_TEST_SEED=$(SEARCH_SEED) \
		$(GOTEST) -count=1 -timeout 0 -run 'Accepted$$' ./cluster/check/clients ./cluster/chaos

.PHONY: fresh
fresh: ## check that every node sees a write as soon as it is acknowledged, FRESH_CHANGES times for each kind of write
	MERIDIAN_TEST_SIZE=$(FRESH_CHANGES) $(call in_virtual_time,TestChangesCountAtOnce)

.PHONY: hostile
hostile: ## send random malformed requests to a Region for HOSTILE_TIME
	MERIDIAN_TEST_SIZE=$(HOSTILE_TIME) $(GOTEST) -count=1 -v -timeout 0 -run '^TestHostileMixtures$$' ./region

.PHONY: chaos
chaos: build ## inject faults into a cluster under load for CHAOS_TIME and write CHAOS_REPORT
	bin/meridian chaos --for $(CHAOS_TIME) --report $(CHAOS_REPORT) --record bin/chaos.jsonl $(CHAOS_FLAGS)

.PHONY: lasting
lasting: build ## check that writes and replication continue while a fault lasts, for LASTING_SEEDS random cases
	MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -run '^TestLastingFaults' -timeout 0 ./cluster/operate
	MERIDIAN_TEST_SIZE=$(LASTING_SEEDS) MERIDIAN_TEST_SEED=$(SEARCH_SEED) \
		$(GOTEST) -count=1 -run '^TestLastingReplication' -timeout 0 ./cluster/test/integration
	MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -run '^TestLastingPartitionWithBacklog$$' -timeout $(TEST_TIMEOUT) $(E2E)
	bin/meridian chaos --schedule cluster/chaos/testdata/lasting.txt --for 145s --regions us-east-1,eu-west-1

.PHONY: reach
reach: ## list the protocol's branches that simulated chaos runs rarely execute (200 CPU-seconds)
	MERIDIAN_REACH=1 MERIDIAN_TEST_SEED=$(SEARCH_SEED) $(GOTEST) -count=1 -v -run '^TestReach$$' -timeout 0 ./cluster/chaos/simulator

.PHONY: detection
detection: ## count how many deliberate bugs simulated chaos runs find (up to 200 CPU-seconds for each)
	MERIDIAN_MUTANTS=1 $(GOTEST) -count=1 -v -run '^TestDetectionScore$$' -timeout 0 ./cluster/chaos/simulator | grep --line-buffered -v '^ *=== '

.PHONY: powerloss
powerloss: ## check that nodes survive 1,000 simulated power losses and 900 damaged files
	MERIDIAN_TEST_SIZE=500 $(GOTEST) -count=1 -v -run '^TestPowerLoss' -timeout 0 ./eventlog/raftlog
	MERIDIAN_TEST_SIZE=900 $(GOTEST) -count=1 -v -run '^TestDamage$$' -timeout 0 ./eventlog/raftlog

.PHONY: cover
cover: ## write statement coverage to coverage/index.html
	mkdir -p coverage
	$(GOTEST) -coverpkg=./... -coverprofile=coverage/all.out $$($(GO) list ./... | grep -v '/cluster/test/e2e$$')
	$(GO) tool cover -html=coverage/all.out -o coverage/index.html
	$(GO) tool cover -func=coverage/all.out | tail -n 1

##@ Benchmarks

.PHONY: bench
bench: build ## benchmark a new cluster against a minimal baseline server and write BENCH_REPORT
	dir=$$(mktemp -d); trap 'bin/meridian down --purge --data "$$dir"; rm -rf "$$dir"' EXIT; \
	bin/meridian up --detach --data "$$dir" --port $(BENCH_PORT); \
	bin/meridian bench --data "$$dir" --report $(BENCH_REPORT) $(BENCH_FLAGS)

.PHONY: microbench
microbench: ## run the package benchmarks six times, for benchstat
	$(GOTEST) -run '^$$' -bench . -benchmem -count 6 ./...

.PHONY: failover
failover: ## measure how long writes stop when a leader is killed or frozen, FAILOVERS times
	MERIDIAN_TEST_SIZE=$(FAILOVERS) MERIDIAN_BEFORE=$(abspath $(BEFORE)) $(GOTEST) -count=1 -v -run '^TestFailover$$' -timeout 0 $(E2E)

.PHONY: replicas
replicas: ## measure the time, messages and CPU that replicating REPLICAS keys takes
	MERIDIAN_TEST_SIZE=$(REPLICAS) MERIDIAN_BEFORE=$(abspath $(BEFORE)) $(GOTEST) -count=1 -v -run '^TestReplicasKeepUp$$' -timeout 0 $(E2E)

.PHONY: footprint
footprint: ## measure latency, start-up time, idle CPU and memory (Linux; CONTRIBUTING.md has the options)
	MERIDIAN_FOOTPRINT=$(ROWS) MERIDIAN_TEST_SIZE=$(ROUNDS) MERIDIAN_IDLE_SECONDS=$(IDLE_SECONDS) MERIDIAN_BEFORE=$(abspath $(BEFORE)) \
		MERIDIAN_LOCAL_KMS=$(abspath $(LOCAL_KMS)) MERIDIAN_MOTO=$(abspath $(MOTO_SERVER)) \
		$(GOTEST) -count=1 -v -run '^TestFootprint$$' -timeout 0 $(E2E) | grep -v '^=== \|--- PASS'

.PHONY: keys
keys: ## measure a Region with KEYS keys: restart, lists, memory, disk (KEYS_IN keeps the data)
	MERIDIAN_TEST_SIZE=$(KEYS) MERIDIAN_REPLICAS=$(REPLICAS) MERIDIAN_KEYS_IN=$(abspath $(KEYS_IN)) $(GOTEST) -count=1 -v -run '^TestManyKeys$$' -timeout 0 $(E2E)

.PHONY: snapshots
snapshots: ## measure snapshots of 10^4 to 10^6 keys (slow, and needs gigabytes of disk)
	MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -v -run '^TestSizes$$' -timeout 0 ./region

.PHONY: stores
stores: ## measure Encrypt with an external key store, and with other keys while that store hangs
	MERIDIAN_TEST_SIZE=3s $(GOTEST) -count=1 -v -run '^TestKeyStoreSpeed$$' $(E2E)

##@ Distribution

# $(call for_system,SYSTEM) sets Go's variables for a system such as linux-amd64.
for_system = GO=$(GO) GOOS=$(word 1,$(subst -, ,$(1))) GOARCH=$(word 2,$(subst -, ,$(1)))

# $(call distributable,SYSTEM,DIR) builds DIR/meridian, with its licence notices.
distributable = $(call for_system,$(1)) scripts/dist.sh $(2) $(VERSION)

# IMAGE_ARCH lists the image's architectures, such as "amd64 arm64". The first gets the plain tag.
IMAGE      ?= meridian:latest
IMAGE_ARCH ?= $(shell $(GO) env GOARCH)

.PHONY: image
image: ## build the minimal container image bin/image/meridian.tar (needs no container engine)
	$(foreach arch,$(IMAGE_ARCH),$(call distributable,linux-$(arch),bin/image/$(arch)) &&) true
	$(GO) run ./scripts/image -o bin/image/meridian.tar -tag $(IMAGE) $(foreach arch,$(IMAGE_ARCH),$(arch)=bin/image/$(arch)/meridian)

RELEASE ?= linux-amd64 linux-arm64 darwin-amd64 darwin-arm64

.PHONY: release
release: build ## build archives for the systems in RELEASE, with checksums, an SBOM and licence notices
	rm -rf bin/release && mkdir -p bin/release/common/completions
	cp -r CHANGELOG.md ARCHITECTURE.md CONTRIBUTING.md TESTING.md docs bin/release/common
	sed 's|](../../|](|g' scripts/release/README.md >bin/release/common/README.md
	mkdir bin/release/common/cluster && cp -r cluster/examples cluster/deploy cluster/packages bin/release/common/cluster # the manual links to these
	for shell in bash zsh fish; do bin/meridian completion $$shell >bin/release/common/completions/meridian.$$shell; done
	$(foreach system,$(RELEASE),$(call distributable,$(system),bin/release/$(system)) &&) true
	$(GO) run ./scripts/release -version $(VERSION) $(RELEASE)

# The system whose binary the packages contain, in the format of RELEASE.
PACKAGES ?= $(shell $(GO) env GOOS)-$(shell $(GO) env GOARCH)

.PHONY: packages
packages: ## build the Python wheel, the npm tarball and the jar in bin/packages (needs pip, npm and, for the jar, Maven)
	rm -rf bin/packages
	$(call for_system,$(PACKAGES)) scripts/packages.sh bin/packages

SITE := bin/site
# Disabling inlining makes the WebAssembly binary an eighth smaller.
SMALL := -trimpath -gcflags=all=-l -ldflags '-s -w'

.PHONY: site
site: ## build bin/site, a console that runs in the browser without a server (needs xz)
	rm -rf $(SITE) && mkdir -p $(SITE)
	cp cluster/study/console/page/*.{js,css,svg,woff2,LICENSE} cluster/study/playground/page/* "$$($(GO) env GOROOT)/lib/wasm/wasm_exec.js" $(SITE)
	sed -e 's|/_meridian/console/||' -e 's|^\(<script type="module" src="\)console.js|\1world.js"></script>\n&|' cluster/study/console/page/index.html >$(SITE)/index.html
	GOOS=js GOARCH=wasm $(GO) build $(SMALL) -o $(SITE)/playground ./cmd/playground
	$(GO) run ./scripts/notices -system js-wasm -o $(SITE) ./cmd/playground
	$(GO) run ./cmd/playground >$(SITE)/first.json
	xz --lzma2=dict=32MiB --check=crc32 <$(SITE)/playground >$(SITE)/playground.bin && rm $(SITE)/playground

.PHONY: simulator
simulator: ## build bin/meridian-simulator for `chaos --simulate`; its runtime is patched, so never distribute it
	$(GO) run ./scripts/simgo build -ldflags "-X main.commit=$$(scripts/commit.sh)" -o bin/meridian-simulator \
		./cluster/chaos/simulator/worker

.PHONY: screenshot
screenshot: build ## regenerate docs/console.png (needs Chromium and curl)
	$(GO) build -o bin/ ./scripts/screenshot
	scripts/screenshot/run.sh bin/meridian bin/screenshot docs/console.png

.PHONY: diagrams
diagrams: build ## regenerate the sequence diagrams and the Raft picture in docs (needs Chromium)
	MERIDIAN_BINARY=$(CURDIR)/bin/meridian MERIDIAN_DIAGRAMS=$(CURDIR)/docs $(GOTEST) -count=1 -tags browser -run '^Test(Diagrams|RaftPicture)$$' ./cluster/study/console/browser

.PHONY: released
released: ## save the data, responses and help of the binary BEFORE, as test data for release NAME
	MERIDIAN_BEFORE=$(abspath $(BEFORE)) MERIDIAN_RELEASE=$(NAME) $(GOTEST) -count=1 -v -run '^TestKeep$$' ./cluster/test/released
	$(GOTEST) -count=1 -run '^TestReleasedInterfaceIsPreserved$$' ./cluster/cli -release $(NAME)
