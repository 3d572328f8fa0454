#!/bin/sh
# CoreDNS answers from the gateway at ADDRESS, with what docs/operating/gateway.md shows.
set -eu

dir=$1 address=$2 guide=../../../docs/operating/gateway.md
coredns=$(../../../scripts/conda-tool.sh coredns coredns=1.8)
go build -C .. -o "$dir/etcdctl" go.etcd.io/etcd/etcdctl/v3
grep '^etcdctl put /skydns/' $guide | ETCDCTL_ENDPOINTS=$address PATH=$dir:$PATH sh -e

port=$(node free.js)
sed -n "/^example.org {/,/^}/{s/127.0.0.1:2379/$address/; s/^example.org/&:$port/; p}" $guide >"$dir/Corefile"
mkfifo "$dir/answers"
"$coredns" -conf "$dir/Corefile" >"$dir/answers" &
trap "kill $!" EXIT
exec 4<"$dir/answers"
while read -r line <&4 && [ "${line#CoreDNS-}" = "$line" ]; do :; done

node -e '
  const resolver = new (require("dns").promises.Resolver)();
  resolver.setServers([process.argv[1]]);
  resolver.resolve4("www.example.org", { ttl: true }).then((got) =>
    require("assert").deepEqual(got, [{ address: "192.0.2.7", ttl: 60 }]))' "127.0.0.1:$port"
echo "CoreDNS: all right"
