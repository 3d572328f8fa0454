#!/usr/bin/env bash
# Loads records into a table on eight nodes of which one lies, restores a backup of it into
# a new cluster, compares both dumps with the input, and deletes the table. It fails unless
# the nodes then return nine tenths of the table's disk space without a further command.
#
#   scripts/table-lifecycle.sh TAGMA RECORDS
#
# RECORDS has JSON Lines in key order, as scripts/records.sh prints them.
set -euo pipefail
tagma=$1 records=$2 work=$(mktemp -d) pids=()
export TAGMA_TIMEOUT=2m

stop() {
  ((${#pids[@]} == 0)) || { kill "${pids[@]}" || true; wait; }
  pids=()
}
trap 'stop; rm -rf "$work"' EXIT

say() { echo "[${SECONDS}s] $*"; }

# await WHAT COMMAND...
await() {
  local end=$((SECONDS + 180))
  until "${@:2}"; do
    ((SECONDS < end)) || { say "timed out waiting until $1" && tail -n 5 "$work/log" && exit 1; }
    sleep 1
  done
}

# du fails if a node deletes a file meanwhile.
kib() { { du -sk "$@" 2>/dev/null || true; } | awk '{sum += $1} END {print sum}'; }

# The WAL and the reserve are allocated in advance, whatever a node stores.
data_kib() { kib "$1"/node-*/rows "$1"/node-*/groups; }
all_kib() { kib "$1"/node-*; }
sizes() { echo "$(data_kib "$1") KiB of data, $(all_kib "$1") KiB with WALs and reserves"; }

same_dump() {
  "$tagma" dump --table packages --dir "$1" | cmp - "$records"
  say "the dump is identical: $(sizes "$1")"
}

"$tagma" demo --dir "$work/old" --nodes 8 --group-size 4 --byzantine 2=lie --set remove-liars=off --listen 127.0.0.1:0 --console 127.0.0.1:0 >"$work/log" 2>&1 &
pids=($!)
await "the demo is ready" grep -qs ^ready "$work/log"
empty=$(data_kib "$work/old")
say "empty: $(sizes "$work/old")"
"$tagma" table create packages --dir "$work/old"
"$tagma" load --table packages "$records" --dir "$work/old" 2>&1 | tail -n 1
same_dump "$work/old"
"$tagma" backup "$work/backup" --dir "$work/old"
stop

"$tagma" restore "$work/backup" --spare-keys --dir "$work/new" --operator "$work/old/operator" >>"$work/log"
for node in "$work"/new/node-?; do # the restore leaves out the convicted host
  lie=()
  [[ $node != */node-2 ]] || lie=(--byzantine lie)
  "$tagma" start "$node" "${lie[@]}" >>"$work/log" 2>&1 &
  pids+=($!)
done
say "restored"
same_dump "$work/new"
full=$(data_kib "$work/new") everything=$(all_kib "$work/new")

"$tagma" table delete packages --yes --dir "$work/new"
returned() { (($(data_kib "$work/new") <= empty + (full - empty) / 10 && $(all_kib "$work/new") <= everything - (full - empty) * 9 / 10)); }
say "deleted: $(sizes "$work/new")"
await "the space is back" returned
say "the space is back: $(sizes "$work/new")"
"$tagma" keyspace ls --dir "$work/new" | tee "$work/keyspaces"
if grep -q tables/packages/ "$work/keyspaces"; then say "shards remain" && exit 1; fi
