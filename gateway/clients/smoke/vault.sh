#!/bin/bash
# Vault keeps its state behind three gateways, as docs/operating/gateway.md shows, and outlives each of them.
set -eu

tagma=$1/tagma demo=$1/demo dir=$1/vault guide=$PWD/../../../docs/operating/gateway.md
mkdir "$dir"
if ! command -v vault >/dev/null; then
  micromamba create -q -y -p "$dir/installed" --override-channels -c conda-forge vault=2.0
  PATH=$dir/installed/bin:$PATH
fi
urls=() gateways=() server=
for i in 0 1 2; do urls[i]=https://127.0.0.1:$(node free.js); done
listen=127.0.0.1:$(node free.js)
cd "$dir"
stop() { kill -9 "$@" 2>/dev/null || true; wait "$@" 2>/dev/null || true; }
trap '[ $? = 0 ] || tail -n 20 ./*.log >&2; stop $server "${gateways[@]}"' EXIT

# One certificate stands for the CA, the gateways and Vault.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=vault \
  -addext subjectAltName=IP:127.0.0.1 -keyout vault.key -out vault.pem 2>openssl.log
cp vault.pem ca.pem
get() { curl -fs --max-time 60 --retry 60 --retry-delay 1 --retry-all-errors "$@"; }
api() { get -H "X-Vault-Token: ${token:-none}" "http://$listen/v1/$1" ${2:+-d "$2"}; }
field() { node -p "JSON.parse(fs.readFileSync(0))$1"; }

gateway() {
  local members=()
  [ "$sync" = false ] || members=(--advertise "${urls[$1]}" --advertise "${urls[($1 + 1) % 3]}" --advertise "${urls[($1 + 2) % 3]}")
  "$tagma" gateway --dir "$demo" --keyspace "vault-$sync" --listen "${urls[$1]}" --cert vault.pem --cert-key vault.key --cacert ca.pem \
    --auto-compaction-retention 1h "${members[@]}" 2>>"gateway-$1.log" &
  gateways[$1]=$!
  get -o /dev/null --cacert ca.pem --cert vault.pem --key vault.key "${urls[$1]}/readyz"
}

for sync in false true; do
  for i in 0 1 2; do gateway $i; done
  sed -n '/^storage "etcd"/,/^}/p' "$guide" | sed -e "s,/etc/vault,$dir," -e "/sync/s/false/$sync/" \
    -e "s,https://gateway-1:2379,${urls[0]}," -e "s,https://gateway-2:2379,${urls[1]}," -e "s,https://gateway-3:2379,${urls[2]}," >vault.hcl
  cat >>vault.hcl <<EOF
disable_mlock = true
disable_cache = true
api_addr = "http://$listen"
listener "tcp" {
  address = "$listen"
  cluster_address = "127.0.0.1:0"
  tls_disable = true
}
EOF
  HOME=$dir vault server -config vault.hcl >vault.log 2>&1 &
  server=$!
  api sys/init '{"secret_shares": 1, "secret_threshold": 1}' >init.json
  token=$(field .root_token <init.json)
  api sys/unseal "{\"key\": \"$(field '.keys[0]' <init.json)\"}" >/dev/null
  api sys/mounts/secret '{"type": "kv"}'
  for i in 0 1 2; do
    stop "${gateways[i]}"
    api secret/a "{\"without\": $i}" # it cannot succeed through the gateway that is down
    [ "$(api secret/a | field .data.without)" = $i ]
    gateway $i
  done
  stop $server "${gateways[@]}"
  server= gateways=()
done
trap - EXIT
echo "Vault: all right"
