#!/usr/bin/env bash
# Records the golden files and the fixture of protocol version 3 from the working tree, and then
# tests them. They stand for clusters that exist, so it replaces a recording only with --overwrite.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

package=internal/test/compat/protocol3
fixture=internal/test/compat/testdata/open-transaction.tar.gz

if [[ $* != --overwrite ]] && [[ $# != 0 || -e $package/testdata || -e $fixture ]]; then
  echo "freeze: protocol version 3 is recorded, and a change to its results belongs in a later version." >&2
  echo "If no cluster runs it yet, record it again with: make freeze OVERWRITE=1" >&2
  exit 2
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The recorder runs in a directory of its own, so a failure leaves the earlier recording whole.
go test -c -vet=off -tags freeze -o "$work/recorder" "./$package"
mkdir "$work/testdata"
(cd "$work" && RECORD_RELEASE=frozen FIXTURE_DIR=$work/cluster ./recorder -test.timeout 2m -test.run '^Test(Golden|RecordFixture)')
tar -c -C "$work/cluster" . | gzip -9n >"$work/fixture"

rm -rf "$package/testdata"
mv "$work/testdata" "$package/testdata"
mv "$work/fixture" "$fixture"
go test -count=1 -vet=off "./$package"
git status --short -- "$package/testdata" "$fixture" || true
