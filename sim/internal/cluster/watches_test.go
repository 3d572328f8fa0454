package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/sim/internal/unscripted"
)

func watchCoverage() []string {
	all := []string{"events pushed", "events read", "progress without events", "fallbacks", "changes of the sender", "senders accused",
		"watches after a compaction", "watches across a split", "keyspaces moved", "commits across groups", "restore finished",
		"permissions granted", "permissions revoked", "logouts", "logins that expire", "changes of a password", "keys of watchers revoked", "rights changed under a subscription",
		"frames of subscriptions lost", "frames of subscriptions delayed", "frames of subscriptions repeated", "lagging replicas",
		"subscriptions carried into an epoch",
		"values by row digests", "previous values by row digests",
		"groups of seven", "unscripted marks of another liar", "events hoarded", "partitions", "full disks", "silent endings"}
	for _, tactic := range unscripted.Tactics {
		all = append(all, "unscripted "+string(tactic))
	}
	for cause := range subscription.NumberOfCauses {
		all = append(all, "subscriptions ended: "+cause.String())
	}
	return all
}

// TestWatches runs one seed for each thing that can happen to a watched keyspace.
func TestWatches(t *testing.T) {
	testenv.Slow(t)
	for seed := range uint64(len(watchSteps)) {
		if r := run(t, "watches", seed, nil); r.Violation == "" && r.Coverage["events pushed"] == 0 {
			t.Errorf("in seed %d, no subscription has delivered an event", seed)
		}
	}
}

// TestWatchesInRareSchedules covers correct runs that the checks must accept.
func TestWatchesInRareSchedules(t *testing.T) {
	for name, seed := range map[string]uint64{
		"a read is ordered again after a deletion purges its result": 461,
		"a short result of a read stays cached after a deletion":     737,
		"a table's workload ends with a tentative result":            1221,
		"the tail holds the many small events of a delete":           580,
	} {
		t.Run(name, func(t *testing.T) { run(t, "watches", seed, nil) })
	}
}
