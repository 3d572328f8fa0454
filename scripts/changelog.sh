#!/bin/sh
# Writes the Debian package's changelog to bin/changelog.gz: scripts/changelog.sh VERSION
# Its one entry points to CHANGELOG.md, which is in the package.
set -eu
mkdir -p bin
gzip -9n >bin/changelog.gz <<END
tagma ($1) unstable; urgency=medium

  * Release v$1. Before you upgrade, read the changes of each release in
    /usr/share/doc/tagma/CHANGELOG.md.

 -- $(sed -n 's/^ *maintainer: //p' .goreleaser.yaml)  $(LC_ALL=C date -u -R -d "@$(git log -1 --format=%ct)")
END
