#!/usr/bin/env bash
# Runs a command with the checkout read-only and only a loopback network. No process outlives it.
# It needs Linux, unshare and ip, and either root or user namespaces.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Tests compile programs, and cannot download modules in there.
go list -deps -test ./... >/dev/null

user=()
if ((EUID != 0)); then user=(--map-root-user); fi
# The shell stays as the first process, and so collects the orphans of killed tests.
exec unshare "${user[@]}" --mount --net --pid --kill-child --mount-proc bash -c '
  mount --bind -o ro "$PWD" "$PWD" && cd "$PWD" && PATH=$PATH:/usr/sbin:/sbin ip link set lo up || exit
  "$@"
  exit' sandbox "$@"
