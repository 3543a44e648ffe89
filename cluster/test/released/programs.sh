#!/usr/bin/env bash
# Runs the programs of a release, unchanged, against today's binary and libraries: its examples and recipes
# in all four languages, the tests in its README, and the tests of its Python, Node.js and Java packages.
# A test may fail only if corrected.txt lists it for that release. If the gate also runs `make examples`, the test
# files that are the same today are left to that step; see select-tests.sh.
#
#   programs.sh BINARY COMMIT
set -euo pipefail
root=$(cd "$(dirname "$0")/../../.." && pwd)
binary=$(realpath "$1")
if [ -z "${2:-}" ]; then
  exec "$root/scripts/skip.sh" "the last release's programs" "needs the full Git history"
fi
release=$(git -C "$root" rev-parse "$2")

dir=$(mktemp -d)
# The Go examples must be inside today's module. The underscore hides them from `./...`.
mkdir -p "$root/bin"
in_module=$(mktemp -d "$root/bin/_release.XXXXXX")
trap 'rm -rf "$dir" "$in_module"' EXIT
git -C "$root" archive "$release" README.md cluster/examples cluster/packages/{python,node,java}/tests | tar -x -C "$dir"
git -C "$root" archive "$release" docs cluster/examples | tar -x -C "$in_module"
examples=$dir/cluster/examples
packages=$dir/cluster/packages

unset MERIDIAN_ENDPOINT
export AWS_ENDPOINT_URL=http://127.0.0.1:1 # a program that fails to redirect its clients must not reach AWS
mkdir "$dir/bin"
ln -s "$binary" "$dir/bin/meridian"
export PATH=$dir/bin:$PATH

# tests_in SUITE prints the release's test files to run, relative to the directory SUITE.
tests_in() { (cd "$root" && cluster/test/released/select-tests.sh "$release" "$1"); }

# repeated LANGUAGE reports that no test is left to run.
repeated() { echo "the $1 programs of ${release:0:8} are today's, which \`make examples\` runs"; }

# corrected LANGUAGE prints the tests of the release that fail on purpose.
corrected() {
  awk -F ' [|] ' -v release="$release" -v language="$1" '
    /^(#|$)/ { next }
    NF != 4 { print "corrected.txt: want RELEASE | LANGUAGE | TEST | SOURCE, got: " $0 >"/dev/stderr"; exit 1 }
    index(release, $1) == 1 && $2 == language { print $3 }
  ' "$root/cluster/test/released/corrected.txt" | sort -u
}

# check LANGUAGE SCRIPT COMMAND... runs tests, and requires that exactly the corrected ones fail. The sed
# script SCRIPT extracts the names of failed tests from the output.
status=0
check() {
  local language=$1 script=$2 log=$dir/$1.log code=0 expected failed
  expected=$(corrected "$language")
  "${@:3}" >"$log" 2>&1 || code=$?
  failed=$(sed -nE "$script" "$log" | sort -u)
  if [ "$failed" = "$expected" ] && { [ $code = 0 ] || [ -n "$failed" ]; }; then
    echo "ok: the $language programs of ${release:0:8}"
    return
  fi
  cat "$log"
  echo "--- FAIL: the $language programs of ${release:0:8} (exit code $code)"
  comm -23 <(echo "$failed") <(echo "$expected") | sed -n 's/^./no longer works: &/p'
  comm -13 <(echo "$failed") <(echo "$expected") | sed -n 's/^./passes, but is in corrected.txt: &/p'
  status=1
}

cd "$in_module/cluster/examples/gotest"
rm -f handling_test.go # tests the recipes with packages that are not public, and is no recipe itself
files=$(tests_in cluster/examples/gotest)
if [ -n "$files" ]; then
  check Go 's/^--- FAIL: ([^ ]+) .*/\1/p' go test -vet=off -count=1 .
else
  repeated Go
fi

if python=$("$root/scripts/tools/install.sh" python boto3 pytest); then
  # Install the library as pip would, without building the binary again.
  "$python" -m venv --without-pip --system-site-packages "$dir/venv"
  site=$(echo "$dir"/venv/lib/*/site-packages)
  cp -r "$root/cluster/packages/python/meridian_kms" "$site"
  mkdir "$site/meridian_kms-0.dist-info"
  version=$("$binary" version)
  printf 'Name: meridian-kms\nVersion: %s\n' "${version#meridian }" >"$site/meridian_kms-0.dist-info/METADATA"
  printf '[pytest11]\nmeridian = meridian_kms\n' >"$site/meridian_kms-0.dist-info/entry_points.txt"
  ln -s "$binary" "$dir/venv/bin/meridian"

  cd "$examples/python"
  cp -r "$packages/python/tests" .
  sed -n '/^```python$/,/^```$/{/^```/!p}' "$dir/README.md" >test_readme.py
  files=$(tests_in cluster/examples/python)
  files+=" $(tests_in cluster/packages/python/tests | sed '/^test_standalone.py$/d; s,^,tests/,')"
  # Some tests run pytest themselves, and its captured output would name more failures.
  check Python 's/^(FAILED|ERROR) ([^ ]+).*/\2/p' \
    "$dir/venv/bin/python" -m pytest -q -rfE --tb=short --show-capture=no test_readme.py $files
  check unittest 's/^(FAIL|ERROR): ([^ ]+).*/\2/p' \
    "$dir/venv/bin/python" -m unittest discover --start-directory tests --pattern test_standalone.py
else
  "$root/scripts/skip.sh" "the last release's Python programs" "needs micromamba, or pytest and boto3"
fi

if modules=$("$root/scripts/tools/install.sh" node); then
  ln -s "$modules" "$dir/node_modules" # has the AWS SDK
  cd "$examples/node"
  library=node_modules/meridian-kms
  mkdir -p $library/bin/npm $library/cluster/packages/node
  cp "$root/package.json" $library
  cp "$root"/cluster/packages/node/*.{js,d.ts} $library/cluster/packages/node
  ln -s "$binary" $library/bin/npm/meridian
  cp -r "$packages/node/tests" .
  files=$(tests_in cluster/examples/node)
  files+=$(tests_in cluster/packages/node/tests | sed 's,^, tests/,')
  if [ -n "$files" ]; then
    check Node.js 's/^not ok [0-9]+ - //p' node --test --test-reporter=tap $files
  else
    repeated Node.js
  fi
else
  "$root/scripts/skip.sh" "the last release's Node.js programs" "needs npm, and the AWS SDK from its registry"
fi

loopback=$root/scripts/tools/loopback.sh
mvn=("$root/scripts/tools/mvn.sh" -Dmeridian.cache="$dir/cache")

# maven_test SELECTION ARGUMENT... compiles a project and downloads what it needs, by selecting a tag that no test
# has. It then runs the tests without a network, with the further argument SELECTION.
maven_test() {
  "${mvn[@]}" --quiet test -Dgroups=nothing "${@:2}" &&
    "$loopback" "${mvn[@]}" --offline surefire:test "$@"
}

# check_java LANGUAGE SUITE ARGUMENT... runs the tests of the release's Maven project SUITE.
check_java() {
  local failures='s/^.*ERROR.* ([^ (]+)(\(.*)? -- Time elapsed.*<<< (FAILURE|ERROR)!.*/\1/p' files all selection
  files=$(tests_in "$2")
  if [ -z "$files" ]; then
    repeated "$1"
    return
  fi
  all=$(GATE_STEPS='' tests_in "$2")
  selection=-DfailIfNoTests
  if [ "$files" != "$all" ]; then # a profile may exclude all of these
    selection=-Dsurefire.includes=$(sed 's,^src/test/java/,,' <<<"$files" | paste -sd, -)
  fi
  check "$1" "$failures" maven_test "$selection" "${@:3}"
}

if "$root/scripts/tools/install.sh" java && "$loopback" true; then
  unset MERIDIAN_IMAGE
  export AWS_EC2_METADATA_DISABLED=true
  # Install the library with the binary where bundle.sh would put it, without building that again.
  cd "$packages/java"
  cp -r "$root"/cluster/packages/java/{pom.xml,src} .
  bundled=$dir/bin/java/classes/meridian-bin/$(go env GOOS)-$(go env GOARCH)
  mkdir -p "$bundled"
  cp "$binary" "$bundled/meridian"
  echo today >"$bundled/checksum"
  "${mvn[@]}" --quiet install -Dexec.skip

  version=$("$root/scripts/version.sh")
  sed -i "/<artifactId>meridian-kms</{n;s/>.*</>$version</;}" "$examples/java/pom.xml" tests/pom.xml
  cp -r tests old-tests # each profile needs its own build directory
  check_java "Java example" cluster/examples/java --file "$examples/java"
  check_java Java cluster/packages/java/tests --file tests
  check_java "Java (old SDKs)" cluster/packages/java/tests --file old-tests --activate-profiles old
  if [ -e "$dir/Java.log" ] && ! grep -q 'Tests run: [1-9]' "$dir/Java.log" "$dir/Java (old SDKs).log"; then
    echo "--- FAIL: neither profile ran a test of the Java library of ${release:0:8}"
    status=1
  fi
else
  "$root/scripts/skip.sh" "the last release's Java programs" "needs JDK 17, Maven, iproute2 and network namespaces"
fi
exit $status
