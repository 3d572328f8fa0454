package host

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// subscribable returns a lone replica of the store that serves subscriptions.
func subscribable(t *testing.T, prepare func(*lone)) (*lone, func(kv.Op) kv.Result) {
	l, run := storeAt(t, protocol.Newest)
	l.machine, l.changes = kv.Machine{}, kv.Machine{}.ChangeSource()
	prepare(l)
	l.open(true)
	return l, run
}

// opening asks the replica to be the sender of a prefix, with previous values.
func (l *lone) opening(nonce uint64, prefix string) *message.Read {
	keys := kv.Prefix([]byte(prefix))
	revision := int64(l.host.reader.Version([]byte("space")))
	q := subscription.Request{Serial: 1, Role: subscription.Sender, Verified: revision, Open: &subscription.Opening{
		Op: kv.Changes{PrevKV: true}.Encode(), Ranges: []changes.Span{changes.SpanOf(keys.Key, keys.End)}, Window: subscription.MaxWindow}}
	return q.Read(nonce, []byte("space"))
}

// subscribe sends an opening, and returns its first update.
func (l *lone) subscribe(nonce uint64, prefix string) *subscription.Update {
	l.updates = nil
	l.round(l.opening(nonce, prefix).Frame(l.cfg))
	if len(l.updates) != 1 {
		l.t.Fatalf("an opening is answered with %d updates", len(l.updates))
	}
	first := l.updates[0]
	l.updates = nil
	return first
}

// countedStore counts the reads that reach the store.
type countedStore struct {
	*storage.MemRows
	reads int
}

func (s *countedStore) Get(key []byte) ([]byte, bool) {
	s.reads++
	return s.MemRows.Get(key)
}

// countedSource counts all calls in which the hub could read rows.
type countedSource struct {
	changes.Source
	calls int
}

func (s *countedSource) Authorize(rows machine.Rows, call machine.Call, ranges []changes.Span, loggedIn bool) (changes.Grant, []byte, bool) {
	s.calls++
	return s.Source.Authorize(rows, call, ranges, loggedIn)
}

func TestWritesToOtherKeysSendNoFrameAndReadNoRow(t *testing.T) {
	reads := map[int]int{}
	for _, subscribers := range []int{0, 100} {
		store, source := &countedStore{}, &countedSource{Source: kv.Machine{}.ChangeSource()}
		l, run := subscribable(t, func(l *lone) { store.MemRows, l.store, l.changes = l.rows, store, source })
		for i := range 100 {
			if run(kv.Put{Key: fmt.Append(nil, "other/", i), Value: make([]byte, 3000)}); i < subscribers {
				l.subscribe(uint64(i), fmt.Sprint("quiet/", i))
			}
		}
		before := l.host.Plane().Subscriptions()
		store.reads, source.calls = 0, 0
		for i := range 300 {
			run(kv.Put{Key: fmt.Append(nil, "other/", i%100), Value: make([]byte, 3000)})
		}
		if after := l.host.Plane().Subscriptions(); after != before || after.Subscriptions != subscribers || len(l.updates)+source.calls > 0 {
			t.Errorf("%d updates and %d checks of rights; the counts went from %+v to %+v", len(l.updates), source.calls, before, after)
		}
		reads[subscribers] = store.reads
	}
	if reads[100] != reads[0] {
		t.Errorf("the writes read %d rows of the store beside quiet subscribers, and %d without", reads[100], reads[0])
	}
}

// A request ends early once it has cost enough, so the previous values and row digests that a subscriber wants must be free [I4].
func TestSubscribersChangeNoCost(t *testing.T) {
	costs := map[bool]string{}
	for _, subscribed := range []bool{false, true} {
		l, run := subscribable(t, func(*lone) {})
		run(kv.Put{Key: []byte("k"), Value: make([]byte, 200<<10)})
		if l.now++; subscribed {
			l.now--
			l.subscribe(1, "k")
		}
		l.host.Plane().TakeTraffic()
		run(kv.Put{Key: []byte("k"), Value: make([]byte, 100<<10)})
		if subscribed && len(l.updates[0].Revisions[0].Events[0].Previous) < 200<<10 {
			t.Fatal("the event lacks its previous value")
		}
		traffic, _ := l.host.Plane().TakeTraffic()
		costs[subscribed] = fmt.Sprint(traffic, l.root())
	}
	if costs[true] != costs[false] {
		t.Errorf("the traffic and the root are %s with a subscriber, and %s without", costs[true], costs[false])
	}
}

func TestADeletedKeyspaceEndsItsSubscriptions(t *testing.T) {
	l, run := subscribable(t, func(*lone) {})
	last := run(kv.Put{Key: []byte("k")}).Revision
	l.subscribe(1, "k")
	run(kv.Drop{})
	for l.host.exec.Deleting([]byte("space")) {
		l.wall += 100
		l.round()
	}
	run(kv.Put{Key: []byte("k")})
	if len(l.updates) != 1 || l.updates[0].Status != subscription.Ended || l.updates[0].Mark.Through != last || len(l.updates[0].Revisions) > 0 {
		t.Errorf("got %d updates, want one that ends at revision %d: %+v", len(l.updates), last, l.updates)
	}
}

func TestThePolicyDecidesWhoMaySubscribe(t *testing.T) {
	l, run := subscribable(t, func(*lone) {})
	run(kv.Put{Key: []byte("k")})
	if u := l.subscribe(1, "k"); u.Status != subscription.Live {
		t.Fatalf("got %+v", u)
	}
	l.host.Plane().State().Policy.Put(directory.Client{Key: l.client.Public(), Rights: directory.Write, Keyspaces: []string{"other"}})
	l.host.subscriptions.hub.EndSlot(true)
	if len(l.updates) != 1 || l.updates[0].Status != subscription.Ended {
		t.Errorf("a confined key keeps its subscription: %+v", l.updates)
	}
	if u := l.subscribe(2, "k"); u.Status != subscription.Refused || u.Present != 0 {
		t.Errorf("a confined key is answered %+v", u)
	}
}

func TestOtherMachinesAnswerARequestAsARead(t *testing.T) {
	l, _ := storeAt(t, protocol.Newest)
	l.round((&subscription.Request{}).Read(1, []byte("space")).Frame(l.cfg))
	if len(l.updates) != 0 || len(l.reads) != 1 || l.reads[0].Items[0].Kind != message.ReadRows {
		t.Errorf("got %d updates and the answers %+v", len(l.updates), l.reads)
	}
}

// A replica that has not passed the read barrier may not know of a revoked right.
func TestLateOpeningIsRefused(t *testing.T) {
	l, run := subscribable(t, func(*lone) {})
	run(kv.Put{Key: []byte("k")})
	l.host.answerRead(&pbft.DueRead{Reading: pbft.Reading{Client: l.client.Public(), Read: l.opening(1, "k")}, Late: true})
	run(kv.Put{Key: []byte("k")})
	if len(l.updates) != 1 {
		t.Fatalf("got %d updates", len(l.updates))
	}
	if u, stats := l.updates[0], l.host.Plane().Subscriptions(); u.Status != subscription.Refused || u.Nonce != 1 || u.Present != 0 || stats.Subscriptions != 0 {
		t.Errorf("got %+v, and the counts %+v", u, stats)
	}
	if u := l.subscribe(1, "k"); u.Status != subscription.Live {
		t.Errorf("the same opening in time: %+v", u)
	}
}

func TestOnlyAMemberOfTheVeryNextEpochKeepsItsSubscriptions(t *testing.T) {
	for name, c := range map[string]struct {
		change func(next *message.Config)
		want   int
	}{
		"it stays":          {func(*message.Config) {}, 1},
		"it skips an epoch": {func(next *message.Config) { next.Epoch++ }, 0},
		"it is removed":     {func(next *message.Config) { next.Members = nil }, 0},
	} {
		l, run := subscribable(t, func(*lone) {})
		run(kv.Put{Key: []byte("k")})
		l.subscribe(1, "k")
		l.round((&subscription.Request{Serial: 2, KnowsEpoch: true}).Read(1, []byte("space")).Frame(l.cfg))
		next := *l.cfg
		next.Epoch++
		c.change(&next)
		l.host.subscriptions.endEpoch(&next)
		if got := l.host.Plane().Subscriptions().Subscriptions; got != c.want {
			t.Errorf("%s: it has %d subscriptions", name, got)
		}
	}
}
