#!/usr/bin/env bash
# Runs the checks that are too slow or too random for a gate. This is `make soak`.
#
#   soak.sh         runs the parts that have not passed since the last soak that finished
#   soak.sh PART    runs one part, even if it has passed
#
# SEED replaces the fresh seed. SIZE=long selects the larger sizes, and repeats the whole test suite. With a PART,
# SIZE may also be a number or a duration. A pass counts only for a soak of the same SIZE.
set -euo pipefail
cd "$(dirname "$0")/.."

parts=(modelcheck mutants sim scenarios answers powerloss hostile search linear fresh recordings lasting fuzz)
seed=${SEED:-$(date +%s)}
size=${SIZE:-}
passed=bin/soak/passed${size:+-$size}.txt
read -ra go_test <<<"${GOTEST:-scripts/gotest.sh -vet=off}"
if [ "$size" = long ]; then
  parts+=(repeat)
fi

# sized USUAL [LONG] prints the size of a part. With the usual sizes, the soak must fit in two hours on two cores.
sized() {
  case $size in
  "") echo "$1" ;;
  long) echo "${2:-$1}" ;;
  *) echo "$size" ;;
  esac
}

# run_tests SIZE PATTERN PACKAGE...
run_tests() {
  MERIDIAN_TEST_SIZE=$1 MERIDIAN_TEST_SEED=$seed "${go_test[@]}" -count=1 -timeout 3h -run "$2" "${@:3}"
}

# run_search SIZE PATTERN runs whole-cluster tests on the patched runtime, so that their seeds replay. The logs of a
# failed run's nodes go only to a file.
run_search() {
  MERIDIAN_TEST_SIZE=$1 MERIDIAN_TEST_SEED=$seed \
    go run ./scripts/simgo test -vet=off -count=1 -v -timeout 3h -run "$2" ./cluster/chaos |
    tee "bin/nodes-$part.log" | grep -v '^=== \| nodetest.go:'
}

part_modelcheck() { run_tests long '^TestExhaustive$' ./replication/check/modelcheck; }

# A mutant's test must find it with the test's own size and seed.
part_mutants() {
  MERIDIAN_MUTANTS=1 "${go_test[@]}" -count=1 -v -timeout 3h -run '^TestMutants$' ./keyengine/family ./replication/relay \
    ./region/peer/lease ./eventlog/raftlog ./cluster/check/clients ./cluster/chaos ./cluster/study/scenario
  MERIDIAN_MUTANTS=1 "${go_test[@]}" -count=1 -v -timeout 3h -run '^TestProductMutants$' ./cluster/chaos
}

part_sim() {
  make build
  bin/meridian sim --seed "${seed}000000" --for "$(sized 30s)"
  bin/meridian sim --seed "${seed}000000" --for "$(sized 30s)" --hostile
}

part_scenarios() {
  run_tests long '^Test(LibraryInTheSimulation|InThisProcess|SlowReaderOnRealNodes)$' ./cluster/study/scenario
  run_tests long '^TestScenarios$' ./cluster/test/e2e
}

part_answers() { run_tests "$(sized 300)" '^TestSimAnswersLikeRealNodes$' ./cluster/study/scenario; }

part_powerloss() {
  run_tests "$(sized 50 500)" '^TestPowerLoss' ./eventlog/raftlog
  run_tests "$(sized 90 900)" '^TestDamage$' ./eventlog/raftlog
}

part_hostile() { run_tests "$(sized 30s 60s)" '^TestHostileMixtures$' ./region; }

part_search() {
  make build simulator
  (cd bin && ./meridian chaos --simulate --seed "$seed" --seeds 1000000 --stop-after "$(sized 5m 10m)" --shrink)
  run_search "$(sized 5m 10m)" '^Test(Product|Stability)Search$'
}

part_linear() { run_search "$(sized 40000 100000)" '^TestLinearizable$'; }

part_fresh() { run_search "$(sized 1000 10000)" '^TestChangesCountAtOnce$'; }

part_recordings() { run_tests "$(sized 80 200)" 'Accepted$' ./cluster/check/clients ./cluster/chaos; }

part_lasting() {
  make build
  run_tests long '^TestLastingFaults' ./cluster/operate
  run_tests "$(sized 20 50)" '^TestLastingReplication' ./cluster/test/integration
  run_tests long '^TestLastingPartitionWithBacklog$' ./cluster/test/e2e
  bin/meridian chaos --schedule cluster/chaos/testdata/lasting.txt --for 145s --regions us-east-1,eu-west-1
}

part_fuzz() { scripts/fuzz.sh "$(sized 3s 10s)"; }

part_repeat() {
  for _ in 1 2 3 4 5; do
    GOFLAGS="${GOFLAGS:-} -count=1" make test ALL_TESTS=1 SIZE= SEED=
  done
}

usage() {
  echo "soak: $1" >&2
  exit 2
}

# run_part runs the part that $part names, and notes whether it passed.
run_part() {
  local commit started=$SECONDS status
  commit=$(scripts/version.sh --commit) # before the run, because the checkout may advance
  echo "==> soak: $part"
  forget_part

  # As a condition, the subshell would go on after a failed command.
  set +e
  (
    set -e
    trap 'exit 130' INT
    "part_$part"
  )
  status=$?
  set -e

  if [ $status = 0 ]; then
    echo "$part passed at $commit in $((SECONDS - started)) s, with seed $seed" | tee -a "$passed"
  else
    failures+="$part failed. Rerun: make soak PART=$part SEED=$seed${size:+ SIZE=$size}"$'\n'
  fi
}

# forget_part removes an earlier pass, which a failure must not leave standing.
forget_part() {
  sed "/^$part /d" "$passed" >"$passed.new"
  mv "$passed.new" "$passed"
}

only=${1:-}
if [ -n "$only" ] && ! printf '%s\n' "${parts[@]}" | grep -xF -- "$only" >/dev/null; then
  usage "there is no part $only: set PART to one of ${parts[*]}"
fi
if [ -z "$only" ] && [ -n "$size" ] && [ "$size" != long ]; then
  usage "the parts count different things: set PART too, or SIZE=long"
fi

# An interrupted search may exit with 0. The shell runs this trap first, so it neither notes a pass nor goes on.
trap 'echo "soak: interrupted; the same command goes on with $part" >&2; exit 130' INT
mkdir -p bin/soak
touch "$passed"
failures=
for part in ${only:-"${parts[@]}"}; do
  if [ -z "$only" ] && note=$(grep "^$part " "$passed"); then
    echo "==> soak: skipped, because $note"
    continue
  fi
  run_part # a failure does not stop the other parts
done

if [ -n "$failures" ]; then
  printf '==> soak: FAILED\n%s' "$failures"
  exit 1
fi
if [ -z "$only" ]; then
  echo "==> soak: every part has passed; the next soak starts anew"
  cat "$passed"
  mv "$passed" bin/soak/finished.txt
fi
