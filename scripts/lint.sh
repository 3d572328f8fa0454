#!/usr/bin/env bash
# Runs golangci-lint's standard linters on the Go files that the release did not have,
# including tests, uncommitted files and nested modules.
#
#   scripts/lint.sh [DIRECTORY...]
#
# The pinned version is installed into the user's cache directory on first use.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

release=64d84da version=2.12.2
prefix=${XDG_CACHE_HOME:-$HOME/.cache}/tagma-tools/golangci-lint-$version
lint=$prefix/bin/golangci-lint

if ! git cat-file -e "$release^{commit}"; then
  echo "lint: the released commit $release is not in the git history; run git fetch --unshallow" >&2
  exit 1
fi

# The linter cannot analyse a newer standard library than the one it was built with.
usable() { [[ -x $lint && $("$lint" version) == *"built with $(go env GOVERSION | cut -d. -f1,2)"* ]]; }
if ! usable && command -v micromamba >/dev/null; then
  micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "golangci-lint=$version" ||
    echo "lint: no prebuilt golangci-lint; building it" >&2
fi
usable || GOBIN=$prefix/bin go install "github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$version"

files=$({
  git diff --name-only --no-renames --diff-filter=A "$release" -- "$@"
  git ls-files --others --exclude-standard -- "$@"
} | sed -n '/testdata\//d; /\.go$/p')
[[ -n $files ]] || exit 0

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cat >"$work/config.yml" <<CONFIG
version: "2"
run: {allow-serial-runners: true, build-tags: [deploy, hosts, scaleout]}
issues: {max-issues-per-linter: 0, max-same-issues: 0}
linters:
  default: standard
  exclusions:
    rules:
      - {path-except: '/($(paste -sd'|' - <<<"$files"))\$', text: .}
CONFIG

# Each module is linted on its own, and only in the packages that have new files.
for dir in $(xargs -n1 dirname <<<"$files" | sort -u); do
  module=$dir
  until [[ -f $module/go.mod ]]; do module=$(dirname "$module"); done
  echo "$module $dir"
done >"$work/packages"

root=$PWD status=0
for module in $(cut -d' ' -f1 "$work/packages" | sort -u); do
  packages=()
  while read -r owner dir; do
    if [[ $owner == "$module" ]]; then packages+=("$root/$dir"); fi
  done <"$work/packages"
  echo "lint: ${#packages[@]} packages of module $module"
  (cd "$module" && "$lint" run --config "$work/config.yml" --path-mode abs "${packages[@]}") || status=1
done
exit $status
