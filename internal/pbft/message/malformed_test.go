package message

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// Otherwise one replica's view-change would count as a quorum's.
func TestNewViewNamesDifferentMembers(t *testing.T) {
	w := newWorld(4)
	for authors, want := range map[[3]int]error{
		{0, 1, 3}: nil,
		{0, 1, 1}: wire.ErrMalformed,
		{0, 2, 1}: wire.ErrMalformed,
		{0, 1, 4}: wire.ErrMalformed,
	} {
		var refs []ChangeRef
		for _, author := range authors {
			refs = append(refs, ChangeRef{Author: author})
		}
		body := EncodeNewView(1, refs, nil)
		if _, err := Decode(w.cfg, w.signed(KindNewView, 1, body)); !errors.Is(err, want) {
			t.Errorf("authors %v: got %v, want %v", authors, err, want)
		}
		withoutProposals := body[:len(body)-2]
		if _, err := Decode(w.cfg, w.signed(KindNewView, 1, withoutProposals)); !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("authors %v in a message that ends after them: got %v", authors, err)
		}
	}
}

func TestRequestHasAsManyOperationsAsItSays(t *testing.T) {
	w := newWorld(4)
	valid := NewRequest(w.cfg, w.client, Request{Keyspace: []byte("k"), Number: 1}, [][]byte{[]byte("first"), []byte("second")})
	for name, x := range map[string]struct {
		count int
		ops   []byte
		want  error
	}{
		"as many":          {2, valid.ops, nil},
		"more":             {1, valid.ops, wire.ErrMalformed},
		"fewer":            {3, valid.ops, wire.ErrMalformed},
		"the last is cut":  {2, valid.ops[:len(valid.ops)-1], wire.ErrMalformed},
		"a byte after all": {2, append(bytes.Clone(valid.ops), 0), wire.ErrMalformed},
	} {
		q := Request{Keyspace: valid.Keyspace, Client: valid.Client, Number: 1, Count: x.count, ops: x.ops}
		if _, err := Decode(w.cfg, wire.EncodeSigned(valid.frame.Header, q.encode(), w.client.Sign)); !errors.Is(err, x.want) {
			t.Errorf("%s: got %v, want %v", name, err, x.want)
		}
	}
}

func TestRequestFieldsAreWithinTheirBounds(t *testing.T) {
	const lengthPrefix = 4 // of each operation, in bytes
	w, keyspace := newWorld(4), []byte("k")
	for name, x := range map[string]struct {
		header Request
		size   int // of its only operation
		want   error
	}{
		"the first number":            {Request{Keyspace: keyspace, Number: 1}, 1, nil},
		"no keyspace":                 {Request{Number: 1}, 1, wire.ErrMalformed},
		"number 0":                    {Request{Keyspace: keyspace}, 1, wire.ErrMalformed},
		"acknowledges the one before": {Request{Keyspace: keyspace, Number: 5, Acked: 4}, 1, nil},
		"acknowledges itself":         {Request{Keyspace: keyspace, Number: 5, Acked: 5}, 1, wire.ErrMalformed},
		"acknowledges a later one":    {Request{Keyspace: keyspace, Number: 5, Acked: 6}, 1, wire.ErrMalformed},
		"the largest":                 {Request{Keyspace: keyspace, Number: 1}, RequestCeiling - lengthPrefix, nil},
		"a byte too large":            {Request{Keyspace: keyspace, Number: 1}, RequestCeiling - lengthPrefix + 1, wire.ErrMalformed},
	} {
		q := NewRequest(w.cfg, w.client, x.header, [][]byte{make([]byte, x.size)})
		if _, err := Decode(w.cfg, q.Frame()); !errors.Is(err, x.want) {
			t.Errorf("%s: got %v, want %v", name, err, x.want)
		}
	}
}

func TestStateFetchFitsItsPart(t *testing.T) {
	w, items := newWorld(4), []StateItem{{Key: []byte("a")}}
	for name, x := range map[string]struct {
		fetch StateFetch
		want  error
	}{
		"the head":            {StateFetch{Seq: 4}, nil},
		"nodes of a tree":     {StateFetch{Seq: 4, Part: StateNodes, Tree: 1, Items: items}, nil},
		"slot 0":              {StateFetch{}, wire.ErrMalformed},
		"beyond all slots":    {StateFetch{Seq: MaxSeq + 1}, wire.ErrMalformed},
		"an unknown part":     {StateFetch{Seq: 4, Part: statePartEnd, Items: items}, wire.ErrMalformed},
		"the head with items": {StateFetch{Seq: 4, Items: items}, wire.ErrMalformed},
		"no rows":             {StateFetch{Seq: 4, Part: StateRows}, wire.ErrMalformed},
		"rows of a tree":      {StateFetch{Seq: 4, Part: StateRows, Tree: 1, Items: items}, wire.ErrMalformed},
	} {
		if _, err := Decode(w.cfg, x.fetch.Frame(w.cfg, 3)); !errors.Is(err, x.want) {
			t.Errorf("%s: got %v, want %v", name, err, x.want)
		}
	}
}

// A client checks a result against its digest only if it is marked as full.
func TestResultComesOnlyWhereItIsAnnounced(t *testing.T) {
	w, result := newWorld(4), []byte("result")
	reply := func(p Reply) *wire.Frame { return p.Frame(w.cfg, 3) }
	answer := func(x ReadItem) *wire.Frame {
		return (&ReadAnswer{Items: []ReadItem{x}}).Frame(w.cfg, 3)
	}
	for name, x := range map[string]struct {
		frame *wire.Frame
		want  error
	}{
		"a full reply":               {reply(Reply{Status: Done, Full: true, Result: result}), nil},
		"a reply with only a digest": {reply(Reply{Status: Done}), nil},
		"a reply with a stray one":   {reply(Reply{Status: Done, Result: result}), wire.ErrMalformed},
		"an unknown status":          {reply(Reply{Status: replyEnd}), wire.ErrMalformed},
		"a full read":                {answer(ReadItem{Kind: ReadRows, Full: true, Result: result}), nil},
		"a read with only a digest":  {answer(ReadItem{Kind: ReadRows}), nil},
		"a read with a stray one":    {answer(ReadItem{Kind: ReadRows, Result: result}), wire.ErrMalformed},
		"a full read without rows":   {answer(ReadItem{Kind: ReadRetry, Full: true}), wire.ErrMalformed},
		"an unknown kind of read":    {answer(ReadItem{Kind: readEnd}), wire.ErrMalformed},
	} {
		if _, err := Decode(w.cfg, x.frame); !errors.Is(err, x.want) {
			t.Errorf("%s: got %v, want %v", name, err, x.want)
		}
	}
}

func TestEverySeatStaysUnlessItsKeyChanges(t *testing.T) {
	old, next := newWorld(4).cfg, newWorld(4)
	next.cfg.Members[2] = next.client.Public()
	for seat, want := range map[int]bool{-1: false, 0: true, 1: true, 2: false, 3: true, 4: false} {
		if got := next.cfg.Stays(old, seat); got != want {
			t.Errorf("seat %d stays: %t", seat, got)
		}
	}
}

// A node rotates its key by this time, so a new order of the seats must not postpone that.
func TestKeyKeepsItsAgeInAnotherSeat(t *testing.T) {
	w := newWorld(4)
	rotated := &Config{Before: w.cfg, Base: Checkpoint{Time: 10}, Members: slices.Clone(w.cfg.Members)}
	rotated.Members[3] = w.client.Public()
	reordered := &Config{Before: rotated, Base: Checkpoint{Time: 20}, Members: slices.Clone(rotated.Members)}
	slices.Reverse(reordered.Members[1:])
	for seat, want := range map[int]int64{-1: 20, 0: 0, 1: 10, 2: 0, 3: 0, 4: 20} {
		if got := reordered.Since(seat); got != want {
			t.Errorf("seat %d has its key since %d, want %d", seat, got, want)
		}
	}
}

// Replicas add windows to the slots of votes, and such a sum must not overflow.
func TestVoteNamesAPossibleSlot(t *testing.T) {
	w := newWorld(4)
	for seq, want := range map[Seq]error{0: wire.ErrMalformed, 1: nil, MaxSeq: nil, MaxSeq + 1: wire.ErrMalformed} {
		if _, err := Decode(w.cfg, w.signed(KindPrepare, 1, Encode(Vote{Seq: seq}))); !errors.Is(err, want) {
			t.Errorf("slot %d: got %v, want %v", seq, err, want)
		}
	}
}
