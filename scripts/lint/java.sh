#!/usr/bin/env bash
# Checks the format of every Java file, and runs Checkstyle. `make examples` compiles them with -Xlint.
#
#   java.sh [--fix]    --fix formats the files first
set -euo pipefail
cd "$(dirname "$0")/../.."

if ! classpath=$(scripts/tools/install.sh java-lint); then
  exec scripts/skip.sh "the Java formatter and Checkstyle" "needs JDK 17, and Maven with its registry"
fi
mapfile -t files < <(git ls-files --cached --others --exclude-standard -- '*.java' | xargs ls 2>/dev/null)
java=(java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$classpath")
for package in api code file parser tree util; do # the formatter uses javac's parser
  java+=(--add-exports "jdk.compiler/com.sun.tools.javac.$package=ALL-UNNAMED")
done
format=("${java[@]}" com.palantir.javaformat.java.Main --palantir)

status=0
if [ "${1:-}" = --fix ]; then
  "${format[@]}" --replace "${files[@]}"
elif ! "${format[@]}" --dry-run --set-exit-if-changed "${files[@]}"; then
  echo "these files are not formatted: run scripts/lint/java.sh --fix"
  status=1
fi
"${java[@]}" com.puppycrawl.tools.checkstyle.Main -c scripts/lint/checkstyle.xml "${files[@]}" || status=1
exit $status
