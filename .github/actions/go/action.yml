name: Go with caches
description: Installs Go, and keeps its caches and Maven's downloads between the runs of a job.

inputs:
  version:
    description: The version of Go.
    default: "1.26"
  cache:
    description: The name of the cache. Each job compiles with its own flags, and so needs its own.
    required: true

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: ${{ inputs.version }}
        cache: false
    # GitHub saves a cache only under a new key, and Go deletes entries that it has not used for five days.
    # A key for each run saves the times of use with the entries.
    - uses: actions/cache@v5
      with:
        path: |
          ~/.cache/go-build
          ~/Library/Caches/go-build
          ~/go/pkg/mod
          bin/tools/maven
        key: ${{ inputs.cache }}-${{ github.run_id }}
        restore-keys: ${{ inputs.cache }}-
