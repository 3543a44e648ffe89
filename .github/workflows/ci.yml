name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 5 * * 1" # weekly, to pick up newly published vulnerabilities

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
            targets: lint lint-scripts tidy api generated levels race-core
          - name: clusters
            targets: privileged replay drills upgrade modelcheck
          - name: other-programs
            targets: last-release examples browser softhsm stack kubernetes container terraform
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # `make upgrade` builds the last release from the history
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false # its key is the same in every job, so only the first job to finish would save a cache
      # Each job compiles with its own flags and needs its own tools, so each has its own cache.
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cache/go-build
            ~/go/pkg/mod
            bin/tools/maven
          key: ${{ matrix.name }}-${{ hashFiles('**/go.sum', '**/pom.xml') }}
          restore-keys: ${{ matrix.name }}-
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
          CI=true "TEST_RESULTS=$RUNNER_TEMP/${{ matrix.name }}.tsv" .ci/run ${{ matrix.targets }}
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

  next-go:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      # `make simulator` fails where `make replay` would skip.
      - run: make test simulator replay TEST_TIMEOUT=20m

  # The README's commands, with the system's bash 3.2, make 3.81 and BSD tools.
  macos:
    if: github.event_name != 'schedule'
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
      - run: |
          ./scripts/cluster.sh up --detach
          bin/meridian status
          bin/meridian down --purge
      - run: make test TEST_TIMEOUT=20m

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
      - run: make vuln
