#!/usr/bin/env bash
# Lints every Python and JavaScript file that exempt.txt does not list, and type-checks those that
# are not tests or examples. Then it lints Java. A tool that cannot be installed is reported as skipped.
set -euo pipefail
cd "$(dirname "$0")/../.."
config=scripts/lint
status=0

# list PATTERN... prints the matching files, whether committed or not.
list() {
  git ls-files --cached --others --exclude-standard -- "$@" | { grep -vxFf "$config/exempt.txt" || true; } |
    while read -r file; do [ ! -e "$file" ] || echo "$file"; done
}
sources() { list "$@" | grep -Ev '(^|/)(tests|testdata|examples)/|(^|/)test_[^/]*$|\.test\.[cm]?js$|^scripts/lint/'; }
check() {
  echo "lint-scripts: $1"
  "${@:2}" || status=1
}

# tsc also checks the files that its arguments import, so errors in exempt files are filtered out.
typecheck() {
  local output
  output=$("$modules/.bin/tsc" --noEmit --strict --allowJs --checkJs --target es2023 --lib es2023,dom --module preserve \
    --typeRoots "$modules/@types" --types node --pretty false "$@" 2>&1) && return
  [ -n "$output" ] && ! grep -v '^ ' <<<"$output" | grep -vf <(sed 's/.*/^&(/' "$config/exempt.txt")
}

mapfile -t files < <(list '*.py' '*.pyi')
if python=$(scripts/tools/install.sh python mypy pytest hatchling) && ruff=$(PATH=$(dirname "$python"):$PATH command -v ruff); then
  check "ruff check" "$ruff" check --quiet --no-cache --config "$config/ruff.toml" "${files[@]}"
  mapfile -t files < <(sources '*.py' '*.pyi')
  check mypy "$python" -m mypy --strict --cache-dir bin/tools/mypy-cache "${files[@]}"
else
  scripts/skip.sh "ruff and mypy" "needs micromamba, or ruff, mypy, pytest and hatchling"
fi

if modules=$(scripts/tools/install.sh node); then
  mapfile -t files < <(list '*.js' '*.mjs' '*.cjs')
  check eslint env NODE_PATH="$modules" "$modules/.bin/eslint" --config "$config/eslint.config.cjs" "${files[@]}"
  mapfile -t files < <(sources '*.js' '*.mjs' '*.cjs' '*.ts')
  check tsc typecheck "${files[@]}"
else
  scripts/skip.sh "eslint and tsc" "npm is missing or cannot install them"
fi

check "palantir-java-format and Checkstyle" "$config/java.sh"
exit $status
