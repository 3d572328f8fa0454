#!/usr/bin/env bash
# Plants one incompatibility at a time, through a build overlay, and requires that the
# compatibility checks name it. The working tree is not modified.
#
#   scripts/compat-mutants.sh [PATTERN]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export TIER=full
only=${1:-.} work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# mutant NAME OLD NEW PACKAGE MESSAGE [TESTS] replaces OLD wherever non-test code has it.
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
  if GOFLAGS="${GOFLAGS:-} -overlay=$work/overlay.json" go test -count=1 -vet=off -run "${6:-^Test(Golden|Released)}" "$4" >"$work/out" 2>&1 ||
    ! grep -qF -- "$5" "$work/out"; then
    cat "$work/out"
    echo "$1: NOT CAUGHT" >&2
    exit 1
  fi
  echo "$1: caught"
}

at=./internal/test/compat
mutant 'replicated result' 'MinTTL = 2' 'MinTTL = 3' $at/protocol1 'Leases.txt:1: protocol 1 changed'
mutant 'refusal text' 'a change for another cluster' 'wrong cluster' $at/protocol1 'Membership.txt:5: protocol 1 changed'
mutant 'time boundary' 'intervalTime = 2000' 'intervalTime = 2001' $at/protocol1 'FAIL: TestGolden/Boundaries'
mutant 'byte boundary' '.Params.IntervalSize)' '.Params.IntervalSize*2)' $at/protocol1 'FAIL: TestGolden/Boundaries'
mutant 'exported name' 'ErrNoCertificate' 'ErrUncertified' $at/api 'host.ErrNoCertificate: removed'
mutant 'method behind an alias' 'Stays(' 'Continues(' $at/api 'Stays: removed'
mutant 'flag' '"keys-only"' '"only-keys"' ./cmd/tagma 'tagma get --keys-only bool'
mutant 'route' '"GET /v1/evidence"' '"GET /v1/proof"' $at/surface 'gateway GET /v1/evidence 200'
mutant 'JSON field' 'json:"can_lose"' 'json:"spare"' $at/surface '.can_lose number'

two=$at/protocol2
mutant 'protocol 2: refusal text' 'the proposal is outdated: a command' 'outdated: a command' $two 'Proposals.txt:8: protocol 2 changed'
mutant 'protocol 2: lease outage' 'outageGrace = 2000' 'outageGrace = 2001' $two 'FAIL: TestGolden/Outages'
mutant 'protocol 2: quota' 'u.bytes < limits.QuotaBytes' 'u.bytes < 2*limits.QuotaBytes' $two 'FAIL: TestGolden/Quota'
mutant 'protocol 2: deletion step' '= 8192' '= 4096' $two 'FAIL: TestGolden/Tasks'
mutant 'protocol 2: witnessed fact' 'opinionFor = 60_000' 'opinionFor = 70_000' $two 'FAIL: TestGolden/Health'
mutant 'protocol 2: move' 'leaseGrace = 5' 'leaseGrace = 6' $two 'FAIL: TestGolden/Move'
mutant 'protocol 2: ungated command' 'Since() int { return protocol.V3 }' 'Since() int { return protocol.V2 }' $two 'FAIL: TestGolden/Unknown'
mutant 'protocol 2: fingerprint' 'Keyspaces: []string{"a*"}' 'Keyspaces: []string{"b*"}' $two 'FAIL: TestGoldenFingerprint'
mutant 'release 2: exported name' 'PagesVerified' 'VerifiedPages' $at/api 'PagesVerified: removed'
mutant 'release 2: flag' '"route-depth"' '"depth"' ./cmd/tagma 'tagma table create --route-depth int'
mutant 'release 2: route' '"prefix from to table"' '"prefix from to"' $at/surface 'DELETE /v1/range?prefix=b&table=orders 200'
mutant 'release 2: JSON field' 'json:"moves"' 'json:"moves_started"' $at/surface 'group ls: .moves array'
mutant 'release 2: stored data' 'recordJoined  = 0xfc' 'recordJoined  = 0xfa' $at 'FAIL: TestGroupFixtures/groups-killed' GroupFixtures/groups-killed

three=$at/protocol3
mutant 'protocol 3: retention' 'Retention         = 60_000' 'Retention         = 61_000' $three 'FAIL: TestGolden/Commits'
mutant 'protocol 3: drain' 'drainLimit = 30_000' 'drainLimit = 30_001' $three 'FAIL: TestGolden/SplitWithLocks'
mutant 'protocol 3: stored data' 'rowRecord    = 0xe1' 'rowRecord    = 0xe7' $three 'FAIL: TestFixture' TestFixture
