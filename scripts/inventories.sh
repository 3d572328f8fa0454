#!/usr/bin/env bash
# Records what the last release finds in each cluster of the compatibility fixtures. TestFixtures requires that this
# build finds the same. The release serves each cluster as it is, and its client reads it; the code of this tree has no say.
#
#   scripts/inventories.sh RELEASED-BINARY [FIXTURE...]
#
# It needs the binary of v0.8, jq, zstd, Go and the git history, and keeps the inventories that exist.
# The nodes listen on the fixtures' own ports, so do not run the tests meanwhile.
set -euo pipefail
shopt -s nullglob

tagma=$(realpath "$1")
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..") work=$(mktemp -d)
data=$root/internal/test/compat/testdata
pids=()
trap 'kill -9 "${pids[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"

mkdir source
git -C "$root" archive 4b7db68 | tar -x -C source
cp -r "$data/inventory" source/cmd
go build -C source -trimpath -ldflags=-w -o "$work" ./cmd/inventory

# record CLUSTER FILE waits until the work that the fixture has left unfinished no longer changes the inventory.
record() {
  local flags=() previous='' present
  [[ $(jq .protocol "$1/client/genesis.json") != 1 ]] || flags=(-keyspaces default,shop)
  for node in "$1"/node-*; do
    "$tagma" start "$node" 2>>nodes.log &
    pids+=($!)
  done
  "$tagma" status --wait --dir "$1" --timeout 15s >/dev/null || (($? == 4)) # a fixture may have a liar
  while present=$(./inventory "${flags[@]}" "$tagma" "$1/client") && [[ $present != "$previous" ]]; do
    previous=$present
    sleep 4
  done
  [[ $present && $present == "$previous" ]]
  echo "$present" >"$2"
  kill "${pids[@]}"
  wait
  pids=()
}

for archive in "$data"/*.tar.*; do
  fixture=$(basename "${archive%%.tar.*}")
  [[ $# == 1 || " ${*:2} " == *" $fixture "* ]] || continue
  [[ $fixture != queue-service && $fixture != counter ]] || continue # their machines have no keys
  mkdir "$fixture"
  tar -xf "$archive" -C "$fixture"
  for node in "$fixture"/node-[0] "$fixture"/*/node-0; do
    cluster=$(dirname "$node")
    file=$data/inventories/${cluster//\//-}.txt
    [[ -e $file ]] || record "$cluster" "$file"
  done
done
