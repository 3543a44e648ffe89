#!/usr/bin/env bash
# Runs the Java part of run.sh: the examples, the library's tests and a chaos test, in directories outside the
# checkout. It installs the library first from a clone of REPOSITORY, and then from the jar in bin/packages.
#
#   java.sh REPOSITORY
set -euo pipefail
examples=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$examples/../.." && pwd)

fail() {
  echo "--- FAIL: $1"
  exit 1
}

isolated=$root/scripts/tools/loopback.sh
if ! "$root/scripts/tools/install.sh" java || ! "$isolated" true; then
  exec "$root/scripts/skip.sh" "the Java examples" "needs JDK 17, Maven, iproute2 and network namespaces"
fi

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
unset MERIDIAN_ENDPOINT MERIDIAN_IMAGE
export AWS_EC2_METADATA_DISABLED=true
mvn=("$root/scripts/tools/mvn.sh" -Dmaven.compiler.failOnWarning -Dmeridian.cache="$dir/cache")
installed=$root/bin/tools/maven/io/github/meridian-kms
version=$("$root/scripts/version.sh")

# compile ARGUMENT... downloads all that the tests of the project in this directory need. No test has this tag.
compile() { "${mvn[@]}" --quiet test -Dgroups=nothing "$@"; }

# run_tests ARGUMENT... runs the compiled tests without a network.
run_tests() { "$isolated" "${mvn[@]}" --offline surefire:test -DfailIfNoTests "$@"; }

# copy_project SOURCE NAME copies a Maven project, without any build output, and changes to the copy.
copy_project() {
  mkdir "$dir/$2" && cd "$dir/$2"
  cp -r "$1/pom.xml" "$1/src" .
}

echo "==> mvn install, in a clone"
rm -rf "$installed"
git clone --quiet "$1" "$dir/clone"
# The clone has a commit of its own. With the checkout's, its jar must equal the one in bin/packages.
MERIDIAN_COMMIT=$("$root/scripts/commit.sh") \
  "${mvn[@]}" --quiet --file "$dir/clone/cluster/packages/java" install
cmp "$installed/meridian-kms/$version/meridian-kms-$version.jar" "$root"/bin/packages/*.jar
cmp "$installed/meridian-kms/$version/meridian-kms-$version-sources.jar" "$root"/bin/packages/sources/*.jar
copy_project "$examples/java" example
compile
run_tests -Dtest=OrdersTest

echo "==> mvn install-file"
rm -rf "$installed" "$dir/cache"
jar=$(echo "$root"/bin/packages/*.jar)
(cd "$dir" && "${mvn[@]}" --quiet org.apache.maven.plugins:maven-install-plugin:3.1.4:install-file -Dfile="$jar")
run_tests
meridian=$(echo "$dir"/cache/*/meridian)
[ "$("$meridian" version)" = "meridian $version" ] || fail "the jar's binary has the wrong version"
(cd "$dir" && jar --extract --file "$jar" META-INF)
cmp "$dir/META-INF/LICENSE" "$root/LICENSE"
grep -q 'Go standard library' "$dir/META-INF/THIRD_PARTY_NOTICES"

echo "==> the recipes without their handling"
sed -i -E 's,^( *).*// without handling: (.*),\1\2,' src/test/java/RecipesTest.java
output=$("$isolated" "${mvn[@]}" --offline test -Dtest=RecipesTest 2>&1) || true
for failure in 'survivesRegionOutage.*KmsInternal' 'retriesAfterThrottling.*exceeded the rate' \
  'survivesLostCreateKeyResponse.*the retry created a second key' 'waitsForReplica.*(NotFound|KmsInvalidState)'; do
  if ! grep -Eq "RecipesTest.$failure" <<<"$output"; then
    echo "$output"
    fail "without its handling, a recipe must fail with $failure"
  fi
done

echo "==> meridian chaos -- java Worker"
"${mvn[@]}" --quiet org.codehaus.mojo:exec-maven-plugin:3.6.4:exec \
  -Dexec.executable=echo -Dexec.args=%classpath -Dexec.outputFile=classpath
"$isolated" "$meridian" chaos --seed 1 --for 10s --seed-file "$examples/chaos/keys.yaml" --survive-outage us-east-1 \
  --hang-limit 15s -- java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$(cat classpath)" Worker

echo "==> the Spring Boot example"
copy_project "$examples/spring" spring
compile
run_tests | tee log
[ "$(grep -c ':: Spring Boot ::' log)" = 1 ] || fail "the test classes must share one Spring context"

for versions in current old; do
  echo "==> the library's tests, with $versions versions of JUnit and the SDKs"
  copy_project "$root/cluster/packages/java/tests" "$versions"
  compile --activate-profiles "$versions"
  run_tests --activate-profiles "$versions"
done
