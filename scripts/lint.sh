#!/usr/bin/env bash
# Runs golangci-lint with .golangci.yml on every module, or below the given directories.
#
#   scripts/lint.sh [DIRECTORY...]
#
# The pinned version is installed into the user's cache directory on first use.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

released=$(scripts/released-files.sh)

version=2.16.0
prefix=${XDG_CACHE_HOME:-$HOME/.cache}/tagma-tools/golangci-lint-$version
lint=$prefix/bin/golangci-lint

# The linter cannot analyse a newer standard library than the one it was built with.
usable() { [[ -x $lint && $("$lint" version) == *"built with $(go env GOVERSION | cut -d. -f1,2)"* ]]; }
if ! usable && command -v micromamba >/dev/null; then
  micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "golangci-lint=$version" ||
    echo "lint: no prebuilt golangci-lint; building it" >&2
fi
usable || GOBIN=$prefix/bin go install "github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$version"

# Cached findings keep the paths of the checkout that they came from, which no exclusion would match.
# So each path has its own cache, and all checkouts take turns to lint a copy at one path.
tree=$PWD
if (($# == 0)) && command -v flock >/dev/null; then
  tree=$prefix-tree
  exec 9>"$tree.lock"
  flock 9
  rm -rf "$tree"
  mkdir "$tree"
  git ls-files -zco --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$tree"
fi
export GOLANGCI_LINT_CACHE=${GOLANGCI_LINT_CACHE:-$prefix-cache/$(cksum <<<"$tree" | cut -d' ' -f1)}

status=0 dirs=("$@")
if (($# == 0)); then
  GOLANGCI_LINT=$lint go test -count=1 -tags lint -run '^TestLinter' ./internal/test/arch || status=1
  # No linter applies to a nested module that has only released files.
  for module in $(git ls-files '*go.mod' | xargs -n1 dirname); do
    if grep -qvxF "$released" <(git ls-files -co --exclude-standard "$module/*.go"); then dirs+=("$module"); fi
  done
fi
for dir in "${dirs[@]}"; do
  echo "lint: $dir"
  (cd "$tree" && cd "$dir" && "$lint" run) || status=1
done
exit $status
