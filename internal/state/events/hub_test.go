package events

import (
	"crypto/sha256"
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/pbft"
)

// hubbedBoard is a replica that has a board and its subscriptions, and counts what those cost.
type hubbedBoard struct {
	*board
	source         changes.Source
	hub            *subscription.Hub
	now            pbft.Ticks
	checks, frames int
}

var keyspace = []byte("k")

func (r *hubbedBoard) wrote(key, value []byte) { r.hub.Wrote(sha256.Sum256(keyspace), key, value) }
func (r *hubbedBoard) Set(key, value []byte)   { r.wrote(key, value); r.Rows.Set(key, value) }
func (r *hubbedBoard) Add(key, value []byte)   { r.Set(key, value) }
func (r *hubbedBoard) Delete(key []byte)       { r.wrote(key, nil); r.Rows.Delete(key) }

func (r *hubbedBoard) Authorize(client auth.PublicKey, _, op []byte, ranges []changes.Span, _ bool) (changes.Grant, changes.Head, int, bool) {
	r.checks++
	call := r.with(op)
	call.Principal = client
	head, _ := r.Get(r.source.HeadKey())
	g, _, ok := r.source.Authorize(r, call, ranges, false)
	return g, r.source.DecodeHead(head), 1, ok
}

func (r *hubbedBoard) History(_ auth.PublicKey, _ []byte, from int64, _ bool, o changes.Observer) (int, bool) {
	return 1, r.source.History(r, r.call, from, false, o)
}

func (r *hubbedBoard) Send(auth.PublicKey, *subscription.Update) { r.frames++ }
func (*hubbedBoard) Charge(auth.PublicKey, int)                  {}
func (*hubbedBoard) Linked(auth.PublicKey, uint64) bool          { return true }
func (r *hubbedBoard) Overloaded(auth.PublicKey)                 { r.Error("the hub is overloaded") }

func (r *hubbedBoard) advance() {
	r.now += 100
	r.hub.Advance(r.now, subscription.Limits{Subscriptions: 16 << 20, Tail: 16 << 20})
}

// slot executes an operation so many times, and requires what that costs the subscriptions.
func (r *hubbedBoard) slot(op bulletin.Op, times, checks, frames int) {
	r.Helper()
	r.advance()
	r.checks, r.frames, r.scanned = 0, 0, 0
	for range times {
		bulletin.Machine{}.Execute(r, r.with(op.Encode()))
	}
	r.hub.EndSlot(false)
	r.hub.Flush()
	if r.checks != checks || r.frames != frames || r.scanned != 0 {
		r.Errorf("verb %d in topic %q costs %d checks, %d frames and %d rows, want %d, %d and 0", op.Verb, op.Topic, r.checks, r.frames, r.scanned, checks, frames)
	}
}

func TestFollowersCostOnlyWhatConcernsThem(t *testing.T) {
	const keys, each = 10, 100
	r := &hubbedBoard{board: newBoard(t), source: SourceOf(bulletin.Machine{})}
	r.hub = subscription.NewHub(r, r.source)
	r.advance()
	q := Query{From: 1, Topics: []string{"a"}}
	for i := range keys * each {
		r.hub.Open(auth.PublicKey{byte(i % keys)}, uint64(i), keyspace, &subscription.Request{Serial: 1, Role: subscription.Sender,
			Open: &subscription.Opening{Op: q.Encode(), Ranges: q.Spans(), Window: subscription.MaxWindow}})
	}
	r.hub.Flush()
	key := make([]byte, 32)
	r.slot(bulletin.Op{Verb: bulletin.Touch}, 50, 0, 0)
	r.slot(bulletin.Op{Verb: bulletin.Post, Topic: "other", N: 1}, 50, 0, 0)
	r.slot(bulletin.Op{Verb: bulletin.Ban, Topic: "other", Value: key}, 1, 0, 0)
	r.slot(bulletin.Op{Verb: bulletin.Post, Topic: "a", N: 2}, 2, 0, keys*each)
	r.slot(bulletin.Op{Verb: bulletin.Unban, Topic: "a", Value: key}, 50, each, 0)
	r.slot(bulletin.Op{Verb: bulletin.Ban, Topic: "a", Value: key}, 1, each, each)
	r.slot(bulletin.Op{Verb: bulletin.Unban, Topic: "a", Value: key}, 1, 0, 0)
	if s := r.hub.Stats(); s.EventsBuilt != 4 || s.Subscriptions != (keys-1)*each || s.Ended[subscription.RightsChanged] != each {
		t.Errorf("got %+v", s)
	}
}
