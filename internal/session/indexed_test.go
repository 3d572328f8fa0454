package session

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// answerer is how a replica answers an indexed question; nil is silent.
type answerer func(nonce uint64, point message.ReadPoint) *message.ReadAnswer

// stateAfter is the answer of a replica whose result and revision differ after every slot.
func stateAfter(nonce uint64, executed, read message.Seq) *message.ReadAnswer {
	a := rows(nonce, executed, uint64(read), fmt.Sprint("after ", uint64(read)))
	a.AnswerPoint(read)
	return a
}

// busyAt executes ten more slots between any two questions.
func busyAt(executed message.Seq) answerer {
	return func(nonce uint64, point message.ReadPoint) *message.ReadAnswer {
		defer func() { executed += 10 }()
		if point.Slot != 0 {
			return stateAfter(nonce, executed, min(point.Slot, executed))
		}
		return stateAfter(nonce, executed, executed)
	}
}

func stuckAt(slot message.Seq) answerer {
	return func(nonce uint64, _ message.ReadPoint) *message.ReadAnswer { return stateAfter(nonce, slot, slot) }
}

func releasedAt(slot message.Seq) answerer {
	return func(nonce uint64, _ message.ReadPoint) *message.ReadAnswer {
		return rows(nonce, slot, uint64(slot), fmt.Sprint("after ", uint64(slot)))
	}
}

// onlyInWorker refuses the read in its loop.
func onlyInWorker(next answerer) answerer {
	return func(nonce uint64, point message.ReadPoint) *message.ReadAnswer {
		a := next(nonce, point)
		if !point.Long {
			a.Items[0] = message.ReadItem{Kind: message.ReadRefused}
		}
		return a
	}
}

// readIndexed returns the result, or "ordered", and how many frames the replicas got.
func readIndexed(t *testing.T, replicas []answerer) (result string, frames int) {
	w := newWorld(len(replicas))
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	c.Ask(Read{Token: 1, Op: []byte("op"), Deadline: 10_000, Kind: IndexedRead, Exact: true})
	return finishRead(t, c, replicas)
}

// finishRead is readIndexed for a read that is queued.
func finishRead(t *testing.T, c *Client, replicas []answerer) (result string, frames int) {
	var out ClientEffects
	for len(out.Done) == 0 {
		c.Clock(c.now+1, &out)
		c.Flush(&out)
		if c.InFlight() > 0 {
			return "ordered", frames
		}
		sends := out.Sends
		out.Sends = nil
		for _, s := range sends {
			m, err := message.Decode(c.cfg, s.Frame)
			if err != nil {
				t.Fatal(err)
			}
			q, _ := m.Read()
			_, point, _ := q.CutPoint()
			for id, answer := range replicas {
				if answer != nil && (s.To == id || s.To == message.ToAll) {
					frames++
					c.ReceiveRead(id, answer(q.Nonce, point), &out)
				}
			}
		}
	}
	if len(out.Accused) > 0 {
		t.Errorf("%+v, although no answer contradicts another", out.Accused)
	}
	return string(out.Done[0].Result), frames
}

func TestIndexedReadsEndAtTheHorizon(t *testing.T) {
	long := func(executed message.Seq) answerer { return onlyInWorker(busyAt(executed)) }
	for name, c := range map[string]struct {
		replicas []answerer
		want     string
		frames   int
	}{
		"all agree":                    {[]answerer{busyAt(40), busyAt(40), busyAt(40), busyAt(40)}, "after 40", 4},
		"two agree at the horizon":     {[]answerer{busyAt(40), busyAt(43), busyAt(43), nil}, "after 43", 3},
		"all differ":                   {[]answerer{busyAt(40), busyAt(41), busyAt(43), busyAt(44)}, "after 43", 8},
		"one is down":                  {[]answerer{busyAt(40), nil, busyAt(41), busyAt(43)}, "after 43", 6},
		"a liar claims a far slot":     {[]answerer{stuckAt(9000), busyAt(40), busyAt(41), busyAt(43)}, "after 43", 8},
		"a liar echoes a laggard":      {[]answerer{stuckAt(30), stuckAt(30), busyAt(41), busyAt(43)}, "after 41", 8},
		"two liars of seven echo one":  {[]answerer{stuckAt(30), stuckAt(30), stuckAt(30), stuckAt(30), busyAt(41), busyAt(42), busyAt(43)}, "after 41", 14},
		"a long read goes to two":      {[]answerer{long(40), long(41), long(43), long(44)}, "after 43", 6},
		"one of an earlier release":    {[]answerer{releasedAt(40), busyAt(41), busyAt(43), busyAt(44)}, "after 43", 8},
		"all of an earlier release":    {[]answerer{releasedAt(40), releasedAt(41), releasedAt(43), releasedAt(44)}, "ordered", 8},
		"a far liar while one is down": {[]answerer{stuckAt(9000), nil, busyAt(41), busyAt(43)}, "ordered", 3 * maxRounds},
	} {
		if got, frames := readIndexed(t, c.replicas); got != c.want || frames != c.frames {
			t.Errorf("%s: %q with %d frames, want %q with %d", name, got, frames, c.want, c.frames)
		}
	}
}

// presentAt knows no past. It has executed the next of some slots at each question, and stays at the last.
func presentAt(slots ...message.Seq) answerer {
	return func(nonce uint64, _ message.ReadPoint) *message.ReadAnswer {
		slot := slots[0]
		slots = slots[min(1, len(slots)-1):]
		return stateAfter(nonce, slot, slot)
	}
}

// withoutResult sends only the digest.
func withoutResult(next answerer) answerer {
	return func(nonce uint64, point message.ReadPoint) *message.ReadAnswer {
		a := next(nonce, point)
		a.Items[0].Full, a.Items[0].Result = false, nil
		return a
	}
}

func TestQueriesAreRepeatedBeforeTheyAreOrdered(t *testing.T) {
	long := func(slots ...message.Seq) answerer { return onlyInWorker(presentAt(slots...)) }
	mute := func(slot message.Seq) answerer { return withoutResult(long(slot)) }
	for name, c := range map[string]struct {
		replicas []answerer
		deadline message.Ticks
		want     string
		frames   int
	}{
		"all run a long one":           {[]answerer{long(40), long(40), long(40), long(40)}, 1000, "after 40", 8},
		"two agree at the third run":   {[]answerer{long(40, 50, 60, 70), long(40, 51, 61, 71), long(40, 52, 62, 71), long(40, 53, 63, 73)}, 1000, "after 71", 16},
		"all are far ahead and differ": {[]answerer{long(40, 5000), long(40, 6000), long(40, 7000), long(40, 8000)}, 1000, "ordered", 4 * maxRounds},
		"the result is withheld":       {[]answerer{mute(40), mute(40), mute(40), mute(40)}, 10_000, "ordered", 4 * maxRounds},
		"one is down, time is short":   {[]answerer{long(40, 50), long(40, 51), long(40, 52), nil}, 10, "ordered", 6},
		"all of an earlier release":    {[]answerer{releasedAt(40), releasedAt(40), releasedAt(40), releasedAt(40)}, 1000, "after 40", 4},
	} {
		w := newWorld(len(c.replicas))
		client := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
		client.Ask(Read{Token: 1, Op: []byte("op"), Deadline: c.deadline, Kind: IndexedQuery})
		if got, frames := finishRead(t, client, c.replicas); got != c.want || frames != c.frames {
			t.Errorf("%s: %q with %d frames, want %q with %d", name, got, frames, c.want, c.frames)
		}
	}
}

func TestEqualLongReadsShareAResultThatIsRecentEnough(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	var out ClientEffects
	var token uint64
	// refuse begins some reads, which all replicas refuse in their loop after a slot.
	refuse := func(slot message.Seq, ops ...string) {
		c.Clock(c.now+2, &out)
		for _, op := range ops {
			token++
			c.Ask(Read{Token: token, Op: []byte(op), Deadline: 10_000, Kind: IndexedRead, Exact: true})
		}
		c.Flush(&out)
		q, _ := next(t, w, &out).Read()
		for id := range 4 {
			a := &message.ReadAnswer{Nonce: q.Nonce, Seq: slot, Items: slices.Repeat([]message.ReadItem{{Kind: message.ReadRefused}}, len(ops))}
			a.AnswerPoint(slot)
			c.ReceiveRead(id, a, &out)
		}
		c.Flush(&out)
	}
	refuse(40, "count", "other", "other", "count") // the window admits the first two
	first := c.reads[0].nonce
	refuse(41, "count")
	// This read has no horizon yet.
	c.Ask(Read{Token: token + 1, Op: []byte("count"), Deadline: 10_000, Kind: IndexedRead, Exact: true})
	lie := rows(first, 41, 40, "after 40") // replica 0 claims that the old result is recent enough for the later read
	lie.AnswerPoint(41)
	c.ReceiveRead(0, lie, &out)
	for id := 1; id < 4; id++ {
		c.ReceiveRead(id, stateAfter(first, 41, 40), &out)
	}
	var ended []string
	for _, d := range out.Done {
		ended = append(ended, fmt.Sprintf("%d: %s at %d", d.Token, d.Result, d.Version))
	}
	if want := []string{"1: after 40 at 40", "4: after 40 at 40"}; !slices.Equal(ended, want) {
		t.Errorf("I8: the reads that end are %q, want %q", ended, want)
	}
}

// answerNext sends a client's next question, and has the first replicas answer it.
func answerNext(c *Client, out *ClientEffects, replicas ...answerer) {
	c.Flush(out)
	nonce, point := c.reads[0].nonce, c.reads[0].indexing.point
	for id, answer := range replicas {
		c.ReceiveRead(id, answer(nonce, point), out)
	}
}

// A replica that has only reached the claimed horizon may not have the first page's revision yet.
func TestLaterPagesAreNoOlderThanTheFirst(t *testing.T) {
	w, out := newWorld(4), &ClientEffects{}
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	c.Ask(Read{Token: 1, Op: []byte("op"), Deadline: 10_000, Kind: IndexedRead, Exact: true})
	answerNext(c, out, stuckAt(40), stuckAt(41), stuckAt(43), stuckAt(44))
	answerNext(c, out, stuckAt(50), stuckAt(50))
	if len(out.Done) != 1 || out.Done[0].Horizon.seq != 50 {
		t.Errorf("a page that was read after slot 50 ends as %+v", out.Done)
	}
}

// Otherwise each page would use up a worker's budget in vain.
func TestAListStaysPlainOnceAWorkerHasRefusedIt(t *testing.T) {
	w, out := newWorld(4), &ClientEffects{}
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	refuse := func(nonce uint64, _ message.ReadPoint) *message.ReadAnswer {
		return onlyInWorker(stuckAt(40))(nonce, message.ReadPoint{})
	}
	c.Ask(Read{Token: 1, Op: []byte("first"), Deadline: 10_000, Kind: IndexedRead, Exact: true})
	for _, answer := range []answerer{refuse, refuse, releasedAt(40)} {
		answerNext(c, out, answer, answer, answer, answer)
	}
	if len(out.Done) != 1 {
		t.Fatalf("%d reads are done", len(out.Done))
	}
	after := out.Done[0].Horizon
	c.Ask(Read{Token: 2, Op: []byte("second"), Deadline: 10_000, Kind: IndexedRead, Page: true, After: after})
	if c.unread[0].indexing.on {
		t.Error("the second page is an indexed read")
	}
}

func TestTheAnswersOfSlowWorkersCount(t *testing.T) {
	w, out := newWorld(4), &ClientEffects{}
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	c.Ask(Read{Token: 1, Op: []byte("op"), Deadline: 10_000, Kind: IndexedRead, Exact: true})
	answerNext(c, out, slices.Repeat([]answerer{onlyInWorker(stuckAt(40))}, 4)...)
	out.Sends = nil
	c.Flush(out)
	nonce := c.reads[0].nonce
	c.ReceiveRead(0, stateAfter(nonce, 40, 40), out)
	for range 300 {
		c.Clock(c.now+1, out)
		c.Flush(out)
	}
	c.ReceiveRead(1, stateAfter(nonce, 40, 40), out)
	if len(out.Done) != 1 || len(out.Sends) != 4+3 { // the others may have lost the question
		t.Errorf("%d reads are done after %d frames", len(out.Done), len(out.Sends))
	}
}

// A question has one read point, so reads of several kinds that are queued together need a question each.
func TestIndexedAndPlainReadsAreAllAsked(t *testing.T) {
	w, out := newWorld(4), &ClientEffects{}
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	for token, op := range []string{"range 1", "lease 1", "range 2", "lease 2"} {
		r := Read{Token: uint64(token + 1), Op: []byte(op), Deadline: 10_000, Exact: true}
		if token%2 == 0 {
			r.Kind = IndexedRead
		}
		c.Ask(r)
	}
	c.Flush(out)
	var asked []string
	for _, s := range out.Sends {
		m, err := message.Decode(c.cfg, s.Frame)
		if err != nil {
			t.Fatal(err)
		}
		q, _ := m.Read()
		q, _, indexed := q.CutPoint()
		asked = append(asked, fmt.Sprintf("%q %t", q.Ops, indexed))
	}
	if want := []string{`["range 1" "range 2"] true`, `["lease 1" "lease 2"] false`}; !slices.Equal(asked, want) {
		t.Errorf("the questions are %v, want %v", asked, want)
	}
}

func TestQueryTakesNoResultFromBeforeItsHorizon(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	c.Ask(Read{Token: 1, Op: []byte("op"), Deadline: 1000, Kind: IndexedQuery})
	// A liar confirms the state of a replica that is behind.
	if got, _ := finishRead(t, c, []answerer{stuckAt(40), stuckAt(40), presentAt(41, 43), presentAt(42, 43)}); got != "after 43" {
		t.Errorf("got %q, want the state after slot 43", got)
	}
}

func TestSlowQueryIsOrderedWhileHalfOfItsTimeIsLeft(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	c.Ask(Read{Token: 1, Op: []byte("op"), Deadline: 1000, Kind: IndexedQuery})
	slow := func(nonce uint64, point message.ReadPoint) *message.ReadAnswer {
		if point.Long {
			c.now += 200
		}
		return onlyInWorker(stuckAt(40))(nonce, point)
	}
	got, _ := finishRead(t, c, []answerer{slow, onlyInWorker(stuckAt(41)), onlyInWorker(stuckAt(42)), onlyInWorker(stuckAt(43))})
	if got != "ordered" || c.now/200 != 2 {
		t.Errorf("%q at tick %d, want it ordered after two runs of 200 ticks", got, c.now)
	}
}

// Otherwise a liar could use up the rounds of a read by repeating an old answer.
func TestClaimThatLeavesTheHorizonStartsNoRound(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	c.Ask(Read{Token: 1, Op: []byte("op"), Deadline: 10_000, Kind: IndexedRead, Exact: true})
	var out ClientEffects
	c.Flush(&out)
	d := c.reads[0]
	first := d.nonce
	for id, slot := range []message.Seq{9000, 41, 43} {
		c.ReceiveRead(id, stateAfter(first, slot, slot), &out)
	}
	for c.now < d.deadline && (d.nonce == first || d.state != readAsked) {
		c.Clock(c.now+1, &out)
		c.Flush(&out)
	}
	if c.ReceiveRead(0, stateAfter(first, 9000, 9000), &out); !d.indexing.doubtful || d.state != readAsked {
		t.Fatalf("after the same claim, the read is in state %v, with %+v", d.state, d.indexing)
	}
	if c.ReceiveRead(3, stateAfter(first, 42, 42), &out); d.state == readAsked {
		t.Error("after a lower claim, the read still waits for the liar's slot")
	}
}
