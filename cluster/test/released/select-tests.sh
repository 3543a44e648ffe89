#!/usr/bin/env bash
# Prints the test files of a release in the directory SUITE, relative to it. Run it in the repository's root.
#
# If GATE_STEPS names `examples`, it omits the files that are the same today, because that step runs them. It omits
# none if a file that they may depend on has changed: one that is no test, or that another file mentions.
#
#   select-tests.sh COMMIT SUITE
set -euo pipefail
release=$1 suite=$2
test_file='(^|/)test_[^/]*\.py$|\.test\.mjs$|Test\.java$|_test\.go$'

released=$(git ls-tree -r --name-only "$release:$suite")
all=$(grep -E "$test_file" <<<"$released") # fails if the suite has no test

select_all() {
  echo "$all"
  exit
}

if [[ " ${GATE_STEPS:-} " != *" examples "* ]]; then
  select_all
fi

# programs.sh gives the release's Maven projects today's version of the library.
without_version() { sed '/<artifactId>meridian-kms</{n;d;}'; }

is_unchanged() {
  [ -f "$suite/$1" ] && git cat-file -e "$release:$suite/$1" 2>/dev/null &&
    cmp -s <(git show "$release:$suite/$1" | without_version) <(without_version <"$suite/$1")
}

is_mentioned() {
  local name=${1##*/} code=0
  git grep --quiet --word-regexp --fixed-strings "${name%.*}" "$release" -- "$suite" ":(exclude)$suite/$1" || code=$?
  [ $code != 1 ] # an error rules nothing out
}

current=$(git ls-files --cached --others --exclude-standard -- "$suite" | sed "s,^$suite/,,")
changed=
for file in $(printf '%s\n' "$released" "$current" | sort -u); do
  if is_unchanged "$file"; then
    continue
  fi
  if [[ ! $file =~ $test_file ]] || is_mentioned "$file"; then
    select_all
  fi
  if grep -qxF "$file" <<<"$all"; then
    changed+=$file$'\n'
  fi
done
printf %s "$changed"
