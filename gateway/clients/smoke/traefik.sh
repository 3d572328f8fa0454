#!/bin/sh
# Traefik takes its routes from the gateway at ADDRESS, as docs/operating/gateway.md shows.
set -eu

dir=$1/traefik address=$2
mkdir "$dir"
if ! command -v traefik >/dev/null; then
  micromamba create -q -y -p "$dir/installed" --override-channels -c conda-forge traefik=3.7
  PATH=$dir/installed/bin:$PATH
fi
go build -C .. -o "$dir/etcdctl" go.etcd.io/etcd/etcdctl/v3
export ETCDCTL_ENDPOINTS="$address" PATH="$dir:$PATH"

port=$(node free.js)
traefik --entrypoints.web.address="127.0.0.1:$port" --providers.etcd.endpoints="$address" --global.checknewversion=false >"$dir/log" &
trap "kill $!" EXIT
# The service is the gateway itself, which wants to be called by its own name.
etcdctl put traefik/http/services/web/loadbalancer/passhostheader false
grep '^etcdctl put traefik/' ../../../docs/operating/gateway.md | sed "s/127.0.0.1:8080/$address/" | sh -e
get() { curl -fs -o /dev/null --retry 30 --retry-delay 1 --retry-all-errors -H "Host: $1" "http://127.0.0.1:$port/version"; }
get www.example.org
etcdctl put traefik/http/routers/web/rule 'Host(`example.org`)'
get example.org
echo "Traefik: all right"
