#!/bin/sh
# Prints the path of SeaweedFS's binary. Unless weed is on the PATH, it first installs
# conda-forge's package in bin/seaweedfs, which needs micromamba.
set -eu
command -v weed && exit
prefix=$PWD/bin/seaweedfs
[ -x "$prefix/bin/weed" ] || micromamba create -q -y -p "$prefix" --override-channels -c conda-forge seaweedfs >&2
echo "$prefix/bin/weed"
