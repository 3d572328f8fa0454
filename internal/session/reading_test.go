package session

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// reader is a Client with one read under way, and its effects.
func (w *world) reader(op string, exact bool) (*Client, *ClientEffects, *message.Read) {
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	e := &ClientEffects{}
	c.Ask(Read{Token: 5, Op: []byte(op), Deadline: 1000, Exact: exact})
	c.Flush(e)
	m, err := message.Decode(w.cfg, e.Sends[0].Frame)
	if err != nil {
		panic(err)
	}
	q, _ := m.Read()
	return c, e, q
}

func rows(nonce uint64, seq message.Seq, version uint64, result string) *message.ReadAnswer {
	return &message.ReadAnswer{Nonce: nonce, Seq: seq, Items: []message.ReadItem{
		{Version: version, Digest: message.ResultDigest([]byte(result)), Full: true, Result: []byte(result)}}}
}

// next is the read or request that the client sent last.
func next(t *testing.T, w *world, e *ClientEffects) *message.Message {
	t.Helper()
	if len(e.Sends) == 0 {
		t.Fatal("nothing is sent")
	}
	m, err := message.Decode(w.cfg, e.Sends[len(e.Sends)-1].Frame)
	if err != nil {
		t.Fatal(err)
	}
	e.Sends = e.Sends[:0]
	return m
}

// Rows must be equal at q replicas; versions may differ, and the one reported
// is reached by a correct replica.
func TestReadMatchesRowsNotVersions(t *testing.T) {
	w := newWorld(4)
	c, e, q := w.reader("op", false)
	for id, version := range []uint64{7, 1 << 60, 9} { // replica 1 lies
		c.ReceiveRead(id, rows(q.Nonce, message.Seq(version), version, "r"), e)
	}
	if len(e.Done) != 1 || !e.Done[0].Read || string(e.Done[0].Result) != "r" || e.Done[0].Version != 9 {
		t.Fatalf("%+v", e.Done)
	}
}

// An exact read is not settled for less, and ordered at once when only the
// versions differ.
func TestExactReadMatchesVersions(t *testing.T) {
	w := newWorld(4)
	c, e, q := w.reader("op", true)
	for id, version := range []uint64{7, 8, 7, 9} {
		if len(e.Done) != 0 {
			t.Fatalf("settled after %d answers: %+v", id, e.Done)
		}
		c.ReceiveRead(id, rows(q.Nonce, message.Seq(version), version, "r"), e)
	}
	c.Flush(e)
	if m := next(t, w, e); m.Kind() != message.KindRequest {
		t.Fatalf("a %v is sent", m.Kind())
	}
	c, e, q = w.reader("op", true)
	for id, version := range []uint64{7, 8, 7, 7} {
		c.ReceiveRead(id, rows(q.Nonce, message.Seq(version), version, "r"), e)
	}
	if len(e.Done) != 1 || e.Done[0].Version != 7 {
		t.Fatalf("%+v", e.Done)
	}
}

// A read that q replicas cannot agree on is asked once more, and then ordered;
// answers to the first question do not count for the second.
func TestReadIsAskedTwiceThenOrdered(t *testing.T) {
	w := newWorld(4)
	c, e, q := w.reader("op", false)
	e.Sends = e.Sends[:0]
	c.ReceiveRead(0, rows(q.Nonce, 1, 1, "a"), e)
	c.ReceiveRead(1, rows(q.Nonce, 2, 2, "b"), e)
	c.ReceiveRead(2, rows(q.Nonce, 1, 1, "a"), e)
	if len(e.Sends) != 0 {
		t.Fatal("given up while a third equal answer may come")
	}
	c.ReceiveRead(3, &message.ReadAnswer{Nonce: q.Nonce}, e)
	c.Flush(e)
	again, ok := next(t, w, e).Read()
	if !ok || again.Nonce == q.Nonce || again.Full != message.FullFromAll {
		t.Fatalf("%+v", again)
	}
	c.ReceiveRead(0, rows(q.Nonce, 2, 2, "b"), e)
	c.ReceiveRead(0, rows(again.Nonce, 2, 2, "b"), e)
	c.ReceiveRead(2, rows(again.Nonce, 2, 2, "b"), e)
	if len(e.Done) != 0 {
		t.Fatalf("I8: two answers settle it: %+v", e.Done)
	}
	c.Clock(3*c.p.Retry+1, e)
	c.Flush(e)
	if m := next(t, w, e); m.Kind() != message.KindRequest {
		t.Fatalf("a %v is sent", m.Kind())
	}
	if len(e.Accused) != 0 {
		t.Fatalf("I6: accused %v", e.Accused)
	}
}

// A long result comes from one replica; if that one is silent, another is asked.
func TestLongResultFromOne(t *testing.T) {
	w := newWorld(4)
	c, e, q := w.reader("op", false)
	e.Sends = e.Sends[:0]
	short := func(nonce uint64) *message.ReadAnswer {
		a := rows(nonce, 1, 1, "long")
		a.Items[0].Full, a.Items[0].Result = false, nil
		return a
	}
	for id := range 4 {
		if id != q.Full {
			c.ReceiveRead(id, short(q.Nonce), e)
		}
	}
	if len(e.Done) != 0 {
		t.Fatal("done without a result")
	}
	c.Clock(c.p.Retry/3+1, e)
	c.Flush(e)
	again, ok := next(t, w, e).Read()
	if !ok || again.Full == q.Full || again.Full >= 4 {
		t.Fatalf("%+v", again)
	}
	for id := range 3 {
		c.ReceiveRead(id, rows(again.Nonce, 1, 1, "long"), e)
	}
	if len(e.Done) != 1 || string(e.Done[0].Result) != "long" {
		t.Fatalf("%+v", e.Done)
	}
}

// Refusals by f+1 send a read to the order without a second question; at its
// deadline one that was not ordered is definitely not done.
func TestRefusedReadIsOrdered(t *testing.T) {
	w := newWorld(4)
	c, e, q := w.reader("op", false)
	e.Sends = e.Sends[:0]
	c.ReceiveRead(0, &message.ReadAnswer{Nonce: q.Nonce, Items: []message.ReadItem{{Kind: message.ReadRefused}}}, e)
	if len(e.Sends) != 0 {
		t.Fatal("one refusal decides")
	}
	c.ReceiveRead(1, &message.ReadAnswer{Nonce: q.Nonce, Items: []message.ReadItem{{Kind: message.ReadRefused}}}, e)
	c.Flush(e)
	if m := next(t, w, e); m.Kind() != message.KindRequest {
		t.Fatalf("a %v is sent", m.Kind())
	}
	c, e, _ = w.reader("op", false)
	c.Clock(1000, e)
	c.Flush(e)
	if len(e.Done) != 1 || e.Done[0].Outcome != OutcomeNotDone || e.Wake {
		t.Fatalf("%+v, wake %v", e.Done, e.Wake)
	}
}

// Only who contradicts f+1 others about the same slot, or itself, has lied;
// whose rows are older or newer has not.
func TestReadAccusesNobodyWhoLags(t *testing.T) {
	w := newWorld(7)
	for _, lie := range []struct {
		answer  *message.ReadAnswer
		accused int
	}{
		{rows(0, 4, 4, "old"), 0},
		{rows(0, 6, 6, "new"), 0},
		{rows(0, 5, 5, "lie"), 1},
		{rows(0, 5, 6, "r"), 1},
		{&message.ReadAnswer{Seq: 5, Items: []message.ReadItem{{Version: 5, Full: true, Result: []byte("not its digest")}}}, 1},
	} {
		c, e, q := w.reader("op", false)
		lie.answer.Nonce = q.Nonce
		c.ReceiveRead(6, lie.answer, e)
		for id := range 5 {
			c.ReceiveRead(id, rows(q.Nonce, 5, 5, "r"), e)
		}
		if len(e.Done) != 1 || len(e.Accused) != lie.accused {
			t.Errorf("%+v: %d done, accused %v", lie.answer, len(e.Done), e.Accused)
		}
	}
}

// The replica that sends a long result changes, and is none that has been
// silent for long.
func TestSilentReplicaIsNotAskedForResults(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	e := &ClientEffects{}
	sources := map[int]int{}
	for i := range 3 * quiet {
		c.Ask(Read{Token: 1, Op: []byte("op"), Deadline: 1000})
		c.Flush(e)
		q, _ := next(t, w, e).Read()
		if i >= 2*quiet {
			sources[q.Full]++
		}
		for id := range 3 { // 3 is down
			c.ReceiveRead(id, rows(q.Nonce, 1, 1, "r"), e)
		}
	}
	if len(e.Done) != 3*quiet || sources[3] != 0 || sources[0] == 0 || sources[1] == 0 || sources[2] == 0 {
		t.Fatalf("%d done, sources %v", len(e.Done), sources)
	}
}

// Reads that are under way when a session ends are handed out with the rest.
func TestEndedSessionHandsOutReads(t *testing.T) {
	w := newWorld(4)
	c, e, _ := w.reader("op", false)
	for range 2 * maxUnderWay { // more than may be under way
		c.Ask(Read{Token: 6, Op: []byte("op"), Deadline: 1000})
	}
	c.Flush(e)
	if len(c.reads) > maxUnderWay+message.MaxReads || len(c.unread) == 0 {
		t.Fatalf("%d reads under way", len(c.reads))
	}
	got, total := 0, len(c.reads)+len(c.unread)
	c.Unsent(func(uint64, []byte, message.Ticks) { got++ })
	e.Reset()
	if c.Flush(e); got != total || e.Wake {
		t.Fatalf("%d handed out, wake %v", got, e.Wake)
	}
}

// Reads of a moment travel together and are matched one by one: what one of
// them needs does not hold up the others.
func TestReadsAreMatchedOneByOne(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	e := &ClientEffects{}
	for token := range uint64(3) {
		c.Ask(Read{Token: token, Op: []byte{byte(token)}, Deadline: 1000})
	}
	c.Flush(e)
	if len(e.Sends) != 1 {
		t.Fatalf("%d frames for three reads", len(e.Sends))
	}
	q, _ := next(t, w, e).Read()
	item := func(result string) message.ReadItem { return rows(0, 0, 0, result).Items[0] }
	for id, second := range []string{"a", "b", "c", "d"} {
		c.ReceiveRead(id, &message.ReadAnswer{Nonce: q.Nonce, Seq: message.Seq(id), Items: []message.ReadItem{item("first"), item(second), {Kind: message.ReadRefused}}}, e)
	}
	if len(e.Done) != 1 || e.Done[0].Token != 0 || string(e.Done[0].Result) != "first" {
		t.Fatalf("%+v", e.Done)
	}
	c.Flush(e)
	if len(e.Sends) != 2 {
		t.Fatalf("%d frames follow: one asks again, one orders", len(e.Sends))
	}
	for _, s := range e.Sends {
		m, err := message.Decode(w.cfg, s.Frame)
		if err != nil {
			t.Fatal(err)
		}
		if again, ok := m.Read(); ok && (len(again.Ops) != 1 || again.Ops[0][0] != 1) {
			t.Fatalf("asks again for %v", again.Ops)
		}
		if q, ok := m.Request(); ok {
			q.Each(func(op []byte) {
				if op[0] != 2 {
					t.Fatalf("orders %v", op)
				}
			})
		}
	}
	if len(e.Accused) != 0 {
		t.Fatalf("I6: accused %v", e.Accused)
	}
}

// A read that is as large as can be is sent and decodes; one operation more
// goes into the next frame.
func TestReadsFillFrames(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	e := &ClientEffects{}
	for range message.MaxReads + 1 {
		c.Ask(Read{Token: 1, Op: make([]byte, message.MaxRequest/message.MaxReads), Deadline: 1000})
	}
	c.Ask(Read{Token: 1, Op: make([]byte, message.MaxOperation), Deadline: 1000})
	c.Flush(e)
	counts := []int{}
	for _, s := range e.Sends {
		m, err := message.Decode(w.cfg, s.Frame)
		if err != nil {
			t.Fatal(err)
		}
		q, _ := m.Read()
		counts = append(counts, len(q.Ops))
	}
	if len(counts) != 2 || counts[0] != message.MaxReads || counts[1] != 2 {
		t.Fatalf("frames of %v operations", counts)
	}
}

// TestFewReadsJoin: a few reads wait while the last question had many, but not for long:
// its answers may take any time.
func TestFewReadsJoin(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	ask := func(reads int) (questions int) {
		for range reads {
			c.Ask(Read{Token: 1, Op: []byte("op"), Deadline: 1000})
		}
		e := &ClientEffects{}
		c.Flush(e)
		return len(e.Sends)
	}
	if ask(1) != 1 || ask(8) != 1 {
		t.Fatal("more than were asked do not wait")
	}
	if ask(1) != 0 {
		t.Fatal("one does not wait while eight are asked")
	}
	if ask(1) != 1 {
		t.Fatal("two of eight wait")
	}
	if ask(1) != 1 {
		t.Fatal("one waits though only two were asked last")
	}
	if ask(8) != 1 || ask(1) != 0 {
		t.Fatal("one does not wait while eight are asked")
	}
	c.Clock(2, &ClientEffects{})
	if ask(0) != 1 {
		t.Fatal("it waits for answers that may take long")
	}
}
