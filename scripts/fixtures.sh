#!/usr/bin/env bash
# Writes the compatibility fixtures with a released binary.
#
#   scripts/fixtures.sh RELEASED-BINARY internal/compat/testdata [BASE-PORT]
#
# The committed fixtures were written by commit 64d84da. Never replace them with a later
# build's: they stand for data that users already have. The keys in them are test keys.
# internal/compat/contents_test.go states what they contain.
set -euo pipefail

tagma=$(realpath "$1") out=$(realpath "$2") port=${3:-21400}
work=$(mktemp -d)
pids=()
trap 'kill -9 "${pids[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"
export TAGMA_TIMEOUT=60s

t() { "$tagma" "$@" >/dev/null; }

# start ID DIRECTORY
start() {
  "$tagma" start "$TAGMA_DIR/$2" 2>>nodes.log &
  pids[$1]=$!
}

# stop SIGNAL
stop() {
  kill "-$1" "${pids[@]}"
  for pid in "${pids[@]}"; do wait "$pid" 2>/dev/null || [[ $1 == KILL ]]; done
  pids=()
}

# settle waits until all replicas are healthy and have a stable checkpoint at their last slot.
settle() {
  local deadline=$((SECONDS + 120))
  until t status 2>/dev/null; do ((SECONDS < deadline)); done
  sleep 3 # asking again would order another slot
}

# create NAME [INIT-FLAG...] starts a cluster and writes the first part of the contents.
create() {
  export TAGMA_DIR=$1
  t init --nodes 4 --base-port "$port" "${@:2}"
  port=$((port + 10))
  for i in 0 1 2 3; do start $i node-$i; done
  for value in one two three; do t put greeting $value; done
  t put deleted soon
  t del deleted
  t compaction 3
  lease=$("$tagma" lease grant 9000000000 | cut -d' ' -f2) # 285 years
  t put leased kept --lease "$lease"
  printf '\x00\xff\n\x80' | t put binary

  local -x TAGMA_KEYSPACE=shop
  for i in $(seq 100 399); do echo "{\"key\":\"orders/$i\",\"value\":\"order $i\"}"; done | t load -
  t put secret hidden
  for user in root ann; do echo "$user-password" | t user add $user; done
  t role add root
  t role add clerk
  t role grant-permission clerk read orders/ --prefix
  t user grant-role root root
  t user grant-role ann clerk
  t auth enable
  echo root-password | t user login root
}

# finish writes the rest of the contents.
finish() {
  printf '\nput pair/a 1\nput pair/b 2\n\n' | t txn
  t put last acknowledged
}

# pack NAME leaves out only the disk reserve, 64 MiB of nothing that a node creates again.
pack() {
  tar -C "$1" --sort=name --owner=0 --group=0 --numeric-owner --exclude=reserve -c . | gzip -9n >"$out/$1.tar.gz"
}

create clean
finish
mkdir snapshot backup
t snapshot save snapshot/default.db
settle
stop TERM
pack clean
t backup clean/node-1 backup/backup
cp -r clean/operator backup/
pack backup
pack snapshot

# The restart flushes the rows, so the state is partly in tables and partly in the log alone.
create killed
stop TERM
for i in 0 1 2 3; do start $i node-$i; done
finish
stop KILL
pack killed

create replaced
kill "${pids[2]}"
wait "${pids[2]}"
t node replace 2 --out replaced/new
rm -r replaced/node-2
mv replaced/new replaced/node-2
start 2 node-2
finish
settle
stop TERM
pack replaced

create demo --demo
finish
settle
stop TERM
pack demo
