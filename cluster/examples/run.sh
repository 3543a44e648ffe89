#!/usr/bin/env bash
# Runs the examples as a user would, in empty directories: with the packages installed from a Git URL
# or a clone, and from the files in bin/packages. Also runs the manual's pytest examples and the packages'
# own tests. A part whose tools cannot be installed is reported as skipped.
set -euo pipefail
cd "$(dirname "$0")"
examples=$PWD
root=$(cd ../.. && pwd)
unset MERIDIAN_ENDPOINT
export AWS_ENDPOINT_URL=http://127.0.0.1:1 # an example that fails to redirect its clients must not reach AWS

fail() {
  echo "--- FAIL: $1"
  exit 1
}

read -ra go_test <<<"${GOTEST:-go test}"
(cd ../testcontainers && "${go_test[@]}" -count=1 ./...) # only compiles here; `make container` runs its tests

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

echo "==> a Go test of a cluster, in a module of its own"
mkdir "$dir/go" && cp gotest/cluster_test.go "$dir/go"
# Unlike a replace directive, a workspace shares the checkout's compiled packages.
(cd "$dir/go" && go mod init example.com/orders && go work init . "$root" && go test -count=1)

if wc -l python/recipes/*.py node/recipes/*.mjs | awk '$1 > 20 && $2 != "total"' | grep .; then
  fail "a recipe is longer than 20 lines"
fi

# snapshot commits the working tree to a new repository and prints its URL. The URL of the checkout
# itself would leave out uncommitted changes.
snapshot() {
  git init --quiet "$dir/repository"
  git -C "$root" ls-files -z --cached --others --exclude-standard |
    tar -C "$root" --null --ignore-failed-read -T - -c | tar -C "$dir/repository" -x
  git -C "$dir/repository" add --all
  git -C "$dir/repository" -c user.name=test -c user.email=test@example.com commit --quiet --no-gpg-sign --no-verify -m snapshot
  echo "git+file://$dir/repository"
}

# without_go COMMAND... runs a command for which the go command fails.
without_go() {
  mkdir -p "$dir/no-go"
  printf '#!/bin/sh\necho "a prebuilt package must not need Go" >&2\nexit 1\n' >"$dir/no-go/go"
  chmod +x "$dir/no-go/go"
  PATH=$dir/no-go:$PATH "$@"
}

# check_installed BINARY DIR SOURCE checks an installed binary's version and commit, that DIR has its licences,
# and that the build is reproducible: all installations of one commit must have the same binary.
check_installed() {
  local repository=$root commit
  [ "$("$1" version)" = "meridian $("$root/scripts/version.sh")" ] || fail "$1 has the wrong version"
  [[ $3 != git+* ]] || repository=$dir/repository
  commit=$(git -C "$repository" rev-parse HEAD)
  [[ $("$1" version -o json) == *"\"commit\": \"$commit"* ]] || fail "$1 does not name the commit $commit"
  [ -e "$dir/binary-$commit" ] || cp "$1" "$dir/binary-$commit"
  cmp "$1" "$dir/binary-$commit"
  cmp "$2/LICENSE" "$root/LICENSE"
  grep -q 'Go standard library' "$2/THIRD_PARTY_NOTICES"
}

# pip_install NAME SOURCE installs the package in a virtual environment and runs the first example.
# The environment inherits pip, hatchling, pytest and boto3 from $python, so pip needs no index.
pip_install() {
  echo "==> pip install $2"
  mkdir "$dir/$1" && cd "$dir/$1"
  "$python" -m venv --without-pip --system-site-packages venv
  venv/bin/python -m pip install --quiet --no-index --no-build-isolation "$2"
  check_installed venv/bin/meridian venv/lib/*/site-packages/meridian_kms-*.dist-info/licenses "$2"
  cp "$examples"/python/test_*.py .
  venv/bin/python -m pytest -q test_*.py
}

# npm_install NAME SOURCE installs the package and runs the first example and the tests on the package's page.
# Node.js finds the AWS SDK and the test runners in $dir/npm/node_modules.
npm_install() {
  echo "==> npm install $2"
  mkdir "$dir/npm/$1" && cd "$dir/npm/$1"
  echo '{"private": true}' >package.json
  npm install --no-audit --no-fund --loglevel error "$2"
  check_installed node_modules/.bin/meridian node_modules/meridian-kms/bin/npm "$2"
  cp "$examples"/node/*.test.mjs .
  node --test --test-reporter=spec ./*.test.mjs
  page_test node:test kms.test.mjs node --test
  page_test Jest kms.test.js node "$modules/jest/bin/jest.js"
  page_test Vitest kms.test.mjs node "$modules/vitest/vitest.mjs" run
}

# page_test HEADING FILE COMMAND... saves the test under a heading of the Node.js package's page, and runs it.
page_test() {
  sed -n "/^### $1\$/,/^\`\`\`\$/p" "$root/cluster/packages/node/README.md" | sed '1,/^```js$/d;$d' >"$2"
  [ -s "$2" ] || fail "the Node.js package's page has no test for $1"
  "${@:3}" "$2"
  rm "$2"
}

# fails_without_handling FILE ERROR COMMAND... replaces the line of a recipe that has the comment
# "without handling: CODE" with CODE, and requires the test to fail with a message matching ERROR.
fails_without_handling() {
  local file=unhandled/${1##*/} output
  mkdir -p unhandled
  sed -E 's,^( *).*(#|//) without handling: (.*),\1\3,' "$1" >"$file"
  if output=$("${@:3}" "$file" 2>&1) || ! grep -Eq "$2" <<<"$output"; then
    echo "$output"
    fail "without its handling, $1 must fail with $2"
  fi
  echo "ok: $1 fails without its handling"
}
replica_error='NotFoundException|KMSInvalidStateException'

git_url=$(snapshot)

if python=$("$root/scripts/tools/install.sh" python boto3 pytest pip hatchling); then
  pip_install pip-git "$git_url#subdirectory=cluster/packages/python"
  without_go pip_install pip-file "$root"/bin/packages/*.whl
  cp -r "$examples/python/recipes" "$root/cluster/packages/python/tests" .

  "$python" -m venv --without-pip bare # has neither pytest nor boto3
  "$python" -m pip --python bare/bin/python install --quiet --no-index "$root"/bin/packages/*.whl
  bare/bin/python -m unittest discover --start-directory tests --pattern test_standalone.py

  pytest=(venv/bin/python -m pytest -q --tb=line)
  for page in README.md docs/check.md; do
    sed -n '/^```python$/,/^```$/{/^```/!p}' "$root/$page" >test_page.py
    "${pytest[@]}" test_page.py # alone, so that pytest fails if the page has no test
  done
  "${pytest[@]}" --tb=short recipes tests --ignore tests/test_standalone.py
  if mocks=$("$root/scripts/tools/install.sh" conda mocks); then # aiobotocore needs another botocore
    site=$(echo "$PWD"/bare/lib/*/site-packages)
    PATH=$PWD/bare/bin:$PATH PYTHONPATH=$site "$mocks/bin/python" -m pytest -q --tb=short tests/test_guard.py
  else
    "$root/scripts/skip.sh" "the guard with aiobotocore, moto and VCR" "needs micromamba"
  fi
  fails_without_handling recipes/test_region_outage.py KMSInternalException "${pytest[@]}"
  fails_without_handling recipes/test_throttling.py ThrottlingException "${pytest[@]}"
  fails_without_handling recipes/test_lost_response.py 'AssertionError: the retry created a second key' "${pytest[@]}"
  fails_without_handling recipes/test_wait_for_replica.py "$replica_error" "${pytest[@]}"
else
  "$root/scripts/skip.sh" "the Python examples" "needs micromamba, or pip, hatchling, pytest and boto3"
fi

if modules=$("$root/scripts/tools/install.sh" node); then
  mkdir "$dir/npm"
  ln -s "$modules" "$dir/npm/node_modules"
  npm_install git "$git_url"
  without_go npm_install file "$root"/bin/packages/*.tgz
  cp -r "$examples/node/recipes" "$root/cluster/packages/node/tests" .

  node=(node --test --test-reporter=spec)
  "${node[@]}" recipes/*.mjs tests/*.mjs
  fails_without_handling recipes/region-outage.test.mjs KMSInternalException "${node[@]}"
  fails_without_handling recipes/throttling.test.mjs ThrottlingException "${node[@]}"
  fails_without_handling recipes/lost-response.test.mjs 'the retry created a second key' "${node[@]}"
  fails_without_handling recipes/wait-for-replica.test.mjs "$replica_error" "${node[@]}"
else
  "$root/scripts/skip.sh" "the Node.js examples" "needs npm, and the AWS SDK from its registry"
fi

"$examples/java.sh" "$dir/repository"
