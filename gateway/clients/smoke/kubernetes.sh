#!/bin/sh
# Kubernetes' API server keeps its objects in four keyspaces behind one gateway, each in another
# group of an eight-node demo with a liar. Its controllers make and remove what a deployment needs.
set -eu

dir=$1/kubernetes binary=$1/tagma
if ! command -v kube-apiserver kube-controller-manager kubectl >/dev/null; then
  micromamba create -q -y -p "$dir" --override-channels -c conda-forge kubernetes-server=1.34 kubernetes-client=1.34
  PATH=$dir/bin:$PATH
fi
mkdir -p "$dir"
port=$(node free.js)
openssl genrsa -out "$dir/key" 2048 2>/dev/null
echo 'secret,admin,1,system:masters' >"$dir/tokens"
export KUBECONFIG="$dir/config"
kubectl config set-cluster smoke --server="https://127.0.0.1:$port" --insecure-skip-tls-verify
kubectl config set-credentials admin --token=secret
kubectl config set-context smoke --cluster=smoke --user=admin
kubectl config use-context smoke

demo= gateway= server= controllers=
trap 'code=$?; [ $code = 0 ] || tail -n 30 "$dir"/*.log
  for pid in $controllers $server $gateway $demo; do kill $pid && wait $pid || true; done' EXIT
tagma() { "$binary" "$@" --dir "$dir/demo"; }

# await COMMAND…: until it succeeds, for at most a minute.
await() {
  for _ in $(seq 120); do
    "$@" && return
    sleep 0.5
  done
  echo "timed out: $*" >&2
  return 1
}

"$binary" demo --dir "$dir/demo" --nodes 8 --group-size 4 --listen 127.0.0.1:0 --console 127.0.0.1:0 --byzantine 2=lie --set remove-liars=off >"$dir/demo.log" 2>&1 &
demo=$!
await grep -qsx ready "$dir/demo.log"
tagma client add --out "$dir/client" --name kubernetes --keyspaces 'k8s,k8s-*' --rights admin --timeout 1m
"$binary" gateway --dir "$dir/client" --serve k8s=127.0.0.1:0 --serve k8s-events=127.0.0.1:0 \
  --serve k8s-leases=127.0.0.1:0 --serve k8s-pods=127.0.0.1:0 2>"$dir/gateway.log" &
gateway=$!
await grep -qs '"k8s-pods" at' "$dir/gateway.log"
url() { sed -n "s|.*keyspace \"$1\" at \([^;]*\);.*|http://\1|p" "$dir/gateway.log"; }

kube-apiserver --etcd-servers="$(url k8s)" --etcd-compaction-interval=5s \
  --etcd-servers-overrides="/events#$(url k8s-events),coordination.k8s.io/leases#$(url k8s-leases),/pods#$(url k8s-pods)" \
  --bind-address=127.0.0.1 --secure-port="$port" --cert-dir="$dir" \
  --authorization-mode=RBAC --token-auth-file="$dir/tokens" --service-cluster-ip-range=10.0.0.0/24 \
  --service-account-issuer=https://smoke.example --service-account-key-file="$dir/key" \
  --service-account-signing-key-file="$dir/key" 2>"$dir/server.log" &
server=$!
curl -kfs --retry 60 --retry-delay 1 --retry-all-errors "https://127.0.0.1:$port/readyz" >/dev/null
kube-controller-manager --kubeconfig="$KUBECONFIG" --bind-address=127.0.0.1 --secure-port="$(node free.js)" \
  --cert-dir="$dir/controllers" --service-account-private-key-file="$dir/key" 2>"$dir/controllers.log" &
controllers=$!

kubectl create namespace smoke
kubectl -n smoke create deployment web --image=web --replicas=3
kubectl -n smoke wait --timeout=60s --for=jsonpath='{.status.replicas}'=3 deployment/web

# The keyspaces move apart while they are in use.
keyspaces='k8s k8s-events k8s-leases k8s-pods'
group_of() { tagma keyspace describe "$1" | awk '$1 == "group" { print $2 }'; }
taken=
for keyspace in $keyspaces; do
  group=$(group_of "$keyspace")
  while echo "$taken" | grep -qw "$group"; do group=$(((group + 1) % 8)); done
  [ "$group" = "$(group_of "$keyspace")" ] || tagma keyspace move "$keyspace" "$group" --wait --timeout 2m
  taken="$taken $group"
done

kubectl -n smoke scale deployment web --replicas=5
kubectl -n smoke wait --timeout=60s --for=jsonpath='{.status.replicas}'=5 deployment/web
[ "$(kubectl -n smoke get pods -o name --chunk-size=2 | wc -l)" = 5 ]

# holders RESOURCE prints the keyspaces that store such objects.
holders() {
  for keyspace in $keyspaces; do
    [ -z "$(tagma get "/registry/$1/" --prefix --keys-only --limit 1 --keyspace "$keyspace")" ] || echo "$keyspace"
  done
}
[ "$(holders deployments)" = k8s ]
[ "$(holders events)" = k8s-events ]
[ "$(holders leases)" = k8s-leases ]
[ "$(holders pods)" = k8s-pods ]
tagma keyspace ls
[ "$(for keyspace in $keyspaces; do group_of "$keyspace"; done | sort -u | wc -l)" = 4 ]

compacted() { tagma get compact_rev_key --rev 1 --keyspace "$1" 2>&1 | grep -q compacted; }
for keyspace in $keyspaces; do await compacted "$keyspace"; done

kubectl delete namespace smoke --timeout=60s
echo "Kubernetes: all right"
