package session

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// inWorker refuses the read in its loop, and leaves the question for its workers to long.
func inWorker(long answerer) answerer {
	short := onlyInWorker(stuckAt(40))
	return func(nonce uint64, point message.ReadPoint) *message.ReadAnswer {
		if point.Long {
			return long(nonce, point)
		}
		return short(nonce, point)
	}
}

// noRoom is the answer of every release whose queue for the workers is full.
func noRoom(nonce uint64, _ message.ReadPoint) *message.ReadAnswer {
	return &message.ReadAnswer{Nonce: nonce}
}

func noAnswer(uint64, message.ReadPoint) *message.ReadAnswer { return nil }

func metLock(nonce uint64, _ message.ReadPoint) *message.ReadAnswer {
	a := stateAfter(nonce, 40, 40)
	a.Items[0] = message.ReadItem{Kind: message.ReadRetry}
	return a
}

func roundUsedUp(nonce uint64, point message.ReadPoint) *message.ReadAnswer {
	a := metLock(nonce, point)
	a.Items[0].MarkBusy()
	return a
}

func holding(nonce uint64, point message.ReadPoint) *message.ReadAnswer {
	a := noRoom(nonce, point)
	a.MarkHeld()
	return a
}

// atFirst gives one answer for so many questions, and another afterwards.
func atFirst(questions int, first, then answerer) answerer {
	return func(nonce uint64, point message.ReadPoint) *message.ReadAnswer {
		if questions--; questions >= 0 {
			return first(nonce, point)
		}
		return then(nonce, point)
	}
}

// busyRun is how a read has ended: with its result, "ordered", "too busy" or "timed out".
type busyRun struct {
	end    string
	at     message.Ticks
	asked  []message.Ticks     // when each question was first sent
	points []message.ReadPoint // likewise
}

const busyDeadline = 3000

// readBesideWrites runs a read while the group keeps executing requests, which is the sign to order one that gets no answer.
func readBesideWrites(t *testing.T, begin func(*Client), replicas ...answerer) (run busyRun) {
	w := newWorld(len(replicas))
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	begin(c)
	var out ClientEffects
	for len(out.Done) == 0 {
		c.timing.executed = c.now
		c.Clock(c.now+1, &out)
		if c.Flush(&out); c.InFlight() > 0 {
			run.end = "ordered"
			return run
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
			if int(q.Nonce-c.nonces()) > len(run.asked) {
				run.asked, run.points = append(run.asked, c.now), append(run.points, point)
			}
			for id, answer := range replicas {
				if s.To != id && s.To != message.ToAll {
					continue
				}
				if a := answer(q.Nonce, point); a != nil {
					withoutUnaskedResult(a, q.Longest(id))
					c.ReceiveRead(id, a, &out)
				}
			}
		}
	}
	switch done := out.Done[0]; {
	case done.Outcome == OutcomeDone:
		run.end = string(done.Result)
	case done.Overloaded:
		run.end = "too busy"
	default:
		run.end = "timed out"
	}
	run.at = c.now
	return run
}

// withoutUnaskedResult leaves only the digest of a result that counts as long, unless the replica is to send it.
func withoutUnaskedResult(a *message.ReadAnswer, longest int) {
	if len(a.Items) > 0 && longest < message.MaxResult {
		a.Items[0].Full, a.Items[0].Result = false, nil
	}
}

func beginRange(c *Client) {
	c.Ask(Read{Token: 1, Op: []byte("op"), Deadline: busyDeadline, Kind: IndexedRead, Exact: true})
}

func beginLaterPage(c *Client) {
	after := Horizon{members: c.cfg, seq: 40}
	c.Ask(Read{Token: 1, Op: []byte("op"), Deadline: busyDeadline, Kind: IndexedRead, Page: true, After: after})
}

func beginPlainRead(c *Client) { c.Ask(Read{Token: 1, Op: []byte("op"), Deadline: busyDeadline}) }

type busyCase struct {
	begin    func(*Client)
	replicas []answerer
	want     string
}

func checkBusyCases(t *testing.T, cases map[string]busyCase) {
	for name, c := range cases {
		run := readBesideWrites(t, c.begin, c.replicas...)
		if failed := c.want == "too busy" || c.want == "timed out"; run.end != c.want || failed && run.at != busyDeadline {
			t.Errorf("%s: %q in tick %d, want %q", name, run.end, run.at, c.want)
		}
	}
}

func fourOf(a answerer) []answerer { return []answerer{a, a, a, a} }

// workerAt runs a long read after a slot of its own, whichever it was asked for.
func workerAt(slot message.Seq) answerer { return inWorker(stuckAt(slot)) }

func TestAReadThatFindsTheReplicasBusyIsNotOrdered(t *testing.T) {
	free, full, silent := workerAt(40), inWorker(noRoom), inWorker(noAnswer)
	draining := func() (all []answerer) {
		for range 4 {
			all = append(all, inWorker(atFirst(8, noRoom, stuckAt(40))))
		}
		return all
	}
	const late = 41 + pastSlots
	checkBusyCases(t, map[string]busyCase{
		"all queues are full":                   {beginRange, fourOf(full), "too busy"},
		"two are full, and one is silent":       {beginRange, []answerer{full, full, silent, free}, "too busy"},
		"two are full, and two are behind":      {beginRange, []answerer{full, full, workerAt(38), workerAt(39)}, "too busy"},
		"one is full, and one is silent":        {beginRange, []answerer{full, silent, workerAt(38), workerAt(39)}, "timed out"},
		"no worker answers":                     {beginRange, fourOf(silent), "timed out"},
		"a liar claims to have met a lock":      {beginRange, []answerer{inWorker(metLock), full, full, full}, "too busy"},
		"the queues drain":                      {beginRange, draining(), "after 40"},
		"a later page":                          {beginLaterPage, fourOf(full), "too busy"},
		"a later page, and the queues drain":    {beginLaterPage, draining(), "after 40"},
		"its turn comes when its slot is gone":  {beginRange, []answerer{workerAt(late), workerAt(late + 1), workerAt(late + 2), workerAt(late + 3)}, "too busy"},
		"the rounds are used up":                {beginRange, []answerer{roundUsedUp, roundUsedUp, stuckAt(30), stuckAt(31)}, "too busy"},
		"a liar claims that it needs a worker":  {beginRange, []answerer{free, roundUsedUp, roundUsedUp, roundUsedUp}, "too busy"},
		"two have time, and it needs a worker":  {beginRange, []answerer{roundUsedUp, roundUsedUp, free, free}, "after 40"},
		"it waits for its client's share":       {beginRange, fourOf(holding), "too busy"},
		"a plain read waits for the same share": {beginPlainRead, []answerer{holding, holding, noAnswer, stuckAt(40)}, "too busy"},
	})
}

func TestAClaimToBeBusyStopsNoReadThatNeedsTheOrder(t *testing.T) {
	full, locked := inWorker(noRoom), inWorker(metLock)
	digestOnly := func(nonce uint64, point message.ReadPoint) *message.ReadAnswer {
		a := stuckAt(40)(nonce, point)
		withoutUnaskedResult(a, 0)
		return a
	}
	lockedLater := func() answerer { return inWorker(atFirst(1, digestOnly, metLock)) }
	lostLater := func() answerer { return atFirst(1, holding, noAnswer) }
	heldOnce := func() answerer { return atFirst(1, holding, stuckAt(40)) }
	checkBusyCases(t, map[string]busyCase{
		"it meets a lock":                     {beginRange, fourOf(locked), "ordered"},
		"only two have time to meet the lock": {beginRange, []answerer{full, full, locked, locked}, "ordered"},
		"a liar vouches for an old result":    {beginRange, []answerer{inWorker(digestOnly), lockedLater(), lockedLater(), lockedLater()}, "ordered"},
		"three workers never agree":           {beginRange, []answerer{full, workerAt(37), workerAt(38), workerAt(39)}, "ordered"},
		"three loops never agree":             {beginRange, []answerer{roundUsedUp, stuckAt(30), stuckAt(31), stuckAt(32)}, "ordered"},
		"only a liar holds it":                {beginRange, []answerer{holding, noAnswer, noAnswer, noAnswer}, "ordered"},
		"the client reaches only two nodes":   {beginRange, []answerer{heldOnce(), heldOnce(), noAnswer, noAnswer}, "ordered"},
		"the nodes hold it, and then lose it": {beginRange, []answerer{lostLater(), lostLater(), lostLater(), lostLater()}, "ordered"},
		"the read barrier never opens":        {beginRange, fourOf(noRoom), "ordered"},
	})
}

func TestABusyReadBacksOffAndAsksForThePresent(t *testing.T) {
	run := readBesideWrites(t, beginRange, fourOf(inWorker(noRoom))...)
	pause := ClientDefaults().Retry
	for i := 2; i < len(run.asked); i += 2 { // a short question, and then a long one
		if waited := run.asked[i] - run.asked[i-1]; waited < pause/2 || waited > pause || run.points[i] != (message.ReadPoint{}) {
			t.Errorf("question %d follows after %d ticks, with %+v; want a short one for the present after %d to %d", i, waited, run.points[i], pause/2, pause)
		}
		pause = min(2*pause, ClientDefaults().RetryMax)
	}
	if pause != ClientDefaults().RetryMax {
		t.Errorf("the questions were sent in ticks %v", run.asked)
	}
}

func TestALiarThatClaimsToBeBusyCausesNoPause(t *testing.T) {
	for name, lie := range map[string]answerer{"no room": inWorker(noRoom), "no time": roundUsedUp, "no room at all": noRoom} {
		for liar := range 4 {
			replicas := fourOf(workerAt(40))
			replicas[liar] = lie
			if run := readBesideWrites(t, beginRange, replicas...); run.end != "after 40" || run.at > 4 {
				t.Errorf("%s at replica %d: %q in tick %d", name, liar, run.end, run.at)
			}
		}
	}
}

func TestTwoFreeWorkersEndAReadWithoutALongPause(t *testing.T) {
	for first := range 4 {
		replicas := fourOf(workerAt(40))
		replicas[first], replicas[(first+1)%4] = inWorker(noRoom), inWorker(noRoom)
		if run := readBesideWrites(t, beginRange, replicas...); run.end != "after 40" || run.at > 6 {
			t.Errorf("replica %d and the next are full: %q in tick %d", first, run.end, run.at)
		}
	}
}

func TestAPauseDoesNotPostponeTheDeadline(t *testing.T) {
	w, out := newWorld(4), &ClientEffects{}
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	beginLaterPage(c)
	answerNext(c, out, noRoom, noRoom, noRoom, noRoom)
	if c.Postpone(func(uint64) message.Ticks { return 2 * busyDeadline }); len(c.unread) != 1 || c.unread[0].deadline != busyDeadline {
		t.Errorf("the waiting reads are %+v", c.unread)
	}
}
