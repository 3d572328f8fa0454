#!/bin/sh
# Writes a manual page for each command to bin/man, or to the given directory.
set -eu
out=${1:-bin/man}
mkdir -p "$out"
rm -f "$out"/tagma*.1.gz
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct) CGO_ENABLED=0 go run -trimpath ./cmd/tagma/manpages "$out"
gzip -9n "$out"/tagma*.1
