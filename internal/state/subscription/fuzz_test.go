package subscription

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
	"github.com/tagma-db/tagma/kv"
)

func readOf(body []byte) *message.Read {
	return &message.Read{Nonce: 7, Keyspace: keyspace, Ops: [][]byte{append([]byte(requestPrefix), body...)}}
}

// FuzzRequest also gives each request that decodes to a hub, beside a subscriber that must not notice.
func FuzzRequest(f *testing.F) {
	opening := &Opening{Op: kv.KeyChanges{Keys: kv.Prefix([]byte("k"))}.Encode(), Window: MinWindow, Link: Link{Revision: 1},
		Ranges: []changes.Span{{Lo: []byte("a"), Hi: []byte("b")}, {Lo: []byte("k")}}}
	for _, q := range []Request{{Close: true}, {Serial: 2, Role: Sender, Turn: 1, Verified: 3, Acked: 2, WantMark: true, KnowsEpoch: true}, {Serial: 1, Verified: 1, Open: opening}} {
		f.Add(q.Read(7, keyspace).Ops[0][len(requestPrefix):])
	}
	f.Fuzz(func(t *testing.T, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(body []byte) { _, _ = DecodeRequest(readOf(body)) })
		mutation.Around(t, seed, func(body []byte) {
			read := readOf(body)
			q, err := DecodeRequest(read)
			if err != nil {
				return
			} else if !bytes.Equal(q.Read(7, keyspace).Ops[0], read.Ops[0]) {
				t.Fatalf("%x is a second encoding of %+v", body, q)
			}
			g := newGroup(t, 1)
			w := g.watch("k")
			for range 2 {
				g.replicas[0].request(alice, read)
				g.slot(put("k", 1))
			}
			w.check(3)
		})
	})
}

// FuzzUpdate also has a sender give each update to a subscriber, which must still get the right events.
func FuzzUpdate(f *testing.F) {
	withPrevious := Encode(changes.Event{Deleted: true, Pair: changes.Pair{Key: []byte("k"), Mod: 3}, Previous: &changes.Pair{Value: []byte("v"), Mod: 2}})
	grant := digestOf(changes.Grant{Spans: []changes.Span{changes.SpanOf([]byte("k"), []byte("l"))}})
	for _, u := range []Update{{Status: Forgotten}, {Status: Ended, Mark: Mark{Through: 9}}, {Revisions: []Revision{forged(2), {3, []Event{withPrevious}}}}} {
		u.Nonce, u.Serial, u.Grant = 1, 100, grant
		f.Add(u.Frame(wire.Header{Kind: Kind}).Body)
	}
	decode := func(h wire.Header, body []byte) (*wire.Frame, *Update, error) {
		frame := &wire.Frame{Header: h, Body: body}
		u, err := DecodeUpdate(frame)
		return frame, u, err
	}
	f.Fuzz(func(t *testing.T, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(body []byte) { _, _, _ = decode(wire.Header{Kind: Kind}, body) })
		mutation.Around(t, seed, func(body []byte) {
			g := newGroup(t, 4)
			frame, u, err := decode(Header(g.cfg, 0), body)
			if err != nil {
				return
			} else if !bytes.Equal(u.Frame(frame.Header).Body, body) || IsLast(frame) != (u.Status != Live) {
				t.Fatalf("%x is a second encoding of %+v", body, u)
			}
			w := g.watch("k")
			w.Receive(0, frame, g.now)
			g.slot(put("k", 1), put("other", 1), put("k", 1))
			w.ticksUntil(4)
			w.check(4)
		})
	})
}

func FuzzEvent(f *testing.F) {
	e := Encode(changes.Event{Pair: changes.Pair{Key: []byte("k"), Value: []byte("v"), Mod: 3}, Previous: &changes.Pair{Mod: 2}})
	f.Add(e.Change, e.Previous)
	e = Encode(changes.Event{Pair: changes.Pair{Value: []byte("v")}, Previous: &changes.Pair{}, Row: &rowdigest.Row{}, PreviousRow: &rowdigest.Row{Head: rowdigest.Head{3}}})
	f.Add(e.Change, e.Previous)
	f.Fuzz(func(t *testing.T, change, previous []byte) {
		allocs.Check(t, len(change)+len(previous), allocs.Default, func() { Event{change, previous}.digests() })
		decoded, err := Event{change, previous}.Decode()
		if again := Encode(decoded); err == nil && (!bytes.Equal(again.Change, change) || !bytes.Equal(again.Previous, previous)) {
			t.Fatalf("%x %x is a second encoding of %+v", change, previous, decoded)
		}
	})
}

// A replica of an earlier release hands a request to its machine, which must not take it for an operation.
func TestARequestIsMalformedForTheMachine(t *testing.T) {
	if _, err := kv.DecodeOp((&Request{}).Read(1, keyspace).Ops[0]); err != error(kv.CodeMalformed) {
		t.Errorf("got %v", err)
	}
}
