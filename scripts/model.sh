#!/usr/bin/env bash
# Checks the model of the commit protocol with Spin: every configuration must pass an exhaustive
# search, and every planted bug must violate the property that its row names.
# An argument selects the rows that match it as a regular expression, and prints the bugs' steps.
set -euo pipefail

model=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)/internal/state/twophase/commit.pml
cc=${CC:-gcc}
only=${1:-}

for program in spin "$cc"; do
  if ! command -v "$program" >/dev/null; then
    echo "model: $program is not installed; on Debian, run: apt-get install spin gcc libc6-dev" >&2
    exit 1
  fi
done

# The violated property, or - for none, and the model's macros.
rows='
-           N=3 EVENT
-           N=3 HONEST
-           N=2 LIARS EVENT
-           N=2 HONEST READERS EVENT
I20         N=2 EVENT BUG_E16_SWITCH_WITH_LOCK
I20         N=2 BUG_E24_LATE_PREPARE
I20         N=2 EVENT BUG_E26_ANSWER_BEFORE_OPEN
I20         N=2 EVENT LIARS BUG_E26_KEEP_STATEMENTS
I20         N=2 BUG_E27_PARTICIPANT_TIMEOUT
I20         N=2 BUG_E28_OWN_CLOCK
I20         N=2 BUG_E29_CLOSE_EARLY
I20         N=2 BUG_E29_EXPIRE_EARLY
I21Read     N=2 READERS BUG_E30_READ_PAST_LOCK
I21Snapshot N=2 READERS BUG_E32_ONE_ROUND
I20         N=2 EVENT BUG_MOVE_LOWERS_TIME
Knowledge   N=2 HONEST BUG_COORDINATOR_TIMEOUT
I22         N=2 BUG_IDLE_GROUP_ORDERS_NOTHING
I20         N=3 EVENT BUG_E16_SWITCH_WITH_LOCK
Knowledge   N=3 HONEST BUG_COORDINATOR_TIMEOUT
'

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

fail() {
  cat "$2" >&2
  echo "model: $1" >&2
  exit 1
}

# check PROPERTY MACRO…
check() {
  local property=$1 optimise=-O1 macros
  shift
  macros=("${@/#/-D}")
  if [[ $property != - ]]; then macros+=("-DEXPECT=$property") optimise=-O0; fi
  cd "$(mktemp -d "$work/XXXXXX")"
  cp "$model" .
  spin "-P$cc -E -x c" "${macros[@]}" -a commit.pml >log 2>&1 || fail "$*: Spin rejects the model" log
  "$cc" $optimise -w -DSAFETY -DNOREDUCE -DNOFAIR -DMEMLIM=2048 -o pan pan.c >log 2>&1 || fail "$*: the verifier does not compile" log
  ./pan -n -m1000 -w22 >log 2>&1 || fail "$*: the verifier failed" log

  if [[ -e commit.pml.trail ]]; then
    ./pan -r -S 2>&1 | sed -n '1,/^pan:/p' >steps || true
    grep -qx "violates $property" steps || fail "$*: these steps are a counterexample" steps
    if [[ $only ]]; then cat steps; fi
    printf 'caught  %-48s by %s\n' "$*" "$property"
  elif grep -Eqi 'too small|not completed|out of memory|MEMLIM bound' log || ! grep -q '^Full statespace search' log || ! grep -q 'errors: 0$' log; then
    fail "$*: the search was not exhaustive" log
  elif [[ $property != - ]]; then
    fail "$*: the bug does not violate $property" log
  else
    printf 'ok      %-48s %s states\n' "$*" "$(awk '/states, stored/ { print $1 }' log)"
  fi
}

selected=$(grep . <<<"$rows" | grep -E -- "$only") || fail "no row matches $only" /dev/null
export -f check fail
export model cc only work
xargs -L 1 -P "$(getconf _NPROCESSORS_ONLN)" bash -euo pipefail -c 'check "$@"' check <<<"$selected"
