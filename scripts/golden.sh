#!/usr/bin/env bash
# Records the golden files under internal/test/compat by running their tests on the source of
# the releases. Use it after extending one of those tests; the code of this tree has no say.
#
#   scripts/golden.sh [RELEASE [PACKAGE...]]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export GOFLAGS="${GOFLAGS:-} -trimpath" # unchanged packages then share the build cache with this tree

frozen=26eada4 # the commit at which the protocol of v0.8 was frozen, but not its API

# record RELEASE [PACKAGE...]
record() {
  local release=$1 protocol skip='' commands=cmd/tagma
  shift
  case $release in
  64d84da) protocol=1 skip='/(groups|operations|protocol[456])' ;;
  357cff8) protocol=2 skip='/(operations|protocol[456])' ;;
  ac287e0) protocol=3 skip='/protocol[456]' ;;
  e8da1be) protocol=4 skip='/protocol[56]' ;;
  6e5939f) protocol=5 skip=/protocol6 ;;
  936e601) protocol=6 commands=internal/cli ;;
  6b7cf13) protocol=7 commands=internal/cli ;;
  "$frozen") protocol=8 commands=internal/cli && set -- ./internal/test/compat/protocol8 ;;
  *) echo "golden: $release is not recorded; name 64d84da, 357cff8, ac287e0, e8da1be, 6e5939f, 936e601, 6b7cf13 or $frozen" >&2 && exit 2 ;;
  esac
  if (($# == 0)); then
    # This test reads the release's packages, and so need not be compiled with them.
    TIER=long RECORD_RELEASE=$release go test -count=1 -run "^TestRecordedAPI$/$release" ./internal/test/compat/api
    set -- ./internal/test/compat/protocol$protocol ./internal/test/compat/surface "./$commands" ./cmd/tagma-live
  fi

  local work=${XDG_CACHE_HOME:-$HOME/.cache}/tagma-compat/golden-$release
  rm -rf "$work"
  mkdir -p "$work"
  git archive "$release" | tar -x -C "$work" --exclude=internal/test/compat
  tar -c internal/test/{compat,testcluster,testenv,testport} cmd/*/released_test.go | tar -x -C "$work"
  ((protocol >= 8)) || rm "$work"/internal/test/compat/governed/v8*.go
  ((protocol >= 7)) || rm "$work"/internal/test/{compat/governed/v7*.go,compat/surface/protocol7_test.go,testcluster/dynamodb.go}
  ((protocol >= 6)) || rm "$work"/internal/test/compat/governed/v6*.go
  ((protocol >= 5)) || rm "$work"/internal/test/compat/governed/v5*.go
  ((protocol >= 4)) || rm "$work"/internal/test/compat/governed/v4*.go
  if ((protocol < 3)); then
    rm "$work"/internal/test/testcluster/{inprocess,connect}.go # they need more than the releases export
    rm -f "$work"/internal/test/compat/governed/v3*.go
    # These releases keep their internal packages side by side, without groups.
    cp -R internal/lab/launch "$work/internal"
    find "$work/internal/test" -name '*.go' -exec sed -i.bak -E \
      's#"(.*/internal)/cluster/files"#files "\1/clusterdir"#; s#/internal/(base|cluster|lab|server|state|tool)/#/internal/#' {} +
  elif [[ ! -d $work/internal/lab ]]; then
    find "$work/internal/test" -name '*.go' -exec sed -i.bak 's#/internal/lab/#/internal/tool/#' {} +
  fi
  ((protocol < 2)) || cp cmd/tagma-live/released2_test.go "$work/cmd/tagma-live"
  ((protocol < 3)) || cp cmd/tagma-live/released3_test.go "$work/cmd/tagma-live"
  ((protocol < 4)) || cp cmd/tagma-live/released4_test.go "$work/cmd/tagma-live"
  ((protocol < 6)) || cp cmd/tagma-live/released6_test.go "$work/cmd/tagma-live"
  ((protocol < 7)) || cp cmd/tagma-live/released7_test.go "$work/cmd/tagma-live"
  if [[ $commands == internal/cli ]]; then
    cp internal/cli/released*_test.go "$work/internal/cli"
  else
    sed 's/^package cli$/package main/' internal/cli/released_test.go >"$work/cmd/tagma/released_test.go"
    ((protocol < 5)) || sed 's/^package cli$/package main/' internal/cli/released5_test.go >"$work/cmd/tagma/released5_test.go"
  fi
  touch "$work/started"
  TIER=full RECORD_RELEASE=$release go test -C "$work" -count=1 -vet=off -run '^Test(Golden|Released)' -skip "$skip" "$@"
  (cd "$work" && find internal/test/compat -name '*.txt' -newer started | tar -c -T -) | tar -x
}

if (($#)); then
  record "$@"
else
  record 64d84da
  record 357cff8
  record ac287e0
  record e8da1be
  record 6e5939f
  record 936e601
  record 6b7cf13
  record "$frozen"
fi
