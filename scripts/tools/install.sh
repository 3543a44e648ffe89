#!/usr/bin/env bash
# Provides the Python and Node.js tools of `make packages`, `make examples` and `make lint-scripts`, in bin/tools.
#
#   install.sh python MODULE...   prints a Python interpreter that can import the modules
#   install.sh node               prints a node_modules directory with the packages below
#
# It exits with 1 if the tools are unavailable, so that the caller can report a skip.
set -euo pipefail
cd "$(dirname "$0")/../.."
tools=$PWD/bin/tools

conda_packages=(python=3.11 pip=26.2.1 pytest=9.1.1 boto3=1.43.107 hatchling=1.32.4 ruff=0.16.9 mypy=2.3.0)
npm_packages=(@aws-sdk/client-kms@3.1164.0 eslint@10.17.0 @eslint/js@10.0.1 globals@17.15.1 typescript@7.1.2 @types/node@20.19.43)

# ensure DIR PINS COMMAND... runs an installer unless DIR already holds the pinned versions.
ensure() {
  local dir=$1 pins=$2
  shift 2
  [ "$(cat "$dir/.pins" 2>/dev/null)" = "$pins" ] && return
  command -v "$1" >/dev/null || return
  rm -rf "$dir" && mkdir -p "$tools" && "$@" >&2 && echo "$pins" >"$dir/.pins"
}

case ${1:-} in
python)
  shift
  ensure "$tools/python" "${conda_packages[*]}" \
    micromamba create --quiet --yes --prefix "$tools/python" --override-channels --channel conda-forge "${conda_packages[@]}" || true
  for python in "$tools/python/bin/python" python3 /usr/bin/python3; do
    if "$python" -c 'import sys; [__import__(name) for name in sys.argv[1:]]' "$@" 2>/dev/null; then
      command -v "$python"
      exit
    fi
  done
  exit 1
  ;;
node)
  ensure "$tools/node" "${npm_packages[*]}" \
    npm install --prefix "$tools/node" --no-audit --no-fund --no-package-lock --loglevel error "${npm_packages[@]}"
  # A dependency of eslint ships Go source, which `./...` and gofumpt would treat as ours.
  find "$tools/node" -name '*.go' -delete
  echo "$tools/node/node_modules"
  ;;
*)
  echo "usage: install.sh python MODULE... | node" >&2
  exit 2
  ;;
esac
