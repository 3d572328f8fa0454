#!/usr/bin/env bash
# Runs every fuzz target whose "package name" matches FUZZ, and prints how many inputs each
# passed: first MUTATED mutations of its seed corpus (default 0), then coverage-guided
# fuzzing for FUZZTIME (default 30s; 0 for none). It stops at the first failure.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

time=${FUZZTIME:-30s} mutated=${MUTATED:-0}
out=$(mktemp)
trap 'rm -f "$out"' EXIT

# run ARGUMENT... is go test, with its output in $out.
run() {
  go test "$@" >"$out" 2>&1 </dev/null && return
  grep -v -e '^=== ' -e '--- PASS' -e 'mutations: ' "$out" >&2
  exit 1
}

run -list '^Fuzz' "${PACKAGES:-./...}"
targets=$(awk '/^Fuzz/ { names[n++] = $1 } /^ok/ { for (i = 0; i < n; i++) print $2, names[i]; n = 0 }' "$out" | grep -E "${FUZZ:-.}") || {
  echo "fuzz: no target matches FUZZ=${FUZZ:-}" >&2
  exit 1
}

while read -r package target; do
  if ((mutated > 0)) && run -v -run "^$target\$" "$package" && seeds=$(grep -c -- "--- PASS: $target/" "$out"); then
    MUTATIONS=$(((mutated + seeds - 1) / seeds)) run -v -count=1 -timeout 0 -run "^$target\$" "$package"
    echo "$package $target: $(awk '/mutations: [0-9]+$/ { n += $NF } END { print n + 0 }' "$out") mutated seeds passed"
  fi
  if [[ $time != 0 ]]; then
    run -run '^$' -fuzz "^$target\$" -fuzzminimizetime 100x -fuzztime "$time" "$package"
    execs=$(sed -n 's/.*execs: \([0-9]*\).*/\1/p' "$out" | tail -n 1)
    echo "$package $target: ${execs:-0} fuzzed inputs passed"
  fi
done <<<"$targets"
