#!/usr/bin/env bash
# Installs the programs that separate hosts need, if they are missing: iproute2 and nftables.
# etcd needs no package: bench builds the version that bench/go.mod pins.
set -euo pipefail

need=()
{ command -v ip && command -v tc; } >/dev/null || need+=(iproute2)
command -v nft >/dev/null || need+=(nftables)
((${#need[@]})) || exit 0

if ((EUID != 0)); then
  echo "separate hosts need root, and ${need[*]}; run the command with sudo" >&2
  exit 1
fi
if ! command -v apt-get >/dev/null; then
  echo "separate hosts need ${need[*]}, and there is no apt-get; install them with this system's package manager" >&2
  exit 1
fi
apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${need[@]}"
