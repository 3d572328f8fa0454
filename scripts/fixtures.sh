#!/usr/bin/env bash
# Writes the compatibility fixtures with a released binary.
#
#   scripts/fixtures.sh RELEASED-BINARY internal/test/compat/testdata [BASE-PORT]
#
# The binaries of 64d84da, 357cff8, ac287e0, e8da1be, 6e5939f, 311c8a9, 6b7cf13 and 4b7db68 write one set each, although
# the stored protocol7 is from bf0ba4a, and protocol8 from 26eada4.
# All but the first need jq and zstd, the last six also curl, ac287e0 to 311c8a9 and 4b7db68 Go and the git history, and
# 6e5939f OpenSSH. Never replace the fixtures with a later build's: they stand for data that users already have, so the
# script keeps those that exist. The keys in them are test keys.
# internal/test/compat/fixture.go lists the fixtures, and the tests beside it state what they contain.
set -euo pipefail

tagma=$(realpath "$1") out=$(realpath "$2") base=${3:-}
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..") work=$(mktemp -d)
pids=()
trap 'kill -9 "${pids[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"
export TAGMA_TIMEOUT=60s
identity=AGE-SECRET-KEY-1WYGDG3LMXYGVES2U86UGY6YUF9ML24P5EKFHU6LT65NLZA4TYPXQTPF85H # a test key
recipient=age1f6m8l4c05c4ep24ep8ry60ewxgtj7w60uapcenaq0emqke6uc5msh9mqnq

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

# settle waits until all replicas are healthy and have a stable checkpoint at their last slot.
settle() {
  local deadline=$((SECONDS + 120))
  until t status 2>/dev/null; do ((SECONDS < deadline)); done
  sleep 3 # asking again would order another slot
}

# create NAME [INIT-FLAG...] starts a cluster and writes the first part of the contents.
create() {
  export TAGMA_DIR=$1
  t init --nodes $nodes --base-port "$port" "${@:2}"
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
  local archive=$1.tar.$suffix
  if [[ -e $out/$archive ]]; then
    echo "fixtures: keeping $out/$archive; remove it to write it again" >&2
    return
  fi
  tar -C "$1" --sort=name --owner=0 --group=0 --numeric-owner --exclude=reserve -c . | $compress >"$archive"
  mv "$archive" "$out"
}

first_release() {
  nodes=4 compress='gzip -9n' suffix=gz port=${base:-21400}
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
  start_all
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

second_release() {
  nodes=8 compress='zstd -19 --long=24' suffix=zst # replicas are alike, but far apart in the archive
  port=${base:-21500}              # the tests use these ports; see groups_test.go
  create_groups groups-clean
  finish
  mkdir groups-backup
  t backup groups-backup/backup --dir groups-clean/archiver
  cp -r groups-clean/operator* groups-backup/
  pack groups-backup
  start_move
  stop TERM
  pack groups-clean

  create_groups groups-killed
  stop TERM
  start_all
  start_move
  finish
  stop KILL
  pack groups-killed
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

# write_series takes three backups. Before backup N, the key "only/N" replaces its predecessor.
write_series() {
  for i in $(seq 100 399); do echo "{\"key\":\"account$i\",\"value\":\"100\"}"; done | t load --table bank -
  for i in 1 2 3; do printf "%0200000d" $i | t put "blob$i" --keyspace archive; done # two pages of a restore
  for i in 1 2 3; do
    printf '\ndel only/%d\nput only/%d here\nput backups %d --keyspace audit\n\n' $((i - 1)) $i $i | t txn
    t backup "$TAGMA_DIR/series" --incremental
    [[ $TAGMA_DIR != protocol4-clean ]] || t backup "$TAGMA_DIR/encrypted" --incremental --encrypt-to $recipient --cache-dir cache
  done
}

# open_transactions restarts the nodes so that each dials itself in place of the other. Clients
# reach both, but no vote or decision arrives. The first transaction is acknowledged. The second
# meets its lock and fails, and an attempt whose coordinator was "audit" leaves "refunds" locked.
open_transactions() {
  stop TERM
  start 0 node-0 --address "1=127.0.0.1:$port" --monitor "127.0.0.1:$((port + 2))"
  start 1 node-1 --address "0=127.0.0.1:$((port + 1))"
  printf '\nput transfer 30 --keyspace audit\nput account100 70\nput account399 130\n\n' | t txn --table bank
  ((protocol < 4)) || return 0 # the second would queue, and lock nothing
  if printf '\nput transfer refunded --keyspace audit\nput refund 30 --keyspace refunds\n\n' | t txn --timeout 10s; then
    echo "fixtures: a transaction has passed a lock" >&2 && exit 1
  fi
}

# rebalance VALUE does not wait for node 1, which cannot learn of the setting.
rebalance() {
  "$tagma" config set rebalance "$1" >accepted &
  await test -s accepted
  kill $!
  wait $! || true
  rm accepted
}

copying() { curl -fsS --noproxy '*' "http://127.0.0.1:$((port + 2))/metrics" | grep '^tagma_split_bytes_total.* [1-9]'; }

# write_protocol4 stores rows that version 4 adds: settings, a stretch of deleted keys and a login that expires.
write_protocol4() {
  t config set quota:queue 1GiB
  t config set login-ttl 1h
  for i in $(seq 100 201); do echo "{\"key\":\"job$i\",\"value\":\"waiting\"}"; done | t load --keyspace queue -
  t del job1 --prefix --keyspace queue
  write_vault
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

# unfinished NAME SIGNAL
unfinished() {
  export TAGMA_DIR=$1
  t init --nodes $nodes --group-size 1 --base-port "$port" --set rebalance=off --set shard-bytes=16KiB
  start_all
  t table create bank --shards 1
  place "$("$tagma" table describe bank -w json | jq -r '.placement[0].name')" 0
  place refunds 0
  place audit 1
  ((protocol < 4)) || write_protocol4
  write_series
  if [[ $1 == protocol4-clean ]]; then
    t backup "$1/backup"
    t backup "$1/encrypted-backup" --encrypt-to $recipient
    (umask 077 && echo $identity >"$1/identity")
    t get job --prefix --keyspace queue --verified --max-age 1s --receipt "$1/receipt.json"
  fi
  ./halfrestore "$1/operator" "$1"/series/000002-*
  t config set move-page-bytes 256 # the split copies about one row in each slot
  open_transactions
  rebalance on
  await copying
  rebalance off # no later split can stand in for this one
  copying
  stop "$2"
  pack "$1"
  port=$((port + 10))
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

# interrupted changes, deletes and adds keys of a table after its backup. The program interrupt then restores it.
interrupted() {
  export TAGMA_DIR=running
  mkdir interrupted
  t init --nodes $nodes --group-size 1 --base-port "$port" --set rebalance=off
  start_all
  t table create bank --shards 2
  for i in 0 1; do place "$("$tagma" table describe bank -w json | jq -r ".placement[$i].name")" $i; done
  place left 0
  place right 1
  load_accounts 10 39 saved
  t backup interrupted/backup
  load_accounts 20 49 changed
  t del account1 --prefix --table bank
  ./interrupt running interrupted/backup interrupted
  stop TERM
  pack interrupted
  port=$((port + 10))
}

# write_protocol5 stores what version 5 adds. An operator whose key is in an SSH agent sends a delegated request.
write_protocol5() {
  local card=$TAGMA_DIR/card
  ssh-keygen -q -t ed25519 -N '' -C card -f "$card-key"
  with_agent() { ssh-agent sh -c 'ssh-add -q "$0" && "$@" >/dev/null' "$card-key" "$tagma" "$@"; }
  with_agent keygen operator "$card" --name card --ssh-key "$card-key.pub"
  t operator add "$card/public.txt"
  t adopt "$TAGMA_DIR/client/genesis.json" "$card" --join
  with_agent config set legacy-logins off --dir "$card"
  write_vault
  ./leftovers "$TAGMA_DIR"
}

# single_node NAME SIGNAL stops the node right after its last writes. If it is killed, they are only in the WAL.
single_node() {
  export TAGMA_DIR=$1
  t init --nodes 1 --base-port "$port"
  (umask 077 && echo $identity >"$1/identity")
  start 0 node-0 --audit-log "$1/audit.log"
  for i in $(seq 100 399); do echo "{\"key\":\"orders/$i\",\"value\":\"order $i\"}"; done | t load --keyspace shop -
  for i in 1 2 3; do
    printf '\ndel only/%d\nput only/%d here\n\n' $((i - 1)) $i | t txn
    t backup "$1/encrypted" --incremental --encrypt-to $recipient --cache-dir "$1/cache"
  done
  local lease
  lease=$("$tagma" lease grant 9000000000 --keyspace recent | cut -d' ' -f2)
  t put leased kept --lease "$lease" --keyspace recent
  t del missing --prefix --keyspace recent
  ((protocol < 5)) || write_protocol5
  t put parity 'only the WAL has this value' --keyspace recent
  t put last acknowledged --keyspace recent
  await grep -q '"key":"last"' "$1/audit.log"
  stop "$2"
  pack "$1"
  port=$((port + 10))
}

third_release() {
  nodes=2 compress='zstd -19 --long=24' suffix=zst port=${base:-21530} protocol=3
  build_with ac287e0 halfrestore
  unfinished unfinished-clean TERM
  unfinished unfinished-killed KILL
}

fourth_release() {
  nodes=2 compress='zstd -19 --long=24' suffix=zst port=${base:-21550} protocol=4
  build_with e8da1be halfrestore interrupt
  unfinished protocol4-clean TERM
  unfinished protocol4-killed KILL
  interrupted
  single_node single-node KILL
}

# accused catches node 2 of a demo cluster lying, and exports the evidence. It then saves the cluster's data in each format.
accused() {
  export TAGMA_DIR=accused
  t init --nodes $nodes --demo --base-port "$port"
  for i in 0 1 3; do start $i node-$i; done
  start 2 node-2 --byzantine equivocate
  exported() { t put provoke votes && t evidence export accused/export && [[ -d accused/export ]]; }
  await exported
  for i in $(seq 100 399); do echo "{\"key\":\"orders/$i\",\"value\":\"order $i\"}"; done | t load -
  t put greeting hello
  t get greeting --verified --max-age 1s --receipt accused/receipt.json
  t snapshot save accused/default.db
  t backup accused/backup
  t config set max-txn-ops 200 --propose accused/proposal --expires 876000h
  t proposal sign accused/proposal
  t put last acknowledged
  stop KILL
  pack accused
}

# repairing truncates the tables of node 0's store, and kills that node while it waits for its peers to repair them.
repairing() {
  export TAGMA_DIR=repairing
  t init --nodes $nodes --base-port "$port"
  start_all
  for i in $(seq 100 399); do echo "{\"key\":\"orders/$i\",\"value\":\"order $i\"}"; done | t load -
  t defrag # the WAL no longer has the rows
  settle
  stop TERM
  truncate --size=100 repairing/node-0/rows/*.sst
  start 0 node-0 --monitor "127.0.0.1:$((port + 4))"
  waiting() { [[ -d repairing/node-0/rows-damaged ]] && curl -fs --noproxy '*' "http://127.0.0.1:$((port + 4))/debug/state" | grep -q 'fetching the damaged'; }
  await waiting
  stop KILL
  pack repairing
}

fifth_release() {
  nodes=4 compress='zstd -19 --long=24' suffix=zst port=${base:-21590} protocol=5
  build_with 6e5939f leftovers
  single_node protocol5-clean TERM
  single_node protocol5-killed KILL
  port=$((port - 15))
  accused
  port=$((port - 10))
  repairing
}

# convicted has node 2 of a demo cluster convicted of lying. It also adds client keys with one command, and checks a series of backups.
convicted() {
  export TAGMA_DIR=convicted
  t init --nodes $nodes --demo --base-port "$port"
  for i in 0 1 3; do start $i node-$i; done
  start 2 node-2 --byzantine equivocate
  listed() { t put provoke votes && [[ $("$tagma" node ls) == *convicted* ]]; }
  await listed
  t evidence export convicted/export
  t client add --out convicted/hosts --count 2 --name web --keyspaces config
  for value in one two; do
    t put motd $value --keyspace config --dir convicted/hosts/web-2
    t backup convicted/series --incremental --cache-dir cache
  done
  [[ -f convicted/series/.checks/ledger ]]
  t put last acknowledged
  stop KILL
  pack convicted
  port=$((port + 10))
}

# queue_service runs examples/queue on one node, and raises its machine version between two jobs.
queue_service() {
  local tagma=$work/queue
  export TAGMA_DIR=queue-service
  t init --nodes 1 --base-port "$port" --machine 1
  start 0 node-0
  t call put '{"payload":"first"}'
  t call claim '{"seconds":1}' # its timer gives the job back
  t upgrade --machine 2 --yes
  returned() { [[ $("$tagma" call stats | jq .claimed) == 0 ]]; }
  await returned
  t call put '{"payload":"second","max_attempts":1}'
  stop KILL
  pack queue-service
}

sixth_release() {
  nodes=4 compress='zstd -19 --long=24' suffix=zst port=${base:-21610}
  build_with 311c8a9
  go build -C source -trimpath -ldflags=-w -o "$work" ./examples/queue/cmd/queue
  convicted
  queue_service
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

# write_sessions stores a table whose items expire four years apart. An item is due for five years, so one is due on any
# day on which a test runs. A gateway first sweeps a table after 30 s, by which time this one must have stopped.
write_sessions() {
  dynamodb CreateTable '{"TableName":"sessions","BillingMode":"PAY_PER_REQUEST","DeletionProtectionEnabled":true,
    "AttributeDefinitions":[{"AttributeName":"owner","AttributeType":"S"},{"AttributeName":"id","AttributeType":"N"},
      {"AttributeName":"expires","AttributeType":"N"}],
    "KeySchema":[{"AttributeName":"owner","KeyType":"HASH"},{"AttributeName":"id","KeyType":"RANGE"}],
    "LocalSecondaryIndexes":[{"IndexName":"local","Projection":{"ProjectionType":"ALL"},
      "KeySchema":[{"AttributeName":"owner","KeyType":"HASH"},{"AttributeName":"expires","KeyType":"RANGE"}]}]}'
  for i in $(seq 0 24); do
    dynamodb PutItem '{"TableName":"sessions","Item":{"owner":{"S":"user'$((i % 5))'"},"id":{"N":"'"$i"'"},
      "device":{"S":"device'$((i % 3))'"},"expires":{"N":"'$((1700000000 + i * 4 * 365 * 86400))'"}}}'
  done
  dynamodb UpdateTable '{"TableName":"sessions","AttributeDefinitions":[{"AttributeName":"device","AttributeType":"S"}],
    "GlobalSecondaryIndexUpdates":[{"Create":{"IndexName":"global","Projection":{"ProjectionType":"ALL"},
      "KeySchema":[{"AttributeName":"device","KeyType":"HASH"}]}}]}'
  built() { dynamodb DescribeTable '{"TableName":"sessions"}' | jq -e '.Table.GlobalSecondaryIndexes[0].IndexStatus == "ACTIVE"'; }
  await built
  dynamodb UpdateTimeToLive '{"TableName":"sessions","TimeToLiveSpecification":{"AttributeName":"expires","Enabled":true}}'
} >/dev/null

# write_payment sends a transaction with each kind of action, and keeps the request. Its token is stored in the table "accounts".
write_payment() {
  dynamodb CreateTable '{"TableName":"accounts","BillingMode":"PAY_PER_REQUEST",
    "AttributeDefinitions":[{"AttributeName":"id","AttributeType":"S"}],"KeySchema":[{"AttributeName":"id","KeyType":"HASH"}]}'
  cat >"$TAGMA_DIR/payment.json" <<'END'
{"ClientRequestToken":"payment","TransactItems":[
  {"Update":{"TableName":"accounts","Key":{"id":{"S":"ann"}},"UpdateExpression":"ADD #p :sum",
    "ExpressionAttributeNames":{"#p":"paid"},"ExpressionAttributeValues":{":sum":{"N":"30"}}}},
  {"Put":{"TableName":"accounts","Item":{"id":{"S":"receipt"},"lines":{"SS":["pen","book"]},"payer":{"M":{"name":{"S":"ann"},"new":{"BOOL":true}}}}}},
  {"Delete":{"TableName":"accounts","Key":{"id":{"S":"basket"}}}},
  {"ConditionCheck":{"TableName":"orders","Key":{"user":{"S":"bob"},"id":{"N":"9"}},
    "ConditionExpression":"attribute_exists(id)","ReturnValuesOnConditionCheckFailure":"ALL_OLD"}}]}
END
  dynamodb TransactWriteItems "@$TAGMA_DIR/payment.json"
} >/dev/null

dynamodb_tables() {
  export TAGMA_DIR=dynamodb
  t init --nodes $nodes --group-size 1 --base-port "$port" --set rebalance=off
  start_all
  await t status
  start_gateway
  write_orders
  t backup dynamodb/series --incremental --cache-dir cache
  write_payment
  write_sessions
  stop_gateway
  t backup dynamodb/series --incremental --cache-dir cache
  stop KILL
  pack dynamodb
}

# open_wide_transaction is like open_transactions. The keyspaces "part0" and "part39" are in different groups.
open_wide_transaction() {
  stop TERM
  start 0 node-0 --address "1=127.0.0.1:$port"
  start 1 node-1 --address "0=127.0.0.1:$((port + 1))"
  { echo && for i in $(seq 0 39); do echo "put transfer $i --keyspace part$i"; done && echo; } | t txn
}

seventh_release() {
  nodes=2 compress='zstd -19 --long=24' suffix=zst port=${base:-21630}
  export TAGMA_DIR=protocol7
  t init --nodes $nodes --group-size 1 --base-port "$port" --set rebalance=off --protocol 6
  start_all
  await t status
  t upgrade --yes
  place part0 0
  place part39 1
  t put leased kept --keyspace leases --lease "$("$tagma" lease grant 9000000000 --keyspace leases | cut -d' ' -f2)"
  start_gateway
  write_orders
  stop_gateway
  for value in one two; do
    t put motd $value
    t backup protocol7/series --incremental --cache-dir protocol7/cache
  done
  open_wide_transaction
  stop KILL
  pack protocol7
  port=$((port + 5))
  dynamodb_tables
}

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

# moving_groups is like the second release's killed cluster, and adds a DynamoDB table with a stream.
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

eighth_release() {
  compress='zstd -19 --long=24' suffix=zst port=${base:-21640}
  build_with 4b7db68 halfdelete
  upgraded_node
  moving_groups
  founded_old
  upgrading
}

case $("$tagma" version -w json) in
*'"protocol":8'*) eighth_release ;;
*'"protocol":7'*) seventh_release ;;
*'"protocol":6'*) sixth_release ;;
*'"protocol":5'*) fifth_release ;;
*'"protocol":4'*) fourth_release ;;
*'"protocol":3'*) third_release ;;
*'"protocol":2'*) second_release ;;
*) first_release ;;
esac
