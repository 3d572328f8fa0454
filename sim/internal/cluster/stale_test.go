package cluster

import "testing"

func staleCoverage() []string {
	all := []string{"reads of any age that ended on f+1 answers", "refusals of stale reads", "reads of a moving keyspace", "later pages", "ranges",
		"ordinary operations", "first rounds of a quorum", "stale reads after an own write", "stale reads after a commit without a part's reply",
		"keyspaces that returned within the bound", "shards split", "restore finished", "groups of 4", "groups of 6", "groups of 7",
		"lagging replicas", "replicas that were cut off", "partitions", "full disks", "view-change votes", "tentative results accepted", "unscripted liars",
		"early answers from an older slot"}
	for _, kind := range []string{"stale gets", "stale ranges"} {
		all = append(all, kind, kind+" of an older state", kind+" that ended on f+1 answers")
	}
	for _, c := range voucherClaims {
		all = append(all, string(c))
	}
	for _, kind := range pauseKinds {
		all = append(all, string(kind))
	}
	return all
}

// TestStaleReads runs one seed for each change that can happen beside stale reads.
func TestStaleReads(t *testing.T) {
	older := 0
	for seed := range uint64(len(staleSteps)) {
		c := run(t, "stale-reads", seed, nil).Coverage
		older += c["stale gets of an older state"] + c["stale ranges of an older state"]
	}
	if older == 0 && !t.Failed() {
		t.Error("no stale read has returned an older state")
	}
}
