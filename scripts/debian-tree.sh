#!/bin/sh
# Prints the path of a Debian root file system that can boot under systemd-nspawn. The first call
# builds it in the user's cache directory, which takes a minute and needs root.
set -eu
suite=bookworm
packages=systemd,systemd-sysv,systemd-container,dbus,sudo,logrotate,procps,openssh-server,openssh-client,man-db,curl,ca-certificates
cache=${XDG_CACHE_HOME:-$HOME/.cache}/tagma-systemd
tree=$cache/$suite-$(echo $packages | cksum | cut -d ' ' -f 1)
if [ ! -d "$tree" ]; then
	"$(dirname "$0")/apt-install.sh" debootstrap
	mkdir -p "$cache"
	staging=$(mktemp -d "$cache/staging-XXXXXX")
	trap 'rm -rf "$staging"' EXIT
	# The mounts of debootstrap end with its namespaces, even if it is killed.
	unshare --mount --pid --fork --kill-child --mount-proc debootstrap --variant=minbase --include=$packages $suite "$staging/tree" >&2
	mv -T "$staging/tree" "$tree"
fi
echo "$tree"
