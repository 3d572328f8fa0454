#!/usr/bin/env bash
# Prints the Go files of the first release, which the standard linters leave out. A file stays one of
# them through every commit that moves or copies it with at least 40% of its content, as git measures it.
# If their list in .golangci.yml is out of date, the script updates it and fails.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

release=64d84da
if ! git cat-file -e "$release^{commit}"; then
  echo "lint: the released commit $release is not in the git history; run git fetch --unshallow" >&2
  exit 1
fi

changes=(--name-status --find-copies=40% -l0 --diff-filter=ACDR)
files=$({
  git ls-tree -r --name-only "$release" | sed -n 's/.*\.go$/released\t&/p'
  git log --first-parent --reverse --format= "${changes[@]}" "$release..HEAD" -- '*.go'
  git diff "${changes[@]}" HEAD -- '*.go'
} | awk -F'\t' '
  $1 == "released"     { old[$2] = 1 }
  $1 ~ /^[CR]/         { old[$3] = old[$2] }
  $1 ~ /^[ADR]/        { old[$2] = 0 }
  END { for (file in old) if (old[file]) print file }')

# pattern turns a list of files into the path of an exclusion, with one line per directory.
pattern() {
  sed -E 's,(.*)/(.*)\.go$,\1 \2,' | LC_ALL=C sort | awk '
    BEGIN     { printf "        path: \"^(\\\n" }
    $1 == dir { printf "|%s", $2; next }
              { printf "%s          %s/(%s", (dir ? ")|\\\n" : ""), $1, $2; dir = $1 }
    END       { print "))\\\\.go$\"" }'
}

config=$(
  sed '/released-files.sh writes/q' .golangci.yml
  pattern <<<"$files"
  echo '      - linters: [govet]'
  grep ^gateway/clients/ <<<"$files" | pattern
)
if [[ $config != "$(<.golangci.yml)" ]]; then
  echo "$config" >.golangci.yml
  echo "lint: released files have moved; commit the updated .golangci.yml and run this again" >&2
  exit 1
fi
echo "$files"
