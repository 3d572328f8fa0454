package cluster

import "testing"

var eventCoverage = []string{"events pushed", "events read", "reads of events ordered", "events after a versioned read", "fallbacks", "changes of the sender",
	"senders accused", "followers refused", "bans of a subscriber", "followers of a replaced history", "followers behind a compaction",
	"keyspaces moved", "keyspaces restored", "frames of subscriptions lost", "lagging replicas", "unscripted forged events",
	"unscripted omitted events", "unscripted false progress", "tentative results accepted", "partitions", "full disks", "silent endings"}

func TestEvents(t *testing.T) {
	if r := run(t, "events", 4, nil); r.Violation == "" && (r.Coverage["keyspaces restored"] == 0 || r.Coverage["followers of a replaced history"] == 0) {
		t.Error("no restore has ended a follower")
	}
}
