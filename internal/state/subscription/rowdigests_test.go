package subscription

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
	"github.com/tagma-db/tagma/kv"
)

// changeLongValues replaces long and short values by each other, and deletes one.
func (g *group) changeLongValues() {
	for _, size := range []int{3000, 513, 512, 600} {
		g.slot(kv.Put{Key: []byte("k"), Value: bytes.Repeat([]byte{byte(g.revision())}, size)})
	}
	g.slot(kv.Txn{Then: []kv.Op{kv.DeleteRange{Interval: kv.Key([]byte("k"))}, put("k2", 700)}})
}

func TestSubscribersOfBothFormsShareEvents(t *testing.T) {
	g := newGroup(t, 4)
	g.changeLongValues() // these come from the history
	watchers := []*watcher{g.watch("k", withPrevious, from(2)), g.watch("k", from(2))}
	g.plain = true
	watchers = append(watchers, g.watch("k", withPrevious, from(2)), g.watch("k", from(2)))
	heads := map[uint64]bool{}
	g.replicas[0].tamper = func(u *Update) []*Update {
		for _, r := range u.Revisions {
			e, _ := r.Events[0].Decode()
			heads[u.Nonce] = heads[u.Nonce] || e.Row != nil || e.PreviousRow != nil
		}
		return []*Update{u}
	}
	built := g.replicas[0].hub.counts.EventsBuilt
	g.changeLongValues()
	for i, w := range watchers {
		if w.check(g.revision()); heads[w.o.Nonce] != (i < 2) || w.SenderChanges > 0 {
			t.Errorf("subscriber %d: heads %v, after %d changes of the sender", i, heads[w.o.Nonce], w.SenderChanges)
		}
	}
	if built = g.replicas[0].hub.counts.EventsBuilt - built; built != 6 {
		t.Errorf("%d events were built for 6 changes", built)
	}
}

func TestAForgedPreviousValueIsNeverDelivered(t *testing.T) {
	g := newGroup(t, 4)
	g.slot(put("k", 3000))
	w := g.watch("k", withPrevious)
	g.replicas[0].tamper = rechained(func(r []Revision) []Revision {
		e := &r[0].Events[0]
		e.Previous = slices.Clone(e.Previous)
		e.Previous[len(e.Previous)/2] ^= 1
		return r
	})
	g.slot(put("k", 3000))
	w.ticksUntil(g.revision())
	if w.check(g.revision()); !slices.Equal(w.Accused, []int{0}) {
		t.Errorf("the subscriber accuses %v", w.Accused)
	}
}

func TestALiarCannotReopenAnOpenSubscription(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k")
	w.Receive(3, (&message.ReadAnswer{Nonce: w.o.Nonce, Items: make([]message.ReadItem, 2)}).Frame(g.cfg, 3), g.now)
	g.changeLongValues()
	if w.check(g.revision()); g.replicas[0].hub.counts.Opened != 1 {
		t.Errorf("%d openings", g.replicas[0].hub.counts.Opened)
	}
}

func TestAMalformedAnswerCountsAgainstItsMember(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k")
	header := (&message.ReadAnswer{}).Frame(g.cfg, 1).Header
	if w.Receive(1, wire.Encode(header, []byte{1}), g.now); w.seats[1].state != unsupported {
		t.Errorf("the member has state %d", w.seats[1].state)
	}
}

func TestTheDigestsOfAnEventBindEveryBit(t *testing.T) {
	pair := changes.Pair{Key: []byte("key"), Value: []byte("value"), Create: 1, Mod: 3, Version: 2, Lease: 4}
	x := Encode(changes.Event{Pair: pair, Previous: &pair, Row: &rowdigest.Row{}, PreviousRow: &rowdigest.Row{}})
	want := x.digests()
	for name, part := range map[string][]byte{"change": x.Change, "previous pair": x.Previous} {
		for bit := range 8 * len(part) {
			if part[bit/8] ^= 1 << (bit % 8); x.digests() == want {
				t.Errorf("bit %d of the %s does not count", bit, name)
			}
			part[bit/8] ^= 1 << (bit % 8)
		}
	}
	row := rowdigest.Of(rowdigest.Head{}, pair.Key, pair.Value)
	outline := slices.Concat(x.Change[:len(x.Change)-len(pair.Value)-rowdigest.HeadBytes], row[:])
	if rowdigest.Sum(outline) != want.change || (Event{Change: outline}).digests().change == want.change {
		t.Error("the outline is not what witnesses hash, or it passes for an event")
	}
}

func TestOnlyAnOpeningAsksForRowDigests(t *testing.T) {
	read := (&Request{Open: &Opening{Window: MinWindow, RowDigests: true}}).Read(1, keyspace)
	if q, err := DecodeRequest(read); !IsRequest(read) || err != nil || !q.Open.RowDigests {
		t.Errorf("an opening decodes to %+v: %v", q, err)
	}
	if _, err := kv.DecodeOp(read.Ops[1]); err != error(kv.CodeMalformed) {
		t.Errorf("the machine of an earlier release gets %v", err)
	}
	read.Ops[0] = (&Request{}).Read(1, keyspace).Ops[0]
	if _, err := DecodeRequest(read); err == nil {
		t.Error("a renewal may ask for them")
	}
	if read.Ops[1] = []byte("other"); IsRequest(read) {
		t.Error("a read with another operation is a request")
	}
}
