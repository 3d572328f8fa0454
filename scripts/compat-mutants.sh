#!/usr/bin/env bash
# Plants one incompatibility at a time, through a build overlay, and requires that the
# compatibility checks name it. The working tree is not modified.
#
#   scripts/compat-mutants.sh [PATTERN]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
only=${1:-.} work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# mutant NAME OLD NEW PACKAGE MESSAGE replaces OLD wherever non-test code has it.
mutant() {
  [[ $1 =~ $only ]] || return 0
  local file source entries=
  for file in $(git grep -lF "$2" -- '*.go' ':!*_test.go'); do
    source=$(<"$file")
    echo "${source//"$2"/$3}" >"$work/${file//\//-}"
    entries+=",\"$PWD/$file\":\"$work/${file//\//-}\""
  done
  [[ -n $entries ]] || { echo "$1: no code contains $2; update this script" >&2 && exit 1; }
  echo "{\"Replace\":{${entries#,}}}" >"$work/overlay.json"
  if GOFLAGS="${GOFLAGS:-} -overlay=$work/overlay.json" go test -count=1 -vet=off -run '^Test(Golden|Released)' "$4" >"$work/out" 2>&1 ||
    ! grep -qF -- "$5" "$work/out"; then
    cat "$work/out"
    echo "$1: NOT CAUGHT" >&2
    exit 1
  fi
  echo "$1: caught"
}

at=./internal/compat
mutant 'replicated result' 'MinTTL = 2' 'MinTTL = 3' $at/protocol1 'Leases.txt:1: protocol 1 changed'
mutant 'refusal text' 'a change for another cluster' 'wrong cluster' $at/protocol1 'Membership.txt:5: protocol 1 changed'
mutant 'time boundary' 'intervalTime = 2000' 'intervalTime = 2001' $at/protocol1 'FAIL: TestGolden/Boundaries'
mutant 'byte boundary' '.Params.IntervalSize)' '.Params.IntervalSize*2)' $at/protocol1 'FAIL: TestGolden/Boundaries'
mutant 'exported name' 'ErrNoCertificate' 'ErrUncertified' $at/api 'host.ErrNoCertificate: removed'
mutant 'method behind an alias' 'Stays(' 'Continues(' $at/api 'Stays: removed'
mutant 'flag' '"keys-only"' '"only-keys"' ./cmd/tagma 'tagma get --keys-only bool'
mutant 'route' '"GET /v1/evidence"' '"GET /v1/proof"' $at/surface 'gateway GET /v1/evidence 200'
mutant 'JSON field' 'json:"can_lose"' 'json:"spare"' $at/surface '.can_lose number'
