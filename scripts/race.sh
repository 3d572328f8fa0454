#!/usr/bin/env bash
# Runs the tests of the concurrent packages under the race detector, in the tier that TIER names.
# The quick tier has only the packages whose own code starts goroutines. SLOW=1, or a higher tier, adds
# the slow tests and the packages that only use goroutines of others. It needs a C compiler.
# With arguments for `go test`, it runs only those tests: scripts/race.sh -run Batch ./internal/transport
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# GOGC and GOEXPERIMENT are set for the compiler and the linker, and the tests run without them.
# Some tests build tagma. In the quick tier they reuse the build without cgo, which CI already has.
runner=(-exec 'env -u GOGC -u GOEXPERIMENT')
if [[ ${TIER:-quick} == quick ]]; then runner=(-exec 'env -u GOGC -u GOEXPERIMENT CGO_ENABLED=0'); fi

# The detector makes the arithmetic of signatures, handshakes and password hashes many times slower,
# so those packages are compiled without it. No package needs debug information: reports do not use it.
# Those packages would call the size-specialized allocator, which bypasses the detector and so causes false reports.
experiment=nosizespecializedmalloc
compiler=(-gcflags=all=-dwarf=false)
for arithmetic in crypto/internal/fips140/{edwards25519/...,mlkem} filippo.io/edwards25519/field golang.org/x/crypto/argon2; do
  compiler+=("-gcflags=$arithmetic=-dwarf=false -race=false")
done

# race FLAGS_AND_PACKAGES…: the detector drops a race whose earlier access has left its history.
# With the default size, a race between accesses that are seconds apart is reported only by chance.
status=0 limit=40m
race() {
  local began=$SECONDS
  CGO_ENABLED=1 GOGC=400 GOEXPERIMENT=$experiment GORACE=history_size=7 go test -race -short -vet=off -timeout "$limit" "${compiler[@]}" "${runner[@]}" "$@" || status=1
  printf '%5d s  race up to %s\n' $((SECONDS - began)) "${*: -1}"
}

if (($#)); then
  race "$@"
  exit $status
fi

# named WORD…: a pattern for exactly the tests TestWORD.
named() {
  local IFS='|'
  echo "^Test($*)\$"
}

# Every package is raced unless it matches one of these patterns. The pure packages are those of the
# linter's list, and have no goroutines (internal/test/arch checks that).
# shellcheck disable=SC2016 # the linter expands config-path
pure=$(sed -n 's,^ *- ${config-path}/\(.*\)/\*\*$,\1,p' .golangci.yml | paste -sd '|')
if [[ -z $pure ]]; then
  echo "race: .golangci.yml lists no pure packages in the form that this script reads" >&2
  exit 1
fi
sequential='internal/base/edverify|internal/tool/scalesim'
# Drivers only read source or run other programs.
drivers='examples|internal/tool/admin/clitest|internal/test/(arch|compat|modules)'
separate='client|internal/cli|cmd/tagma/recoverytest|node'
packages=$(go list ./... | grep -Evx "$(go list -m)/(($pure|$sequential|$drivers)(/.*)?|$separate)")
clusters=(./cmd/tagma/recoverytest ./internal/state/proof/live ./internal/cluster/route ./node)
longest=()
if [[ ${TIER:-quick} == quick && -z ${SLOW:-} ]]; then
  concurrent=$(git grep --untracked -lE '^[[:space:]]*go [[:alpha:]]|\.(Go|AfterFunc)\(' -- '*.go' ':!*_test.go' | sed "s,/[^/]*\$,,; s,^,$(go list -m)/,")
  packages=$(grep -xF "$concurrent" <<<"$packages")
  clusters=(./node) limit=20m
  # These take about half of the time of package dynamo, which would otherwise exceed the limit. SLOW=1 runs them.
  longest=(BackfillLeavesChangedItemsToTheirWriters ConsumersFindNewShardsByTheirIDs FullTableCanBeEmptiedAndDeleted
    InterruptedDeletionIsFinished LaggingConsumerFollowsSplits LimitsOfATransactionAreNamed LongAnswersAreCutOrRefused
    LongNamesAreListedInOrder PagesHaveEachItemOnce RestoredTableHasItsSchemaForRunningGateways
    ScanFromStoredBytesEqualsThatOfDecodedItems SlowDeletionSparesARestoredTable
    StreamHasTheWritesBetweenItsBeginningAndItsEnd TransactionOfAHundredItems WorkOfACallDoesNotDependOnTheShards)
fi

# The skipped tests of storage damage a log or manifest thousands of times, in one goroutine.
# rowstore is pure apart from one lock. TestMix runs the tagma binary, which is built without the detector.
# The DynamoDB test's batch has 300,000 numbers, which the detector can slow down beyond a call's deadline. Smaller batches are raced.
# FuzzRedactLog has one goroutine, and limits allocations. The detector makes regexp allocate its pooled state again for each line.
# shellcheck disable=SC2086 # one argument per package
race -skip "^FuzzRedactLog\$|$(named DynamoDBChargesABatchWhatItTakes LogBitFlips LogCutCrash LogHistories LogTornTail ManifestBitFlips Mix RepairableLogHistories \
  RepairNeverShortensTheLog RepairOfEveryBlock RepairOfEveryBlockOfVersion1 RepairOfEveryPage RepairOfLostAndMisdirectedWrites \
  RepairSurvivesAPowerLossAtEveryStep RowsBitFlips "${longest[@]}")" $packages ./internal/state/rowstore

# The skipped tests only run that binary, apart from the last, whose faults TestExitCode1MeansNoChange races.
race -skip "$(named Backup Commands Demo DemoNamesTheLiar EvidenceOutlivesARestart Formats FourCorruptWALsAreRepaired ImportFollows KillAll \
  LiarsAreNamed LoadFormatsWithALiar NodeRenewsItself NodesComeBack ReceiptCommands RecoverQuorum \
  RenewRunsTheInstalledBinary ReplaceKeepsTheQuorum RestartedDemoFollowsMembership StartRefuses \
  Tables TableSurvivesMovesAndALiar TwoCorruptWALs Waiting ExitCode1MeansNoChangeInOtherCommands)" ./internal/cli

# The remaining packages have no seeded loops, so `make race` can afford their long tier.
if [[ ${TIER:-quick} == full ]]; then export TIER=long; fi

# These run whole clusters in the test's process, so one package at a time uses up two cores.
# That is also why the tests of route and proof are raced, although those packages are pure.
# The first skipped test runs no cluster, and the others repeat moves, joins, backups and restores that are raced beside them.
race -p 1 -skip "$(named LargestClusterCanBeRestored ReturnAmongStrangers SleepersFindTheirDataWithoutGroupZero \
  RestoreOfAKeyspaceWithUsers RestoreOfATableLeavesNoHalfTransaction StagedRestoreOfATableBesideTransfers \
  VerifyAndRestoreOnOtherNodes)" "${clusters[@]}"
# The detector slows a transaction over 256 shards beyond the protocol's deadline of 7 s. That over 100 is raced.
race -skip "$(named WideTransactionsCommitInTablesOfAnySize)/^256_keys" ./client
exit $status
