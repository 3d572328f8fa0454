package events

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
)

// hubbedBoard is a replica that has a board and its subscriptions, and counts what those cost.
type hubbedBoard struct {
	*board
	source         changes.Source
	hub            *subscription.Hub
	now            message.Ticks
	checks, frames int
	overloaded     map[auth.PublicKey]bool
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
	return g, r.source.DecodeHead(head), len(ranges), ok
}

func (r *hubbedBoard) History(_ auth.PublicKey, _ []byte, from int64, _ bool, o changes.Observer) (int, bool) {
	before := r.scanned
	ok := r.source.History(r, r.call, from, false, o)
	return r.scanned - before, ok
}

func (r *hubbedBoard) Send(auth.PublicKey, *subscription.Update) { r.frames++ }
func (*hubbedBoard) Charge(auth.PublicKey, int)                  {}
func (*hubbedBoard) Linked(auth.PublicKey, uint64) bool          { return true }
func (r *hubbedBoard) Overloaded(key auth.PublicKey)             { r.overloaded[key] = true }

func newHubbedBoard(t *testing.T) *hubbedBoard {
	r := &hubbedBoard{board: newBoard(t), source: SourceOf(bulletin.Machine{}), overloaded: map[auth.PublicKey]bool{}}
	r.hub = subscription.NewHub(r, r.source)
	r.advance()
	return r
}

func (r *hubbedBoard) open(key auth.PublicKey, nonce int, q Query) {
	r.hub.Open(key, uint64(nonce), keyspace, &subscription.Request{Serial: 1, Role: subscription.Sender, Verified: int64(q.From - 1),
		Open: &subscription.Opening{Op: q.Encode(), Ranges: q.Spans(), Window: subscription.MaxWindow}})
}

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
	r := newHubbedBoard(t)
	for i := range keys * each {
		r.open(auth.PublicKey{byte(i % keys)}, i, Query{From: 1, Topics: []string{"a"}})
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
	if s := r.hub.Stats(); s.EventsBuilt != 4 || s.Subscriptions != (keys-1)*each || s.Ended[subscription.RightsChanged] != each || len(r.overloaded) > 0 {
		t.Errorf("got %+v", s)
	}
}

// No time passes in this test, so the hostile key earns nothing back.
func TestAHostileFollowerPaysForItsChecksAndScans(t *testing.T) {
	const attempts = 1000
	r, honest, hostile := newHubbedBoard(t), auth.PublicKey{1}, auth.PublicKey{2}
	wide := Query{From: 1}
	for i := range MaxTopics {
		wide.Topics = append(wide.Topics, fmt.Sprintf("%03d", i))
	}
	r.open(honest, 0, Query{From: 1, Topics: []string{"a"}})
	for i := range 50 {
		r.open(hostile, i, wide)
	}
	r.checks = 0
	for range attempts { // each slot writes a row on which all its grants depend
		bulletin.Machine{}.Execute(r, r.with(bulletin.Op{Verb: bulletin.Unban, Topic: "000", Value: hostile[:]}.Encode()))
		r.hub.EndSlot(false)
	}
	if s := r.hub.Stats(); r.checks > 2*attempts || s.Subscriptions != 1 {
		t.Errorf("its writes have caused %d checks, and %d subscriptions are left", r.checks, s.Subscriptions)
	}

	r, wide.Topics = newHubbedBoard(t), wide.Topics[:1]
	for range 20 {
		r.post("other", 250, 0)
	}
	for i := range attempts { // each opening scans the whole log
		r.open(hostile, i, wide)
	}
	scanned := r.scanned
	if r.open(honest, 0, wide); scanned > 60*5000 || !r.overloaded[hostile] || r.overloaded[honest] {
		t.Errorf("its openings have scanned %d events; overloaded: %v", scanned, r.overloaded)
	}
}

// A replica undoes an operation of a machine that is no Saver if it passes the quota.
func TestAnEventThatIsUndoneReachesNobody(t *testing.T) {
	r, log := newHubbedBoard(t), layoutOf(bulletin.Machine{})
	r.post("a", 1, 0)
	r.open(auth.PublicKey{1}, 0, Query{From: 2, Topics: []string{"a"}})
	head := log.Head(r)
	bulletin.Machine{}.Execute(r, r.with(bulletin.Op{Verb: bulletin.Post, Topic: "a", N: 1}.Encode()))
	r.Delete(log.EventKey(2))
	r.Set(log.HeadKey(), head.Encode())
	bulletin.Machine{}.Execute(r, r.with(bulletin.Op{Verb: bulletin.Touch}.Encode())) // takes the same position
	r.hub.EndSlot(false)
	r.hub.Flush()
	if s := r.hub.Stats(); s.EventsSent != 0 || s.Ended[subscription.HistoryChanged] != 1 {
		t.Errorf("got %+v", s)
	}
}
