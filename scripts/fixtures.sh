#!/usr/bin/env bash
# Writes the compatibility fixtures with a released binary.
#
#   scripts/fixtures.sh RELEASED-BINARY internal/test/compat/testdata [BASE-PORT]
#
# It needs the binary of v0.8, jq, zstd, curl, Go and the git history. The stored protocol8 is from 26eada4, shortly before that release.
# The fixtures of earlier releases were written by this script as commit 4b7db68 has it.
# Never replace the fixtures with a later build's: they stand for data that users already have, so the
# script keeps those that exist. The keys in them are test keys.
# internal/test/compat/fixture.go lists the fixtures, and the tests beside it state what they contain.
# Run scripts/inventories.sh after this script.
set -euo pipefail

tagma=$(realpath "$1") out=$(realpath "$2") base=${3:-}
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..") work=$(mktemp -d)
pids=()
trap 'kill -9 "${pids[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"
export TAGMA_TIMEOUT=60s

t() { "$tagma" "$@" >/dev/null; }

# start ID DIRECTORY [FLAG...]
start() {
  "$tagma" start "$TAGMA_DIR/$2" "${@:3}" 2>>nodes.log &
  pids[$1]=$!
}

start_all() { for ((i = 0; i < nodes; i++)); do start $i node-$i; done; }

# stop SIGNAL
stop() {
  kill "-$1" "${pids[@]}"
  for pid in "${pids[@]}"; do wait "$pid" 2>/dev/null || [[ $1 == KILL ]]; done
  pids=()
}

# create NAME [INIT-FLAG...] starts a cluster and writes the first part of the contents.
create() {
  export TAGMA_DIR=$1
  "${init:-t}" init --nodes $nodes --base-port "$port" "${@:2}"
  port=$((port + 10))
  start_all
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
  local archive=$1.tar.zst
  if [[ -e $out/$archive ]]; then
    echo "fixtures: keeping $out/$archive; remove it to write it again" >&2
    return
  fi
  tar -C "$1" --sort=name --owner=0 --group=0 --numeric-owner --exclude=reserve -c . | zstd -19 --long=24 >"$archive" # replicas are alike, but far apart
  mv "$archive" "$out"
}

# sign FILE adds the signatures of both operators to a proposal.
sign() { for operator in operator operator-1; do t proposal sign "$1" --operator "$TAGMA_DIR/$operator"; done; }

# govern COMMAND... runs an operator command at threshold 2.
govern() {
  t "$@" --propose proposal
  sign proposal
  t proposal submit proposal
  rm proposal
}

# enrol NAME FLAG... adds a client, whose directory lies in the cluster's.
enrol() {
  t keygen client "$TAGMA_DIR/$1" --name "$1"
  t adopt "$TAGMA_DIR/client/genesis.json" "$TAGMA_DIR/$1" --join
  govern client add "$TAGMA_DIR/$1/public.txt" "${@:2}"
}

# create_groups NAME starts eight nodes, and adds clients, a table, a cursor and a receipt.
create_groups() {
  create "$1" --group-size 4 --operators 2 --threshold 2 --set move-page-bytes=256
  enrol billing --keyspaces 'billing,billing/*'
  enrol reports --keyspaces 'default/tables/orders/*' --read-only
  enrol archiver --rights backup
  t put invoice/1 paid --keyspace billing --dir "$1/billing"
  t table create orders --shards 4 --route-separator /
  for i in $(seq 10 49); do echo "{\"key\":\"user$i/total\",\"value\":\"$i\"}"; done | t load --table orders -
  t put --table orders note/1 seen
  "$tagma" watch --table orders --prefix note/ --rev 1 -w json >"$1.events" &
  until [[ -s $1.events ]]; do kill -0 $! && sleep 0.1; done
  kill $!
  jq -r .Cursor "$1.events" >"$1/cursor"
  t put --table orders note/2 missed
  t put --table orders note/3 missed
  t get greeting --verified --max-age 1s --receipt "$1/receipt.json"
}

# start_move returns when a part of the keyspace shop is copied, with a signed proposal open.
start_move() {
  local source
  source=$("$tagma" keyspace ls -w json | jq '.. | objects | select(.name == "shop") | .group')
  govern keyspace move shop $((source == 1 ? 2 : 1))
  t config set max-txn-ops 200 --propose "$TAGMA_DIR/proposal" --expires 876000h
  sign "$TAGMA_DIR/proposal"
  until "$tagma" status -w json >status.json; jq -e '.moves[0].copied_bytes > 0' status.json >/dev/null; do
    jq -e '.moves[0]' status.json >/dev/null
  done
  jq -c '.moves[0]' status.json
}

# await COMMAND... repeats a command until it succeeds.
await() {
  local deadline=$((SECONDS + 180))
  until "$@"; do
    ((SECONDS < deadline)) || { echo "fixtures: timed out waiting for: $*" >&2 && exit 1; }
    sleep 0.1
  done
}

# place KEYSPACE NODE moves a keyspace to the first group of a node.
place() {
  local group
  group=$("$tagma" group ls -w json | jq "first(.groups[] | select(.nodes == [$2])).group")
  [[ $("$tagma" keyspace describe "$1" -w json | jq .group) == "$group" ]] || t keyspace move "$1" "$group" --wait
}

# write_vault enables authentication in a keyspace of its own, and logs in.
write_vault() {
  local -x TAGMA_KEYSPACE=vault
  t put pin 1234
  echo root-password | t user add root
  t user grant-role root root
  t auth enable
  echo root-password | t user login root
}

# build_with RELEASE PROGRAM... builds programs of the tests' data with the packages of a release.
build_with() {
  mkdir source
  git -C "$root" archive "$1" | tar -x -C source
  for program in "${@:2}"; do
    cp -r "$root/internal/test/compat/testdata/$program" source/cmd
    go build -C source -trimpath -ldflags=-w -o "$work" "./cmd/$program"
  done
}

# load_accounts FIRST LAST VALUE
load_accounts() {
  for i in $(seq "$1" "$2"); do echo "{\"key\":\"account$i\",\"value\":\"$3\"}"; done | t load --table bank -
}

# dynamodb OPERATION BODY [API] calls the gateway of start_gateway.
dynamodb() {
  curl -fsS --noproxy '*' --aws-sigv4 aws:amz:us-east-1:dynamodb --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" \
    -H 'Content-Type: application/x-amz-json-1.0' -H "X-Amz-Target: ${3:-DynamoDB}_20120810.$1" -d "$2" "http://127.0.0.1:$((port + 3))/"
}

start_gateway() {
  "$tagma" gateway --listen none --dynamodb-listen "127.0.0.1:$((port + 3))" 2>>nodes.log &
  pids[nodes]=$!
  eval "$("$tagma" client credentials)"
  await dynamodb ListTables '{}' >/dev/null
}

stop_gateway() {
  kill "${pids[nodes]}"
  wait "${pids[nodes]}"
  unset 'pids[nodes]'
}

# write_orders stores each kind of row of a DynamoDB table, and each type of attribute.
write_orders() {
  dynamodb CreateTable '{"TableName":"orders","BillingMode":"PAY_PER_REQUEST","Tags":[{"Key":"team","Value":"shop"}],
    "AttributeDefinitions":[{"AttributeName":"user","AttributeType":"S"},{"AttributeName":"id","AttributeType":"N"},
      {"AttributeName":"product","AttributeType":"S"},{"AttributeName":"code","AttributeType":"B"}],
    "KeySchema":[{"AttributeName":"user","KeyType":"HASH"},{"AttributeName":"id","KeyType":"RANGE"}],
    "LocalSecondaryIndexes":[{"IndexName":"by-code","Projection":{"ProjectionType":"KEYS_ONLY"},
      "KeySchema":[{"AttributeName":"user","KeyType":"HASH"},{"AttributeName":"code","KeyType":"RANGE"}]}],
    "GlobalSecondaryIndexes":[{"IndexName":"by-product","Projection":{"ProjectionType":"ALL"},
      "KeySchema":[{"AttributeName":"product","KeyType":"HASH"},{"AttributeName":"id","KeyType":"RANGE"}]}]}'
  dynamodb UpdateTimeToLive '{"TableName":"orders","TimeToLiveSpecification":{"AttributeName":"expires","Enabled":true}}'
  dynamodb PutItem '{"TableName":"orders","Item":{"user":{"S":"ann"},"id":{"N":"10"},"product":{"S":"book"},"code":{"B":"AA=="}}}'
  dynamodb PutItem '{"TableName":"orders","Item":{"user":{"S":"ann"},"id":{"N":"-2.5"},"product":{"S":"pen"},"code":{"B":"/w=="}}}'
  dynamodb TransactWriteItems '{"ClientRequestToken":"first","TransactItems":[{"Put":{"TableName":"orders","Item":{
    "user":{"S":"bob"},"id":{"N":"9"},"product":{"S":"book"},"expires":{"N":"9000000000"},
    "all":{"L":[{"BOOL":true},{"NULL":true},{"M":{"k":{"S":""}}},{"SS":["a"]},{"NS":["0.001"]},{"BS":["AQ=="]}]}}}}]}'
} >/dev/null

# write_stream gives the table "orders" a stream, and changes an item three times. It saves an iterator, and the records that follow it.
write_stream() {
  local arn shard key='"user":{"S":"cy"},"id":{"N":"1"}'
  t table compact orders --keyspace dynamodb --history forever # or the records would be trimmed after a day
  dynamodb UpdateTable '{"TableName":"orders","StreamSpecification":{"StreamEnabled":true,"StreamViewType":"NEW_AND_OLD_IMAGES"}}'
  active() { dynamodb DescribeTable '{"TableName":"orders"}' | jq -e '.Table.TableStatus == "ACTIVE"'; }
  await active
  for state in new paid; do dynamodb PutItem '{"TableName":"orders","Item":{'"$key"',"state":{"S":"'$state'"}}}'; done
  dynamodb DeleteItem '{"TableName":"orders","Key":{'"$key"'}}'
  arn=$(dynamodb DescribeTable '{"TableName":"orders"}' | jq .Table.LatestStreamArn)
  for shard in $(dynamodb DescribeStream "{\"StreamArn\":$arn}" DynamoDBStreams | jq '.StreamDescription.Shards[].ShardId'); do
    dynamodb GetShardIterator "{\"StreamArn\":$arn,\"ShardId\":$shard,\"ShardIteratorType\":\"TRIM_HORIZON\"}" DynamoDBStreams >"$TAGMA_DIR/iterator.json"
    dynamodb GetRecords "@$TAGMA_DIR/iterator.json" DynamoDBStreams >"$TAGMA_DIR/records.json"
    if jq -e '.Records | length == 3' "$TAGMA_DIR/records.json"; then return; fi
  done
  echo "fixtures: no shard of the stream has the records" >&2 && exit 1
} >/dev/null

upgraded_node() {
  nodes=1
  export TAGMA_DIR=protocol8
  t init --nodes $nodes --base-port "$port" --protocol 7
  start_all
  await t status
  t put motd undated
  t upgrade --yes
  t put motd one
  sleep 2 # timestamps have a resolution of one second
  date -u +%FT%TZ >protocol8/between
  t put motd two
  start_gateway
  write_orders
  write_stream
  stop_gateway
  t table create bank --shards 4 --history 48h
  load_accounts 100 399 100
  write_vault
  for i in $(seq 100 399); do printf '{"key":"key%d%04000d","value":""}\n' "$i" 0; done | t load --keyspace long -
  ./halfdelete protocol8 long key
  t backup protocol8/backup
  stop KILL
  pack protocol8
  port=$((port + 10))
}

# moving_groups kills eight nodes during a move. They also have a DynamoDB table with a stream.
moving_groups() {
  nodes=8
  create_groups release8-groups
  t table compact orders --history forever # or the cursor would expire after an hour
  start_gateway
  write_orders
  write_stream
  stop_gateway
  t defrag # or the WALs would make the fixture ten times as large
  start_move
  finish
  stop KILL
  pack release8-groups
}

# founded_old upgrades a cluster from version 2, and then adds a node. Its new groups start at the version of the genesis.
founded_old() {
  nodes=2
  create release8-founded-old --group-size 1 --protocol 2 --set rebalance=off
  t upgrade --yes
  t config set rebalance on
  t node add --address "127.0.0.1:$((port - 8))"
  start 2 node-2
  seated() { "$tagma" group ls -w json | jq -e '.settled and any(.groups[]; .nodes == [2])' >/dev/null; }
  await seated
  t config set rebalance off
  place shop 2
  finish
  t snapshot save "$TAGMA_DIR/shop.db" --keyspace shop --user root
  t backup "$TAGMA_DIR/backup"
  stop KILL
  pack release8-founded-old
}

# upgrading kills a cluster whose upgrade from version 7 has begun. Each node dials itself in place of the other, so node 1 cannot learn of it.
upgrading() {
  nodes=2
  create release8-upgrading --group-size 1 --protocol 7 --set rebalance=off
  place shop 1
  finish
  stop TERM
  start 0 node-0 --address "1=127.0.0.1:$((port - 10))"
  start 1 node-1 --address "0=127.0.0.1:$((port - 9))"
  await t get greeting 2>/dev/null
  await t get secret --keyspace shop --user root 2>/dev/null
  "$tagma" upgrade --yes --timeout 15s >/dev/null || (($? == 3))
  grep -q '^protocol 8' "$TAGMA_DIR/node-0/FORMAT"
  grep -q '^protocol 7' "$TAGMA_DIR/node-1/FORMAT"
  stop KILL
  pack release8-upgrading
}

# without_operator NAME INIT-FLAG... kills a cluster whose genesis has no operator keys.
without_operator() {
  remove_operator() { t "$@" --dir template && ./nooperator template/client/genesis.json "$TAGMA_DIR" && rm -r template; }
  init=remove_operator create "$@"
  finish
  stop KILL
  pack "$1"
}

# counter kills a node of examples/counter, whose machine has neither a version nor a command line of package servicecli.
counter() {
  t init --dir counter-1 --nodes 1 --base-port "$port" --protocol 1
  go build -C source -trimpath -ldflags=-w -o "$work/counter-program" ./examples/counter
  ./counter-program node counter-1/node-0 2>>nodes.log &
  pids=($!)
  await ./counter-program add counter-1 0 >/dev/null
  for amount in 5 7 30; do ./counter-program add counter-1 $amount >/dev/null; done
  stop KILL
  mv counter-1 counter
  pack counter
}

[[ $("$tagma" version -w json) == *'"protocol":8'* ]] || { echo "fixtures: $tagma is not v0.8" >&2 && exit 2; }
port=${base:-21640}
build_with 4b7db68 halfdelete nooperator
upgraded_node
moving_groups
founded_old
upgrading
nodes=1 without_operator no-operator-1 --protocol 1
nodes=2 without_operator no-operator-7 --protocol 7 --group-size 1 --set rebalance=off
counter
