name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 5 * * 1" # weekly, for `make soak` and newly published vulnerabilities
  workflow_dispatch:

# A push to a pull request cancels its earlier run. Every other run has a group of its own, and finishes.
concurrency:
  group: ${{ github.workflow }}-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

permissions:
  contents: read

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        # Together, the jobs run the steps of .ci/run; scripts/archtest checks that.
        include:
          - name: tests
            targets: test
          - name: static-checks
            targets: lint lint-scripts race
          - name: clusters
            targets: privileged replay drills upgrade
          - name: other-programs
            targets: programs examples last-release container browser
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # `make upgrade` builds the last release from the history
      - uses: ./.github/actions/go
        with:
          cache: ${{ matrix.name }}
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # `make test` runs as an ordinary user, as the README has it.
      - if: matrix.name == 'tests'
        run: |
          sudo scripts/tools/install.sh debian
          sudo chown -R "$USER" "$GITHUB_WORKSPACE"
          TEST_RESULTS=$RUNNER_TEMP/tests.tsv .ci/run ${{ matrix.targets }}
      # Root is needed to install packages, and for the tests that use Podman, namespaces and loop devices.
      # Root uses the runner's Go caches, which the cache action restores and saves.
      - if: matrix.name != 'tests'
        run: >-
          sudo env "PATH=$PATH" "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)"
          CI=true GITHUB_ACTIONS=true "TEST_RESULTS=$RUNNER_TEMP/${{ matrix.name }}.tsv" .ci/run ${{ matrix.targets }}
      - if: ${{ !cancelled() }}
        run: sudo chown -R "$USER" "$RUNNER_TEMP" "$GITHUB_WORKSPACE" "$(go env GOCACHE)" "$(go env GOMODCACHE)"
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}
          path: ${{ runner.temp }}/${{ matrix.name }}.tsv

  summary:
    if: ${{ !cancelled() && github.event_name != 'schedule' }}
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - uses: actions/download-artifact@v8
        with:
          path: ${{ runner.temp }}/results
          merge-multiple: true
      - run: |
          cat "$RUNNER_TEMP"/results/*.tsv >"$RUNNER_TEMP/all.tsv"
          TEST_RESULTS=$RUNNER_TEMP/all.tsv .ci/run --summary
      # A job that ended before its steps, or timed out, has recorded no failure.
      - if: needs.test.result != 'success'
        run: |
          echo "a test job did not succeed" >&2
          exit 1

  soak:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: ./.github/actions/go
        with:
          cache: soak
      - run: make soak SIZE=long TEST_TIMEOUT=20m
      # A failed search or fuzz target saves the input that reproduces it.
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: soak-failures
          path: |
            bin/*.json
            bin/*.log
            **/testdata/fuzz

  modelcheck:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/go
        with:
          cache: modelcheck
      - run: make soak PART=modelcheck

  next-go:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/go
        with:
          version: "1.27"
          cache: next-go
      - run: make test replay ALL_TESTS=1 TEST_TIMEOUT=20m
        env:
          GOFLAGS: -count=1 # the restored cache also holds test results

  # The README's commands, with the system's bash 3.2, make 3.81 and BSD tools.
  macos:
    if: github.event_name != 'schedule'
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/go
        with:
          cache: macos
      - run: |
          ./scripts/cluster.sh up --detach
          bin/meridian status
          bin/meridian down --purge
      - run: GOTMPDIR=$(scripts/testdir.sh) make test ALL_TESTS=1 TEST_TIMEOUT=20m
        env:
          GOFLAGS: -count=1

  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache: false
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...
