#!/usr/bin/env bash
# Records the golden files under internal/test/compat by running their tests on the source of
# the last release. Use it after extending one of those tests; the code of this tree has no say.
#
#   scripts/golden.sh [PACKAGE...]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export GOFLAGS="${GOFLAGS:-} -trimpath" # unchanged packages then share the build cache with this tree

release=4b7db68 protocol=8
(($#)) || set -- ./internal/test/compat/protocol$protocol ./internal/test/compat/surface ./internal/cli

work=${XDG_CACHE_HOME:-$HOME/.cache}/tagma-compat/golden-$release
rm -rf "$work"
mkdir -p "$work"
git archive $release | tar -x -C "$work" --exclude=internal/test/compat --exclude='internal/cli/released*_test.go'
tar -c internal/test/compat internal/cli/released*_test.go | tar -x -C "$work"
# The release has these packages at its root.
find "$work/internal/test/compat" "$work"/internal/cli/released*_test.go -name '*.go' -exec sed -E -i \
  -e 's,tagma/internal/(base/(wire|auth|quorum)|state/(storage|merkle)|cluster/(placement)|(pbft|transport|host))",tagma/\2\3\4\5",' \
  -e 's,"(.*)/internal/pbft/message",message "\1/pbft",' {} +
touch "$work/started"
TIER=full RECORD_RELEASE=$release go test -C "$work" -count=1 -vet=off -run '^Test(Golden|Released)' "$@"
(cd "$work" && find internal/test/compat -name '*.txt' -newer started | tar -c -T -) | tar -x
