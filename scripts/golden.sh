#!/usr/bin/env bash
# Records the golden files under internal/compat by running their tests on the released
# source. Use it after extending one of those tests; the code of this tree has no say.
#
#   scripts/golden.sh [PACKAGE...]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
(($#)) || set -- ./internal/compat/protocol1 ./internal/compat/surface ./cmd/tagma ./cmd/tagma-live

work=${XDG_CACHE_HOME:-$HOME/.cache}/tagma-compat/golden # a stable path, for the build cache
rm -rf "$work"
mkdir -p "$work"
git archive 64d84da | tar -x -C "$work"
tar -c internal/compat internal/testenv internal/testport cmd/*/released_test.go | tar -x -C "$work"
RECORD_RELEASE=1 go test -C "$work" -count=1 -run '^Test(Golden|Released)' "$@"
(cd "$work" && find internal/compat -name '*.txt' | tar -c -T -) | tar -x
