#!/usr/bin/env bash
# Deletes all of many small keys with one call, and frees their space by the steps of the manual. It
# fails unless nine tenths of that space return, and every put to another keyspace takes less than
# 250 ms meanwhile. Then it fills a keyspace to its quota, and frees that with etcdctl.
#
#   scripts/large-delete.sh TAGMA KEYS [NODES]
#
# It needs etcdctl, curl 7.84 or later, and an otherwise idle machine.
set -euo pipefail
tagma=$1 keys=$2 nodes=${3:-4} work=$(mktemp -d) pids=()
export TAGMA_DIR=$work/cluster
trap '((${#pids[@]} == 0)) || { kill "${pids[@]}" 2>/dev/null || true; wait; }; rm -rf "$work"' EXIT

say() { echo "[${SECONDS}s] $*"; }
fail() { say "$*" && exit 1; }

# await WHAT COMMAND...
await() {
  local end=$((SECONDS + 180))
  until "${@:2}"; do
    ((SECONDS < end)) || { tail -n 5 "$work/log" && fail "timed out waiting until $1"; }
    sleep 0.2
  done
}

# The WAL and the reserve are allocated in advance. du fails if a node deletes a file meanwhile.
disk_kib() { { du -sk "$TAGMA_DIR"/node-*/rows "$TAGMA_DIR"/node-*/groups 2>/dev/null || true; } | awk '{sum += $1} END {print sum}'; }

# field NAME prints the first number of that name in the JSON of its input.
field() { grep -o "\"$1\": *[0-9]*" | awk -F: 'NR == 1 {print $2 + 0}'; }

# load KEYSPACE COUNT DIGITS
load() {
  seq -f "{\"key\":\"k/%0$3.0f\",\"value\":\"x\"}" "$2" | "$tagma" load - --keyspace "$1" --timeout 2m 2>&1 | tail -n 1
}

# step ARGUMENTS... runs a command on the large keyspace, and reports the puts meanwhile.
step() {
  local before
  before=$(wc -l <"$work/puts")
  "$tagma" "$@" --keyspace large -w json >"$work/$1"
  say "$1: $(tail -n +$((before + 1)) "$work/puts" | awk '$2 > most {most = $2} END {printf "the longest of %d puts took %d ms", NR, most * 1000}')"
}

command -v etcdctl >/dev/null || fail "put etcdctl on the PATH"
"$tagma" demo --nodes "$nodes" --listen 127.0.0.1:0 --console 127.0.0.1:0 >"$work/log" 2>&1 &
pids=($!)
await "the demo is ready" grep -qs 'etcdctl --endpoints' "$work/log"
export ETCDCTL_ENDPOINTS
ETCDCTL_ENDPOINTS=$(awk '$1 == "etcdctl" && $2 == "--endpoints" {print $3; exit}' "$work/log")
empty=$(disk_kib)

say "$(load large "$keys" 8)"
"$tagma" defrag --keyspace large -w json >"$work/loaded" # so that the nodes have saved all keys, and hold no garbage
stored=$(field bytes <"$work/loaded") full=$(disk_kib)
say "$stored bytes in use, and $((full - empty)) KiB on all disks"

: >"$work/puts"
curl -s --rate 50/s -X PUT -d x -w '%{stderr}%{http_code} %{time_total}\n' -H 'Content-Type: text/plain' \
  "http://$ETCDCTL_ENDPOINTS/v1/keys/other[1-10000000]" >/dev/null 2>>"$work/puts" &
pids+=($!)
await "the first put is answered" test -s "$work/puts"
step del --prefix k/ --timeout 10m
step compaction --current --physical
step defrag

(($(field deleted <"$work/del") == keys)) || fail "the count is wrong: $(cat "$work/del")"
left=$(field bytes <"$work/defrag")
((left * 10 <= stored)) || fail "$left bytes are still in use"
returned() { ((($(disk_kib) - empty) * 10 <= full - empty)); }
say "$left bytes in use, and $(($(disk_kib) - empty)) KiB on all disks"
await "the disk space is back" returned
answered=$(wc -l <"$work/puts")
another_put() { (($(wc -l <"$work/puts") > answered)); }
await "the last put is answered" another_put
kill "${pids[1]}"
slow=$(awk 'NF == 2 && ($1 !~ /^2/ || $2 >= 0.25)' "$work/puts")

# The tombstones of these keys alone exceed the quota.
quota=$(($("$tagma" defrag -w json 2>/dev/null | field bytes) + (1 << 20)))
say "$(load default 20000 64)"
"$tagma" config set keyspace-quota "$quota" >/dev/null
refused() { ! etcdctl put new x >"$work/refusal" 2>&1 && grep -q 'database space exceeded' "$work/refusal"; }
await "the keyspace is full" refused
etcdctl compact "$(etcdctl del --prefix k/ -w json | field revision)"
etcdctl defrag --command-timeout 1m
etcdctl put new x || fail "the keyspace is still full"

[[ -z $slow ]] || fail "puts have failed, or have taken 250 ms (status, seconds): $(head -n 20 <<<"$slow" | paste -s -d ,)"
say "passed"
