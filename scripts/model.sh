#!/usr/bin/env bash
# Checks the models of ordering and of the commit protocol with Spin: every configuration must pass
# an exhaustive search, and every planted bug must violate the property that its row names.
# An argument selects the rows that match it as a regular expression, and prints the bugs' steps.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cc=${CC:-gcc}
only=${1:-}

for program in spin "$cc"; do
  if ! command -v "$program" >/dev/null; then
    echo "model: $program is not installed; on Debian, run: apt-get install spin gcc libc6-dev" >&2
    exit 1
  fi
done

# The violated property, or - for none, and the model's macros.
ordering='
-           SLOTS=2 VIEWS=3
-           SLOTS=1 VIEWS=4
-           SLOTS=1 VIEWS=4 SIX
I1          SLOTS=1 VIEWS=2 SIX BUG_QUORUM_OF_THREE
I5          SLOTS=1 VIEWS=2 BUG_ACCEPT_WEAK_QUORUM
I5          SLOTS=1 VIEWS=4 BUG_ACCEPT_ACROSS_VIEWS
I5          SLOTS=1 VIEWS=2 BUG_REPLY_BEFORE_SYNC
I5          SLOTS=1 VIEWS=4 BUG_REPLY_NAMES_LATER_VIEW
I1          SLOTS=1 VIEWS=3 BUG_LOWEST_CERTIFICATE
I1          SLOTS=1 VIEWS=2 BUG_NO_ABSTENTION
I1          SLOTS=2 VIEWS=2 BUG_VOTE_BEYOND_WINDOW
I6          SLOTS=1 VIEWS=2 BUG_VOTE_BEFORE_NEW_VIEW_SYNC
'
commit='
-           N=3 EVENT
-           N=3 HONEST
-           N=2 LIARS EVENT
-           N=2 HONEST READERS EVENT
-           N=2 FENCES EVENT WAITER
-           N=2 FENCES HONEST EVENT
-           N=3 FENCES WAITER
-           N=3 FENCES URGED EVENT
-           N=2 FENCES URGED LIARS
-           N=3 FENCES URGED HONEST
-           N=2 FENCES URGED SECOND READERS LOCKFREE
-           N=2 TIMES FENCES URGED EVENT
-           N=3 TIMES HONEST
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
Knowledge   N=2 FENCES HONEST BUG_FENCED_BEFORE_STORED
Knowledge   N=2 FENCES HONEST BUG_FENCE_EXPIRES_EARLY
Knowledge   N=2 FENCES BUG_FENCE_AFTER_DEADLINE
I20         N=2 FENCES BUG_FENCE_OVER_RECORD
Waiter      N=3 FENCES WAITER BUG_COORDINATOR_IGNORES_URGING
I21Snapshot N=2 SECOND READERS LOCKFREE BUG_MISSING_KEY_UNCHECKED
WholePast   N=2 TIMES BUG_PART_TAKES_OWN_TIME
WholePast   N=2 TIMES BUG_DECISION_IGNORES_VOTES
WholePast   N=2 TIMES BUG_PAST_READ_BY_HOST_CLOCK
WholePast   N=2 TIMES BUG_PAST_READ_IGNORES_VOTES
TimeOrder   N=2 TIMES BUG_DECISION_RAISES_NO_TIME
'
rows=$(
  sed -n 's|^.|internal/pbft/ordering.pml &|p' <<<"$ordering"
  sed -n 's|^.|internal/state/twophase/commit.pml &|p' <<<"$commit"
)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

fail() {
  cat "$2" >&2
  echo "model: $1" >&2
  exit 1
}

# check MODEL PROPERTY MACRO…
check() {
  local model=$1 property=$2 optimise=-O1 macros
  shift 2
  macros=("${@/#/-D}")
  if [[ $property != - ]]; then macros+=("-DEXPECT=$property") optimise=-O0; fi
  cd "$(mktemp -d "$work/XXXXXX")"
  cp "$root/$model" model.pml
  spin "-P$cc -E -x c" "${macros[@]}" -a model.pml >log 2>&1 || fail "$*: Spin rejects the model" log
  "$cc" $optimise -w -DSAFETY -DNOREDUCE -DNOFAIR -DMEMLIM=2048 -o pan pan.c >log 2>&1 || fail "$*: the verifier does not compile" log
  ./pan -n -m1000 -w22 >log 2>&1 || fail "$*: the verifier failed" log

  if [[ -e model.pml.trail ]]; then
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

selected=$(grep -E -- "$only" <<<"$rows") || fail "no row matches $only" /dev/null
export -f check fail
export root cc only work
xargs -L 1 -P "$(getconf _NPROCESSORS_ONLN)" bash -euo pipefail -c 'check "$@"' check <<<"$selected"
