# `make` alone lists what there is to make. Everything is pure Go, so cgo is off, except for the race
# detector, which needs it.

SHELL       := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

export CGO_ENABLED ?= 0
# So the image, releases and other clones find in Go's cache what was compiled once.
export GOFLAGS ?= -trimpath
# Property tests draw the same cases each time: some also check that their cases were varied enough. 0 draws new ones.
export RAPID_SEED ?= 1

GO      ?= go
TOOL    := $(GO) tool -modfile=scripts/tools/go.mod
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)

# How long `make sim` looks for a seed that breaks the protocol, in seconds, and how long each fuzz target runs.
SIM_SECONDS  ?= 60
FUZZ_TIME    ?= 10s
HOSTILE_TIME ?= 60s
SEARCH_TIME  ?= 10m
SEARCH_SEED  ?= $(shell date +%s)
LINEAR_CALLS ?= 100000
FRESH_CHANGES ?= 10000
FAILOVERS    ?= 50
PLUGINS      ?=
# The program of an earlier version, for `make upgrade` and `make replicas`.
BEFORE       ?=
REPLICAS     ?= 10000
KEYS         ?= 1000000
# How long `make chaos` breaks a cluster, the page it leaves, and what else it is told, such as --seed 7.
CHAOS_TIME   ?= 3m
CHAOS_REPORT ?= bin/chaos.html
CHAOS_FLAGS  ?=
# The page that `make bench` leaves, the port of its cluster, and what else it is told, such as --calls Encrypt.
BENCH_REPORT ?= bin/bench.html
BENCH_PORT   ?= 9300
BENCH_FLAGS  ?=
# A package that runs longer than this hangs.
TEST_TIMEOUT ?= 12m
E2E          := ./cluster/e2e

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z][a-z0-9-]*:.*## / {printf "  make %-10s %s\n", $$1, $$2}' Makefile

.PHONY: build
build: ## compile everything, and the program to bin/meridian
	$(GO) build ./...
	$(GO) build -ldflags '-X main.version=$(VERSION)' -o bin/ ./cmd/meridian

# How programs are built that others get: the same source gives the same bytes.
FOR_OTHERS := -trimpath -buildvcs=false -ldflags '-s -w -buildid= -X main.version=$(VERSION)'

# $(call distributable,SYSTEM,DIR) builds DIR/meridian for a system such as linux-amd64, with its licence notices.
distributable = GOOS=$(word 1,$(subst -, ,$(1))) GOARCH=$(word 2,$(subst -, ,$(1))) $(GO) build $(FOR_OTHERS) -o $(2)/meridian ./cmd/meridian \
	&& $(GO) run ./scripts/notices -system $(1) -o $(2) ./cmd/meridian

# What image holds: linux on these processors, such as "amd64 arm64"; the first has the plain tag.
IMAGE      ?= meridian:latest
IMAGE_ARCH ?= $(shell $(GO) env GOARCH)

.PHONY: image
image: ## the container image bin/image/meridian.tar, with no engine; `docker load` and `podman load` read it
	$(foreach arch,$(IMAGE_ARCH),$(call distributable,linux-$(arch),bin/image/$(arch)) &&) true
	$(GO) run ./scripts/image -o bin/image/meridian.tar -tag $(IMAGE) $(foreach arch,$(IMAGE_ARCH),$(arch)=bin/image/$(arch)/meridian)

# The systems that release has archives for.
RELEASE ?= linux-amd64 linux-arm64 darwin-amd64 darwin-arm64

.PHONY: release
release: build ## an archive for each system of RELEASE in bin/release, with checksums, an SBOM, licence notices and shell completions
	rm -rf bin/release && mkdir -p bin/release/common/completions
	cp -r CHANGELOG.md ARCHITECTURE.md docs bin/release/common
	sed 's|](../../|](|g' scripts/release/README.md >bin/release/common/README.md
	mkdir bin/release/common/cluster && cp -r cluster/examples cluster/deploy cluster/packages bin/release/common/cluster # which the manual shows
	for shell in bash zsh fish; do bin/meridian completion $$shell >bin/release/common/completions/meridian.$$shell; done
	$(foreach system,$(RELEASE),$(call distributable,$(system),bin/release/$(system)) &&) true
	$(GO) run ./scripts/release -version $(VERSION) $(RELEASE)

# The system that packages are for: one of those of RELEASE.
PACKAGES ?= $(shell $(GO) env GOOS)-$(shell $(GO) env GOARCH)

.PHONY: packages
packages: ## a wheel with a pytest fixture and an npm package, with the program, in bin/packages; pip and npm install them from these files
	rm -rf bin/packages
	$(call distributable,$(PACKAGES),bin/packages/build)
	$(GO) run ./scripts/packages -version $(VERSION) -system $(PACKAGES) -program bin/packages/build/meridian
	rm -r bin/packages/build

SITE := bin/site
# Without inlining the program is an eighth smaller.
SMALL := -trimpath -gcflags=all=-l -ldflags '-s -w'

.PHONY: site
site: ## the console and the stories as a static page, bin/site, that runs the engine in the visitor's browser (needs xz)
	rm -rf $(SITE) && mkdir -p $(SITE)
	cp cluster/console/page/*.{js,css,svg,woff2,LICENSE} cluster/playground/page/* "$$($(GO) env GOROOT)/lib/wasm/wasm_exec.js" $(SITE)
	sed -e 's|/_meridian/console/||' -e 's|^\(<script type="module" src="\)console.js|\1world.js"></script>\n&|' cluster/console/page/index.html >$(SITE)/index.html
	GOOS=js GOARCH=wasm $(GO) build $(SMALL) -o $(SITE)/playground ./cmd/playground
	$(GO) run ./scripts/notices -system js-wasm -o $(SITE) ./cmd/playground
	$(GO) run ./cmd/playground >$(SITE)/first.json
	xz --lzma2=dict=32MiB --check=crc32 <$(SITE)/playground >$(SITE)/playground.bin && rm $(SITE)/playground

# No result comes from Go's cache, which does not see that the program changed that the end-to-end tests build.
.PHONY: test
test: ## the tests, with the end-to-end tests but for the drills: about four minutes on two cores, once they are compiled
	$(GO) test -count=1 -timeout $(TEST_TIMEOUT) ./...

# The judge of what keeps people out of a page; without npm it is left out.
AXE := bin/axe/node_modules/axe-core/axe.min.js

.PHONY: browser
browser: site ## the console and the site in a real Chromium, by mouse, by keyboard, and judged by axe-core (needs Chromium, or says that it was skipped)
	@[ -e $(AXE) ] || npm install --prefix bin/axe --no-audit --no-fund --silent axe-core@4.14.1 || echo "left out: axe-core, which npm cannot install here"
	MERIDIAN_SITE=$(CURDIR)/$(SITE) MERIDIAN_AXE=$$(realpath -qe $(AXE)) $(GO) test -count=1 -v -parallel 4 -tags browser ./cluster/console/browser | grep -v '^=== '

.PHONY: lessons
lessons: ## make browser, and every lesson at three widths, by mouse and by keyboard, and typed with the AWS CLI: some minutes
	MERIDIAN_LESSONS=all $(MAKE) --no-print-directory browser
	MERIDIAN_LESSONS=all $(GO) test -count=1 -run '^TestLessonsTyped$$' $(E2E)

.PHONY: examples
examples: packages ## the examples of tests that use Meridian: Go, pytest and Node.js, as far as they are installed
	cluster/examples/run.sh

.PHONY: container
container: ## the image under podman, killed and started again (root, podman and runc, or says that it was skipped)
	MERIDIAN_CONTAINER=1 $(GO) test -count=1 -v -run '^TestContainer$$' ./scripts/image

.PHONY: hosts
hosts: ## three Regions on nine machines, each a network namespace: cut, lost, replaced, upgraded (from BEFORE) and in chaos (root on Linux, iproute2, iptables)
	MERIDIAN_HOSTS=9 MERIDIAN_BEFORE=$(abspath $(BEFORE)) $(GO) test -count=1 -v -run '^TestNineMachines$$' $(E2E)

.PHONY: e2e
e2e: ## the end-to-end tests of make test alone: real processes on loopback, killed, cut off and started again
	$(GO) test -count=1 -timeout $(TEST_TIMEOUT) $(E2E)

.PHONY: drills
drills: ## the long stories on real processes: the loss of a Region as the manual types it, an upgrade, chaos, sealed nodes
	MERIDIAN_DRILLS=1 $(GO) test -count=1 -run '^Test(Drill|MixedVersions|Chaos|SealedNodes|ServeWithAWSCLI)$$' -timeout $(TEST_TIMEOUT) $(E2E)

# With more processors the detector of Go 1.26 can crash in virtual time; golang/go#78156 reports the like.
.PHONY: race
race: ## all tests under the race detector (needs a C compiler, slow)
	CGO_ENABLED=1 $(GO) test -race -cpu 1 -timeout 30m ./...

.PHONY: sim
sim: build ## SIM_SECONDS of simulated seeds of the protocol between Regions, new ones each time
	first=$$(date +%s)000000; \
	bin/meridian sim --seed $$first --for $$(($(SIM_SECONDS) * 500))ms; \
	bin/meridian sim --seed $$first --for $$(($(SIM_SECONDS) * 500))ms --hostile

.PHONY: scenarios
scenarios: ## every scenario of the library in all three worlds; prints which ran where: some minutes
	MERIDIAN_SCENARIOS=all $(GO) test -count=1 -v -run '^(TestLibraryInTheSimulation|TestInThisProcess)$$' -timeout 20m ./cluster/scenario
	MERIDIAN_SCENARIOS=all $(GO) test -count=1 -v -run '^TestScenarios$$' -timeout 20m $(E2E)

.PHONY: slowlink
slowlink: ## a hand-off on a link of twelve seconds each way, on real processes: two minutes
	MERIDIAN_SCENARIOS=a-hand-off-over-a-slow-link $(GO) test -count=1 -v -run '^TestScenarios$$' $(E2E)

.PHONY: terraform
terraform: ## the life of keys under Terraform (PLUGINS: a folder that mirrors hashicorp/aws): minutes
	MERIDIAN_TERRAFORM_PLUGINS=$(PLUGINS) $(GO) test -count=1 -v -run '^TestTerraform' -timeout 40m $(E2E)

# Tests of whole clusters in virtual time. What each node says is in bin/nodes.log, and the rest on the terminal.
virtually = MERIDIAN_SEARCH_SEED=$(SEARCH_SEED) $(GO) test -count=1 -v -timeout 0 -run '^$(1)$$' ./cluster/chaos \
	| { mkdir -p bin; tee bin/nodes.log; } | grep -v '^=== \| nodetest.go:'

.PHONY: search
search: ## SEARCH_TIME of clusters that are drawn, and broken in every way, in virtual time (SEARCH_SEED: the first one)
	MERIDIAN_SEARCH_FOR=$(SEARCH_TIME) $(call virtually,TestSearch)

.PHONY: linear
linear: ## LINEAR_CALLS calls of one Region through kills, cuts and nodes that come and go, judged with porcupine, in virtual time
	MERIDIAN_LINEAR_CALLS=$(LINEAR_CALLS) $(call virtually,TestLinearizable)

.PHONY: fresh
fresh: ## FRESH_CHANGES changes of each of six kinds, each used at once at every node, through the same, in virtual time
	MERIDIAN_FRESH_CHANGES=$(FRESH_CHANGES) $(call virtually,TestChangesCountAtOnce)

.PHONY: failover
failover: ## FAILOVERS times kill -9 of a leader: how long there is no leader, and no write can be made
	MERIDIAN_FAILOVERS=$(FAILOVERS) $(GO) test -count=1 -v -run '^TestFailover$$' -timeout 0 $(E2E)

.PHONY: stores
stores: ## Encrypt with an external key beside what its proxy can do, and with ordinary keys while the proxy hangs
	MERIDIAN_STORE_TURN=3s $(GO) test -count=1 -v -run '^TestKeyStoreSpeed$$' $(E2E)

.PHONY: upgrade
upgrade: ## a cluster under load goes over from an earlier version, the program BEFORE, to this one: no call may fail
	MERIDIAN_BEFORE=$(abspath $(BEFORE)) $(GO) test -count=1 -v -run '^TestUpgrade$$' $(E2E)

# $(call apicheck,FLAGS) runs scripts/apicheck on both importable modules.
apicheck = $(GO) -C scripts/apicheck run . $(1) ../.. released/meridian.txt \
	&& $(GO) -C scripts/apicheck run . $(1) ../../cluster/testcontainers released/testcontainers.txt

.PHONY: api
api: ## fail if the exported Go API is incompatible with the last release
	$(GO) -C scripts/apicheck test ./...
	$(call apicheck)

.PHONY: released
released: api ## at a release: record the data, responses and command line of the binary BEFORE under the name NAME, and the Go API of this tree
	MERIDIAN_BEFORE=$(abspath $(BEFORE)) MERIDIAN_RELEASE=$(NAME) $(GO) test -count=1 -v -run '^TestKeep$$' ./cluster/released
	$(GO) test -count=1 -run '^TestReleasedInterfaceIsPreserved$$' ./cmd/meridian -release $(NAME)
	$(call apicheck,-write)

.PHONY: replicas
replicas: ## REPLICAS keys with a replica each: how far behind the last one is, messages and CPU a key; with BEFORE also of that program
	MERIDIAN_REPLICAS=$(REPLICAS) MERIDIAN_BEFORE=$(abspath $(BEFORE)) $(GO) test -count=1 -v -run '^TestReplicasKeepUp$$' -timeout 0 $(E2E)

.PHONY: keys
keys: ## a Region of KEYS keys: start after kill -9, lists, memory, disk; then REPLICAS of them in a new Region (KEYS_IN: a folder to keep the cluster in)
	MERIDIAN_KEYS=$(KEYS) MERIDIAN_REPLICAS=$(REPLICAS) MERIDIAN_KEYS_IN=$(abspath $(KEYS_IN)) $(GO) test -count=1 -v -run '^TestManyKeys$$' -timeout 0 $(E2E)

.PHONY: powerloss
powerloss: ## 500 histories of power losses in virtual time, twice, and 900 damaged files: about 35 minutes
	MERIDIAN_CRASH_SEEDS=500 $(GO) test -count=1 -v -run '^TestPowerLoss' -timeout 0 ./eventlog/raftlog
	MERIDIAN_CRASH_SEEDS=900 $(GO) test -count=1 -v -run '^TestDamage$$' -timeout 0 ./eventlog/raftlog

.PHONY: snapshots
snapshots: ## time, size and memory of snapshots of 10^4, 10^5 and 10^6 keys: ten minutes of a core, 10 GB of disk
	MERIDIAN_SNAPSHOT_KEYS=10000,100000,1000000 $(GO) test -count=1 -v -run '^TestSizes$$' -timeout 0 ./region

.PHONY: powerloss-real
powerloss-real: ## 50 power losses of a node on a file system of its own (Linux, root)
	MERIDIAN_POWER_LOSSES=50 $(GO) test -count=1 -v -run '^TestRealPowerLoss$$' -timeout 0 $(E2E)

.PHONY: mutants
mutants: ## every planted fault of the protocol must be found by a test
	MERIDIAN_MUTANTS=1 $(GO) test -count=1 -v -run '^TestMutants$$' -timeout 60m ./keyengine/family ./replication/relay ./region/lease

.PHONY: levels
levels: ## the tests of feature levels by a program that knows one level more
	$(GO) test -tags nextlevel -run 'Level' ./eventlog/codec ./replication ./region

.PHONY: softhsm
softhsm: ## the tests of CloudHSM clusters, and of root keys in tokens, with SoftHSM 2 (needs it and a C compiler, or says that it was skipped)
	@if command -v softhsm2-util && command -v cc; then CGO_ENABLED=1 $(GO) test -tags softhsm,pkcs11 ./region/hsm ./region/rootlock; \
	else echo "softhsm: skipped, because SoftHSM 2 or a C compiler is not installed"; fi

.PHONY: fuzz
fuzz: ## FUZZ_TIME for every fuzz target
	scripts/fuzz.sh $(FUZZ_TIME)

.PHONY: hostile
hostile: ## HOSTILE_TIME of hostile requests, drawn from a seed that is printed, against a whole Region
	MERIDIAN_HOSTILE=$(HOSTILE_TIME) $(GO) test -count=1 -v -timeout 0 -run '^TestHostileMixtures$$' ./region

.PHONY: chaos
chaos: build ## CHAOS_TIME of faults on a cluster under load, judged; leaves the page CHAOS_REPORT
	bin/meridian chaos --for $(CHAOS_TIME) --report $(CHAOS_REPORT) --record bin/chaos.jsonl $(CHAOS_FLAGS)

.PHONY: bench
bench: build ## what a call costs a new cluster, beside a server that does only what must be done; leaves the page BENCH_REPORT
	dir=$$(mktemp -d); trap 'bin/meridian down --purge --data "$$dir"; rm -rf "$$dir"' EXIT; \
	bin/meridian up --detach --data "$$dir" --port $(BENCH_PORT); \
	bin/meridian bench --data "$$dir" --report $(BENCH_REPORT) $(BENCH_FLAGS)

.PHONY: microbench
microbench: ## the benchmarks of single packages, six times, to compare with benchstat
	$(GO) test -run '^$$' -bench . -benchmem -count 6 ./...

.PHONY: cover
cover: ## statement coverage, with a page in coverage/index.html
	mkdir -p coverage
	$(GO) test -coverpkg=./... -coverprofile=coverage/all.out $$($(GO) list ./... | grep -v '/cluster/e2e$$')
	$(GO) tool cover -html=coverage/all.out -o coverage/index.html
	$(GO) tool cover -func=coverage/all.out | tail -n 1

.PHONY: generate
generate: ## write the generated files again
	$(GO) generate ./...

.PHONY: format
format: ## format all Go files
	$(TOOL) gofumpt -l -w .

.PHONY: lint
lint: ## formatting, vet, staticcheck, outdated idioms, the floors, what must compile for a browser
	scripts/unformatted.sh
	$(GO) vet ./...
	$(GO) -C scripts/apicheck vet ./...
	$(TOOL) staticcheck ./...
	$(GO) fix -diff ./...
	$(GO) test -count=1 ./scripts/archtest
	GOOS=js GOARCH=wasm $(GO) build $(SMALL) -o /dev/null ./cmd/playground

.PHONY: tidy
tidy: ## go.mod and go.sum say what the code needs, no more and no less
	$(GO) mod tidy -diff
	$(GO) -C scripts/apicheck mod tidy -diff
	$(GO) mod verify

# `make check TESTED=1` leaves out the tests, for who has just run them. With FUZZ_TIME=0 no new inputs are tried; the tests have those that are known.
.PHONY: check
check: lint tidy api ## everything that must hold before a change goes in: lint, API compatibility, generated files, tests, mutants, drills, fuzz
	scripts/unchanged.sh $(MAKE) --no-print-directory generate
	$(if $(TESTED),,$(MAKE) --no-print-directory test)
	$(MAKE) --no-print-directory mutants
	$(MAKE) --no-print-directory levels
	$(MAKE) --no-print-directory drills
	$(if $(filter 0,$(FUZZ_TIME)),,$(MAKE) --no-print-directory fuzz)

.PHONY: clean
clean: ## remove what was built here; a cluster's data in .meridian stays
	rm -rf bin coverage
