package governed

import (
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

// addedIn8 begins with a workload for each feature of the version, under the feature's name.
var addedIn8 = []w.Workload{
	{Name: "KeptEvents", Run: keptEvents},
	{Name: "ExclusiveTurns", Run: exclusiveTurns},
	{Name: "OrderedShards", Run: orderedShards},
	{Name: "HostDomains", Run: hostDomains},
	{Name: "SharedSignatures", Run: sharedSignatures},
	{Name: "CountedDeletes", Run: countedDeletes},
	{Name: "ShedTombstones", Run: shedTombstones},
	{Name: "ShortSteps", Run: shortSteps},
	{Name: "SizedCopies", Run: sizedCopies},
	{Name: "ShardLimits", Run: shardLimits},
	{Name: "Logouts", Run: logouts},
	{Name: "TableHistories", Run: tableHistories},
	{Name: "RelayedClocks", Run: relayedClocks},
	{Name: "FoundingLogins", Run: foundingLogins},
	{Name: "Timestamps", Run: timestamps},

	{Name: "Lineages", Run: lineages},
	{Name: "BlindSpans", Run: blindSpans},
	{Name: "TimesBeforeUpgrade", Run: timesBeforeUpgrade},
	{Name: "LoadMessages", Run: loadMessages},
	{Name: "UpgradeFrom7", Run: func(t *w.Transcript) { upgradeFrom(t, withPolicy(protocol.V7)) }},
}

// Version8 returns protocol version 8 and its workloads, which begin with those of version 7.
func Version8() (w.Version, []w.Workload) {
	_, earlier := Version7()
	return withPolicy(protocol.V8), append(earlier, addedIn8...)
}
