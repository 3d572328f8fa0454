package governed

import (
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

// addedIn7 begins with a workload for each feature of the version, under the feature's name.
var addedIn7 = []w.Workload{
	{Name: "BoundedExtensions", Run: boundedExtensions},
	{Name: "RestoredTimers", Run: restoredTimers},
	{Name: "FreedSpace", Run: freedSpace},
	{Name: "DecodedSizes", Run: decodedSizes},
	{Name: "Rollbacks", Run: rollbacks},
	{Name: "PromptHistory", Run: promptHistory},
	{Name: "WideTransactions", Run: wideTransactions},
	{Name: "ReplacementRecords", Run: replacementRecords},
	{Name: "FittedPages", Run: fittedPages},
	{Name: "TargetedPenalties", Run: targetedPenalties},

	{Name: "SealedWindow", Run: sealedWindow},
	{Name: "LostTarget", Run: lostTarget},
	{Name: "TargetLostTwice", Run: targetLostTwice},
	{Name: "UpgradeFrom6", Run: func(t *w.Transcript) { upgradeFrom(t, withPolicy(protocol.V6)) }},
}

// Version7 returns protocol version 7 and its workloads, which include those of version 6.
func Version7() (w.Version, []w.Workload) {
	_, earlier := Version6()
	return withPolicy(protocol.V7), append(earlier, addedIn7...)
}
