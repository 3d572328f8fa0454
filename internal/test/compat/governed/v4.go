package governed

import (
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

// addedIn4 begins with a workload for each feature of the version, under the feature's name.
var addedIn4 = []w.Workload{
	{Name: "StagedRestores", Run: stagedRestores},
	{Name: "SplitLeases", Run: splitLeases},
	{Name: "DestroyedKeys", Run: destroyedKeys},
	{Name: "EndedLogins", Run: endedLogins},
	{Name: "ClosedEpochs", Run: closedEpochs},
	{Name: "SessionSweeps", Run: sessionSweeps},
	{Name: "SharedQuotas", Run: sharedQuotas},
	{Name: "ShortRequests", Run: shortRequests},
	{Name: "LightReads", Run: lightReads},
	{Name: "CheapPages", Run: cheapPages},
	{Name: "UsefulSplits", Run: usefulSplits},
	{Name: "FreshVotes", Run: freshVotes},
	{Name: "LazyBoundaries", Run: lazyBoundaries},
	{Name: "FairLocks", Run: fairLocks},
	{Name: "TentativeReplies", Run: tentativeReplies},
	{Name: "LoginExpiry", Run: loginExpiry},
	{Name: "AuditReports", Run: auditReports},

	{Name: "Fences", Run: fences},
	{Name: "PinnedLeases", Run: pinnedLeases},
	{Name: "NewKeyspaces", Run: newKeyspaces},
	{Name: "UpgradeFrom3", Run: func(t *w.Transcript) { upgradeFrom(t, withPolicy(protocol.V3)) }},
	{Name: "HigherTags", Run: func(t *w.Transcript) { unknownTags(t, 64) }},
}

// Version4 returns protocol version 4 and its workloads, which include those of version 3.
func Version4() (w.Version, []w.Workload) {
	_, earlier := Version3()
	return withPolicy(protocol.V4), append(earlier, addedIn4...)
}
