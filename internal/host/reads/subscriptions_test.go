package reads

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/events"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestOnlyListedKeysSubscribeAndNotToTheCluster(t *testing.T) {
	l := serve(exectest.New(t, kv.Machine{}))
	op := kv.Changes{From: kv.Position{Revision: 1}}.Encode()
	for name, c := range map[string]struct {
		key      auth.PublicKey
		keyspace []byte
		want     bool
	}{
		"a client":             {l.Client.Public(), []byte("space"), true},
		"a stranger":           {auth.PublicKey{9}, []byte("space"), false},
		"the cluster keyspace": {l.Client.Public(), pbft.ClusterKeyspace, false},
	} {
		if _, _, _, ok := l.Subscriptions(kv.Machine{}.ChangeSource()).Authorize(c.key, c.keyspace, op, nil, false); ok != c.want {
			t.Errorf("%s: authorised is %t", name, ok)
		}
	}
}

// A subscriber would see half of a deletion, or the pages of a restore before their access rules.
func TestNobodySubscribesToAHiddenKeyspace(t *testing.T) {
	x := serve(exectest.NewTable(t, 0, 0))
	op := kv.Changes{From: kv.Position{Revision: 1}}.Encode()
	reaches := func() bool {
		_, head, _, ok := x.Subscriptions(kv.Machine{}.ChangeSource()).Authorize(x.Client.Public(), left, op, nil, false)
		return ok || head.Revision != 0
	}
	if x.FillBeyondADeletionStep(left); !reaches() {
		t.Fatal("setup: the client may not subscribe")
	}
	if x.Expect(kv.CodeOK, left, kv.Drop{}); reaches() {
		t.Error("a subscription reads a keyspace that is being deleted")
	}
}

func TestAFollowerPaysForWhatItsOpeningReads(t *testing.T) {
	l := serve(exectest.New(t, bulletin.Machine{}))
	for n := range uint64(20) {
		l.Ask(l.Request(1, n+1, string(bulletin.Op{Verb: bulletin.Post, Topic: "other", N: 250}.Encode())))
	}
	q := events.Query{From: 1}
	for i := range events.MaxTopics {
		q.Topics = append(q.Topics, string(slices.Repeat([]byte{byte(i)}, machine.MaxTopicBytes)))
	}
	reads, key := l.Subscriptions(events.SourceOf(l.Machine)), l.Client.Public()
	if _, _, work, ok := reads.Authorize(key, []byte("space"), q.Encode(), q.Spans(), false); !ok || work < 2*events.MaxTopics {
		t.Errorf("a check of %d topics costs %d; granted: %t", events.MaxTopics, work, ok)
	}
	l.BeginRound()
	scans := 0
	for ok := true; ok && scans <= MaxCost/5000; scans++ {
		var work int
		if work, ok = reads.History(key, []byte("space"), 1, false, unselective{}); ok && work < 5000 {
			t.Fatalf("a scan of 5,000 events costs %d", work)
		}
	}
	if _, ok := reads.History(key, []byte("space"), 1, false, unselective{}); ok || scans < 2 {
		t.Errorf("after %d scans in one round, another counts as complete: %t", scans, ok)
	}
}

type unselective struct{ changes.Observer }

func (unselective) Selects(int64, []byte) (selected, previous bool) { return false, false }
