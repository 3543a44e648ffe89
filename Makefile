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
# Only `make lint` runs vet, which has to analyze every dependency.
GOTEST  ?= scripts/gotest.sh -vet=off
INSTALL := scripts/tools/install.sh
VERSION ?= $(shell scripts/version.sh)
# `make build` appends the commit, unless VERSION is given.
BUILD_VERSION = $(if $(filter file,$(origin VERSION)),$(shell scripts/version.sh --commit),$(VERSION))

# What `make test` runs. It prints these two with each failure.
TEST_PACKAGE := ./...
TEST_NAME    :=
# How much a test tries (long, a number or a duration), and from which seed; see internal/sizetest.
SIZE :=
SEED :=
# The part of `make soak` to run alone.
PART :=
# A package whose tests run longer than this is assumed to hang. The limit leaves room for an overloaded machine.
TEST_TIMEOUT ?= 2h
# A Terraform filesystem mirror that contains hashicorp/aws, to test another version than the pinned one.
PLUGINS ?=
# The binary of an earlier release, for upgrade tests and as a benchmark baseline.
BEFORE ?=
# For `make footprint`: a local-kms binary to compare with (it listens on all interfaces), a
# moto_server, the row groups to measure, the number of rounds, and the length of an idle period.
# The Python rows of the group waits need python3 with boto3 and pytest.
LOCAL_KMS    ?=
MOTO_SERVER  ?=
ROWS         ?= waits,start,serve,named,unnamed,up,seed,replica,writes,lifecycle,resets,evacuation,crowd,crowd-up
ROUNDS       ?= 3
IDLE_SECONDS ?= 5
# The HTML report, cluster port and extra flags (such as --operation Encrypt) of `make bench`.
BENCH_REPORT ?= bin/bench.html
BENCH_PORT   ?= 9300
BENCH_FLAGS  ?=

E2E := ./cluster/test/e2e
# With this, the tests of real processes run the binary of `make build` instead of linking their own.
BUILT := MERIDIAN_BINARY=$(CURDIR)/bin/meridian

# $(call unless_in_gate,STEP,COMMAND) omits a command if this run of .ci/run has a step that includes it.
unless_in_gate = $(if $(filter $(1),$(GATE_STEPS)),,$(2))

##@ Everyday

.PHONY: build
build: ## build bin/meridian; MERIDIAN_DEBUG_BUILD=1 keeps the debug information
	GO=$(GO) scripts/build.sh $(BUILD_VERSION)

# The tests have small heaps and allocate heavily, hence GOGC. A run with a SIZE may be a measurement, so it keeps the
# default. Only a quick run keeps its files in memory. A test that is named runs even if it is slow, or compiles mutants.
TEST_QUICK = $(if $(ALL_TESTS)$(SIZE)$(TEST_NAME),,quick)
TEST_ENV   = MERIDIAN_TEST_SIZE=$(or $(SIZE),$(TEST_QUICK)) MERIDIAN_TEST_SEED=$(SEED) MERIDIAN_BEFORE=$(abspath $(BEFORE)) \
	$(if $(TEST_NAME),MERIDIAN_MUTANTS=1) $(if $(SIZE),,GOGC=400) $(if $(TEST_QUICK),GOTMPDIR="$$(scripts/testdir.sh)") \
	TEST_RERUN='$(strip make test $(foreach name,ALL_TESTS SIZE SEED BEFORE,$(if $($(name)),$(name)=$($(name)))))'

# Go's test cache skips the packages whose inputs have not changed. Some packages mostly wait for timeouts, which would
# leave one of two cores idle, hence -p.
.PHONY: test
test: ## run the tests whose inputs have changed; takes ALL_TESTS=1, TEST_PACKAGE, TEST_NAME, SIZE and SEED
	@echo "testing $(TEST_PACKAGE) (the first run compiles for several minutes)"
	@scripts/testenv.sh env $(TEST_ENV) $(GOTEST) -timeout $(TEST_TIMEOUT) $(if $(filter 2,$(shell nproc 2>/dev/null)),-p 3) \
		$(if $(TEST_NAME),-count=1 -v -run '^$(subst /,$$/^,$(TEST_NAME))$$') $(TEST_PACKAGE)

.PHONY: format
format: ## format all Go files
	"$$($(INSTALL) go gofumpt)" -l -w .

.PHONY: generate
generate: ## regenerate the generated source files, such as the KMS API types
	$(GO) generate ./...

# $(call analyze,TAGS,PACKAGES[,ENVIRONMENT]) runs vet and staticcheck.
analyze = $(3) $(GO) vet -tags '$(1)' $(2) && $(3) "$$($(INSTALL) go staticcheck)" -tags '$(1)' $(2)

# The tag browser only adds files. The others replace some, so their packages are analyzed again.
define ANALYZE
$(call analyze,browser,./...)
$(call analyze,nextlevel,./keyengine ./eventlog/codec ./replication ./region)
$(GO) fix -diff ./...
endef
ANALYZE_PKCS11 = $(call analyze,softhsm pkcs11,$(PKCS11_PACKAGES),CGO_ENABLED=1)
PKCS11_PACKAGES := ./region/customstore/hsm ./region/storage/rootlock

.PHONY: lint
lint: ## run gofumpt, vet, staticcheck, go fix and the architecture rules; check go.mod and the generated files
	scripts/unformatted.sh
	$(ANALYZE)
	$(call unless_in_gate,test,$(GOTEST) -count=1 ./scripts/archtest)
	$(call unless_in_gate,browser,$(BUILD_WASM) -o /dev/null ./cmd/playground)
	$(GO) mod tidy -diff
	$(GO) mod verify
	scripts/unchanged.sh $(GO) generate ./...
	if command -v cc; then $(ANALYZE_PKCS11); else scripts/skip.sh "linting the PKCS #11 code" "needs a C compiler"; fi

.PHONY: check
check: ## run what must pass before a merge: the steps of .ci/run that need only Go and a C compiler
	.ci/run --check

SOAK = GOTEST='$(GOTEST)' SIZE=$(SIZE) SEED=$(SEED) scripts/testenv.sh scripts/soak.sh

.PHONY: soak
soak: ## run what must also pass before a release, or go on with it after an interruption; takes PART, SIZE and SEED
	@$(SOAK) $(PART)

.PHONY: lasting answers
lasting: ## check that writes and replication continue while a fault lasts (a part of soak)
answers: ## check that simulated scenarios give the same answers as real nodes (a part of soak)
lasting answers:
	@$(SOAK) $@

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^##@ / {printf "\n%s\n", substr($$0, 5)} \
		/^[a-z][a-z0-9-]*:.*## / {printf "  make %-13s %s\n", $$1, $$2}' Makefile
	@printf '\nA word in capitals is a variable, as in `make soak PART=fuzz`. The Makefile begins with the defaults.\n'

.PHONY: clean
clean: ## remove build output (cluster data in .meridian is kept)
	rm -rf bin

##@ Other steps of make check

.PHONY: drills
drills: build ## run the slow end-to-end tests: Region loss, upgrade, chaos, sealed nodes, the manual's slow examples
	$(BUILT) MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -timeout $(TEST_TIMEOUT) \
		-run '^Test(Drill|MixedVersions|Chaos|ChaosProgram|SealedNodes|ServeWithAWSCLI)$$' $(E2E)
	python=$$($(INSTALL) python boto3 pytest pip hatchling || true); \
	PATH=$${python:+$$(dirname "$$python"):}$$PATH $(BUILT) \
		MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -run '^TestExamples$$//slow' -timeout $(TEST_TIMEOUT) $(E2E)/manual

# The most concurrent packages, slowest first.
RACE_PACKAGES := ./eventlog/raftlog ./cluster/test/integration \
	./cluster/gateway ./cluster/gateway/recorder ./cluster/operate/controlapi ./cluster/operate/inprocess \
	./cluster/kmstest ./cluster/internal/faults/rules ./region/api/httpserver ./region/api/audit ./region/peer/fault ./region/peer/forward \
	./region/peer/internal/mux ./region/peer/network/memnet ./replication/membus ./eventlog/memlog ./internal/seldom

# With more than one processor, Go 1.26's race detector can crash under testing/synctest. See
# golang/go#78156 for a similar report. The searches of power losses, damaged files and lasting faults would
# take most of the time, so they run only with TEST_PACKAGE.
.PHONY: race
race: ## run the concurrent packages' tests, or TEST_PACKAGE's, under the race detector (needs a C compiler)
ifeq ($(origin TEST_PACKAGE),file)
	CGO_ENABLED=1 $(GOTEST) -race -cpu 1 -count=1 -timeout 20m -skip '^Test(PowerLoss|Damage$$|Lasting)' $(RACE_PACKAGES)
	CGO_ENABLED=1 $(GOTEST) -race -cpu 1 -count=1 -run Concurrent ./cluster/operate
else
	CGO_ENABLED=1 $(GOTEST) -race -cpu 1 -timeout $(TEST_TIMEOUT) $(TEST_PACKAGE)
endif

.PHONY: replay
replay: build ## check that a seed of `chaos --simulate` always gives the same run (the first build takes minutes)
	reason=$$($(GO) run ./scripts/simgo check); \
	[ -z "$$reason" ] || exec scripts/skip.sh "make replay" "$$reason"; \
	$(BUILD_SIMULATOR); \
	$(GO) run ./scripts/simgo test -vet=off -count=1 ./cluster/chaos/simulator/seeded; \
	export MERIDIAN_SIMULATOR=$(CURDIR)/bin/meridian-simulator; \
	$(GOTEST) -count=1 ./cluster/chaos/simulator ./scripts/simgo; \
	$(BUILT) MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -run '^TestExamples$$//simulated' -timeout $(TEST_TIMEOUT) $(E2E)/manual

# The commit of the newest release in cluster/test/released/testdata. It is empty in a shallow clone.
LAST_RELEASE := $(firstword $(shell git rev-list --no-walk --ignore-missing $(notdir $(wildcard cluster/test/released/testdata/*)) -- 2>/dev/null))
UPGRADE_FROM := $(or $(BEFORE),$(LAST_RELEASE:%=bin/released/%/meridian))

# A release is built with its version, by which a start decides whether it may run beside that release.
bin/released/%/meridian:
	source=$$(mktemp -d); trap 'rm -rf "$$source"' EXIT; \
	git archive $* | tar -x -C "$$source"; \
	version=$$(sed -n 's/^  "version": "\(.*\)",$$/\1/p' "$$source/package.json"); \
	$(GO) -C "$$source" build -ldflags "-s -w -X main.version=$$version" -o $(abspath $@) ./cmd/meridian

# The tag nextlevel adds a feature level, so that the mechanism is tested even if this release has no new format.
.PHONY: upgrade
upgrade: build $(UPGRADE_FROM) ## upgrade the stored formats by a level, and a loaded cluster from the last release (or BEFORE=binary)
	$(GOTEST) -tags nextlevel -run 'Level' ./eventlog/codec ./replication ./region
	$(BUILT) MERIDIAN_BEFORE=$(abspath $(UPGRADE_FROM)) $(GOTEST) -count=1 -run '^Test(Upgrade.*|CommandsAgainstLastRelease)$$' $(E2E)

# Only Go's caches and the release's binary keep a result. A finding of the analyzers is for `make lint` to report.
.PHONY: precompile
precompile: $(UPGRADE_FROM) ## compile for browser, upgrade, lint, race and replay; .ci/run does so while other steps wait
	$(BUILD_WASM) -o /dev/null ./cmd/playground
	CGO_ENABLED=1 $(GO) list -race -export -test $(RACE_PACKAGES) ./cluster/operate
	$(BUILD_SIMULATOR)
	$(ANALYZE)
	$(ANALYZE_PKCS11)

##@ Steps of .ci/run that need root or other programs

# `make test` skips these tests unless root runs it.
PRIVILEGED_TESTS := AttackMemoryAfterDeletion|CommandIgnoresAnotherUsersProject|DiskFails|MountedNodeIsLeftAlone|RealPowerLoss|RecoveriesShortOfSpace|StopWithoutPermission|TwoMachines|UnitKeepsProcessesVisible

.PHONY: privileged
privileged: build ## run the tests that trace a node, mount a disk or create namespaces (needs root)
	scripts/testenv.sh env $(BUILT) $(GOTEST) -count=1 -run '^Test($(PRIVILEGED_TESTS))$$' -timeout $(TEST_TIMEOUT) $(E2E) ./cluster/cli

.PHONY: lint-scripts
lint-scripts: ## lint Python, JavaScript and Java (installs the linters in bin/tools)
	scripts/lint/run.sh

.PHONY: examples
examples: packages ## run the examples, recipes and library tests against the built packages
	$(call unless_in_gate,test,AWS_ENDPOINT_URL=http://127.0.0.1:1 MERIDIAN_ENDPOINT= $(GOTEST) -count=1 ./cluster/examples/gotest)
	cluster/examples/run.sh

.PHONY: last-release
last-release: build ## run the last release's examples, recipes and library tests, unchanged, against today's code
	cluster/test/released/programs.sh bin/meridian $(LAST_RELEASE)

# The accessibility checker.
AXE := bin/axe/node_modules/axe-core/axe.min.js

.PHONY: browser
browser: build site ## test the console, the site and the HTML reports in Chromium; SIZE=long adds every lesson
	@[ -e $(AXE) ] || npm install --prefix bin/axe --no-audit --no-fund --silent axe-core@4.14.1 \
		|| scripts/skip.sh "accessibility checks" "npm cannot install axe-core"
	chromium=$$($(INSTALL) chromium) || exec scripts/skip.sh "make browser" "needs Chromium in PATH, or in MERIDIAN_CHROMIUM"; \
	$(BUILT) MERIDIAN_CHROMIUM=$$chromium MERIDIAN_SITE=$(CURDIR)/$(SITE) MERIDIAN_AXE=$$(realpath -qe $(AXE)) MERIDIAN_TEST_SIZE=$(SIZE) \
		$(GOTEST) -count=1 -parallel 4 -timeout $(TEST_TIMEOUT) -tags browser ./cluster/study/console/browser

# The tests of all programs run side by side, because Terraform's provider mostly sleeps. If micromamba cannot install a
# program, its tests look in PATH.
.PHONY: programs
programs: build ## test with moto, Terraform, kube-apiserver and SoftHSM (needs micromamba); SIZE=long adds lag to Terraform
	moto=$$($(INSTALL) conda moto || true); \
	terraform=$$($(INSTALL) conda terraform || true); \
	kubernetes=$$($(INSTALL) conda kubernetes || true); \
	export PATH=$${terraform:+$$terraform/bin:}$$PATH$${moto:+:$$moto/bin} $(BUILT) MERIDIAN_TEST_SIZE=$(SIZE) \
		MERIDIAN_MOTO=$${moto:+$$moto/bin/moto_server} MERIDIAN_KUBERNETES=$$kubernetes \
		MERIDIAN_TERRAFORM_PLUGINS=$(or $(abspath $(PLUGINS)),$${terraform:+$$terraform/plugins}); \
	$(GOTEST) -count=1 -parallel 4 -timeout 40m -run '^Test(Stack|Terraform|Kubernetes)|^TestExamples$$//(moto|terraform)' \
		$(E2E) $(E2E)/manual
	command -v softhsm2-util && command -v cc || exec scripts/skip.sh "the tests with SoftHSM" "needs SoftHSM 2 and a C compiler"; \
	CGO_ENABLED=1 $(GOTEST) -tags softhsm,pkcs11 $(PKCS11_PACKAGES)

.PHONY: container
container: image ## build both container images and test them under Podman (needs root; installs its tools)
	scripts/image/container.sh

##@ Benchmarks

.PHONY: bench
bench: build ## benchmark a new cluster against a minimal baseline server and write BENCH_REPORT
	dir=$$(mktemp -d); trap 'bin/meridian down --purge --data "$$dir"; rm -rf "$$dir"' EXIT; \
	bin/meridian up --detach --data "$$dir" --port $(BENCH_PORT); \
	bin/meridian bench --data "$$dir" --report $(BENCH_REPORT) $(BENCH_FLAGS)

.PHONY: footprint
footprint: ## measure latency, start-up time, idle CPU and memory (needs a quiet Linux machine); takes ROWS and BEFORE
	MERIDIAN_FOOTPRINT=$(ROWS) MERIDIAN_TEST_SIZE=$(ROUNDS) MERIDIAN_IDLE_SECONDS=$(IDLE_SECONDS) MERIDIAN_BEFORE=$(abspath $(BEFORE)) \
		MERIDIAN_LOCAL_KMS=$(abspath $(LOCAL_KMS)) MERIDIAN_MOTO=$(abspath $(MOTO_SERVER)) \
		$(GOTEST) -count=1 -v -run '^TestFootprint$$' -timeout 0 $(E2E) | grep -v '^=== \|--- PASS'

.PHONY: failover
failover: ## measure how long writes stop when a leader is killed or frozen, SIZE times
	MERIDIAN_TEST_SIZE=$(or $(SIZE),50) MERIDIAN_BEFORE=$(abspath $(BEFORE)) $(GOTEST) -count=1 -v -run '^TestFailover$$' -timeout 0 $(E2E)

.PHONY: keys
keys: ## measure a Region with SIZE keys: restart, lists, memory, disk (KEYS_IN keeps the data)
	MERIDIAN_TEST_SIZE=$(or $(SIZE),1000000) MERIDIAN_REPLICAS=$(or $(REPLICAS),10000) MERIDIAN_KEYS_IN=$(abspath $(KEYS_IN)) \
		$(GOTEST) -count=1 -v -run '^TestManyKeys$$' -timeout 0 $(E2E)

.PHONY: snapshots
snapshots: ## measure snapshots of 10^4 to 10^6 keys (slow, and needs gigabytes of disk)
	MERIDIAN_TEST_SIZE=long $(GOTEST) -count=1 -v -run '^TestSizes$$' -timeout 0 ./region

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
BUILD_WASM = GOOS=js GOARCH=wasm $(GO) build -trimpath -gcflags=all=-l -ldflags '-s -w'

.PHONY: site
site: ## build bin/site, a console that runs in the browser without a server (needs xz)
	rm -rf $(SITE) && mkdir -p $(SITE)
	cp cluster/study/console/page/*.{js,css,svg,woff2,LICENSE} cluster/study/playground/page/* "$$($(GO) env GOROOT)/lib/wasm/wasm_exec.js" $(SITE)
	sed -e 's|/_meridian/console/||' -e 's|^\(<script type="module" src="\)console.js|\1world.js"></script>\n&|' cluster/study/console/page/index.html >$(SITE)/index.html
	$(BUILD_WASM) -o $(SITE)/playground ./cmd/playground
	$(GO) run ./scripts/notices -system js-wasm -o $(SITE) ./cmd/playground
	$(GO) run ./cmd/playground >$(SITE)/first.json
	xz --lzma2=dict=32MiB --check=crc32 <$(SITE)/playground >$(SITE)/playground.bin && rm $(SITE)/playground

BUILD_SIMULATOR = $(GO) run ./scripts/simgo build -ldflags "-X main.commit=$$(scripts/commit.sh)" \
	-o bin/meridian-simulator ./cluster/chaos/simulator/worker

.PHONY: simulator
simulator: ## build bin/meridian-simulator for `chaos --simulate`; its runtime is patched, so never distribute it
	$(BUILD_SIMULATOR)

.PHONY: pictures
pictures: build ## regenerate the screenshots and the sequence diagrams in docs (needs Chromium and curl)
	$(GO) build -tags browser -o bin/ ./scripts/screenshot
	MERIDIAN_CHROMIUM=$$($(INSTALL) chromium) scripts/screenshot/run.sh bin/meridian bin/screenshot docs/console.png
	MERIDIAN_CHROMIUM=$$($(INSTALL) chromium) $(BUILT) MERIDIAN_DIAGRAMS=$(CURDIR)/docs \
		$(GOTEST) -count=1 -tags browser -run '^Test(Diagrams|RaftPicture)$$' ./cluster/study/console/browser

.PHONY: released
released: ## save the data, responses and help of the binary BEFORE, as test data for release NAME
	MERIDIAN_BEFORE=$(abspath $(BEFORE)) MERIDIAN_RELEASE=$(NAME) $(GOTEST) -count=1 -v -run '^TestKeep$$' ./cluster/test/released
	$(GOTEST) -count=1 -run '^TestReleasedInterfaceIsPreserved$$' ./cluster/cli -release $(NAME)
