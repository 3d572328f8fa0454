package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// congested is replica 1 at protocol 3. What it sends stays in a queue, so no peer reacts.
type congested struct {
	*world
	t    *testing.T
	r    *Replica
	now  message.Ticks
	wall int64
	sent map[message.Kind]int // to replica 2; of statuses, only requests
}

func newCongested(t *testing.T) *congested {
	c := &congested{world: newWorld(4), t: t, wall: 100_000, sent: map[message.Kind]int{}}
	c.r = c.replica(1, nil)
	c.r.EnableAnnouncements()
	c.wait(1)
	return c
}

func (c *congested) step(in Input) {
	var e Effects
	c.r.Step(in, &e)
	c.r.Step(Flush{}, &e)
	c.r.Step(Synced{c.r.wal.appended}, &e)
	for _, s := range append(e.Eager, e.Sends...) {
		status, isStatus := message.Body(c.msg(c.t, s.Frame).Message).(*message.Status)
		if (s.To == 2 || s.To == message.ToAll) && (!isStatus || status.Ask) {
			c.sent[message.Kind(s.Frame.Kind)]++
		}
	}
}

func (c *congested) wait(ticks message.Ticks) {
	for range ticks {
		c.now, c.wall = c.now+1, c.wall+10
		c.step(Clock{c.now, c.wall})
	}
}

func (c *congested) give(from int, f *wire.Frame) { c.step(Received{from, c.msg(c.t, f)}) }

func (c *congested) status(from int, s message.Status) {
	c.give(from, c.plain(message.KindStatus, from, message.Encode(&s)))
}

// propose has the primary of view 0 order requests in slot 1.
func (c *congested) propose(time int64, requests ...*message.Request) {
	b := &message.Batch{Time: time}
	for _, q := range requests {
		b.Requests = append(b.Requests, q.Frame().Digest())
	}
	f := c.plain(message.KindBatch, wire.NoAuthor, message.Encode(b))
	c.give(0, f)
	c.give(0, c.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: 1, Digest: f.Digest()})))
}

// commit has replicas 0 and 2 vote for what was proposed in slot 1.
func (c *congested) commit() {
	vote := message.Encode(*message.VoteOf(c.r.log.peek(1).proposal))
	c.give(2, c.signed(message.KindPrepare, 2, vote))
	c.give(0, c.plain(message.KindCommit, 0, vote))
	c.give(2, c.plain(message.KindCommit, 2, vote))
}

func TestViewChangeIsRepeatedWithBackOffHoweverOftenItIsAskedFor(t *testing.T) {
	c := newCongested(t)
	c.give(0, c.signed(message.KindViewChange, 0, message.Encode(&message.ViewChange{View: 1})))
	for range 200 {
		c.status(2, message.Status{Ask: true, View: 1})
		c.wait(1)
	}
	if got := c.sent[message.KindViewChange]; got != 4 { // the original, and after 25, 75 and 175 ticks
		t.Errorf("the view-change was sent %d times in 200 ticks", got)
	}
}

func TestFramesAreRepeatedAtOnceOnlyIfTheyMayBeLost(t *testing.T) {
	c := newCongested(t)
	q := c.request(1, 1)
	c.give(FromClient, q.Frame())
	c.propose(c.wall, q)
	expect := func(when string, counter uint64, want int) {
		t.Helper()
		clear(c.sent)
		for range 2 {
			c.status(2, message.Status{Ask: true, Counter: counter})
			c.give(2, c.plain(message.KindFetch, 2, message.Encode(&message.Fetch{Digests: []wire.Digest{q.Frame().Digest()}})))
		}
		if c.sent[message.KindPrepare] != want || c.sent[message.KindRequest] != want {
			t.Errorf("%s: sent %v, want %d of each", when, c.sent, want)
		}
		c.wait(1)
	}
	expect("at first", 0, 1)
	expect("a tick later", 0, 0)
	c.step(LinkUp{2})
	expect("on a new link", 0, 1)
	expect("after the peer's restart", 7, 1)
	expect("while it joins", 7, 0)
}

func TestStatusRequestsAndFetchesFollowTheRoundTrip(t *testing.T) {
	for _, slowPeers := range [][]int{{2}, {2, 3}} {
		c := newCongested(t)
		c.r.SetViewTimeout(1000)
		c.step(LinkUp{message.ToAll})
		c.wait(100)
		for _, id := range slowPeers {
			c.status(id, message.Status{})
		}
		clear(c.sent)
		c.propose(c.wall, c.request(1, 1)) // without its body
		c.wait(90)
		if got := c.sent[message.KindStatus]; got != 1 {
			t.Errorf("%d status requests within one round trip", got)
		}
		// Replica 0 is asked first. One slow peer, which may be faulty, must not keep others from being asked.
		if got := c.sent[message.KindFetch]; (got == 0) != (len(slowPeers) == 2) {
			t.Errorf("with slow peers %v, replica 2 got %d fetches", slowPeers, got)
		}
	}
}

func TestTimeoutShrinksOnlyInAViewThatHasLasted(t *testing.T) {
	c := newCongested(t)
	doubled := 2 * c.cfg.Params.ViewTimeout
	c.r.eff = &Effects{}
	c.r.leave(1, message.ReasonTimeout)
	expect := func(when string, stable message.Seq, want message.Ticks) {
		t.Helper()
		for _, f := range c.stable(stable).Frames() {
			if f.Author != 1 {
				c.give(int(f.Author), f)
			}
		}
		c.give(3, c.signed(message.KindCheckpoint, 3, message.Encode(c.stable(stable).Checkpoint)))
		if c.r.checkpoints.stableSeq() != stable || c.r.monitor.timeout != want {
			t.Fatalf("%s: slot %d is stable, and the timeout is %d", when, c.r.checkpoints.stableSeq(), c.r.monitor.timeout)
		}
	}
	expect("during the view change", 1, doubled)
	for _, id := range []int{2, 3} {
		c.give(id, c.signed(message.KindViewChange, id, message.Encode(&message.ViewChange{View: 1})))
	}
	expect("just after it", 2, doubled)
	c.wait(2 * doubled)
	expect("two timeouts later", 3, doubled/2)
}

func TestTimeoutShrinksWithoutACheckpoint(t *testing.T) {
	c := newCongested(t)
	base := c.cfg.Params.ViewTimeout
	c.r.monitor.timeout = 4 * base
	for i, step := range []struct{ wait, want message.Ticks }{{8 * base, 2 * base}, {base, 2 * base}, {3 * base, base}} {
		c.wait(step.wait)
		c.r.eff = &Effects{}
		if c.r.deliver(message.Seq(i+1), wire.Digest{}, &content.Batch{}); c.r.monitor.timeout != step.want {
			t.Errorf("after slot %d the timeout is %d, want %d", i+1, c.r.monitor.timeout, step.want)
		}
	}
}

func TestBatchThatWasOnlyLateGetsAVote(t *testing.T) {
	// The steps are: q, the request arrives; p, the proposal; +, more than the bound passes; t, the batch is made.
	for steps, want := range map[string]int{"qt+p": 1, "tp+q": 1, "t+qp": 0, "t+pq": 0} {
		c := newCongested(t)
		q, made := c.request(1, 1), int64(0)
		for _, step := range steps {
			switch step {
			case 'q':
				c.give(FromClient, q.Frame())
			case 'p':
				c.propose(made, q)
			case 't':
				made = c.wall
			default:
				c.wall += c.cfg.Params.TimeBound
				c.wait(1)
			}
		}
		if got := c.sent[message.KindPrepare]; got != want {
			t.Errorf("%s: %d votes, want %d", steps, got, want)
		}
	}
}

func TestOldRequestDoesNotExcuseBackdatingANewOne(t *testing.T) {
	c := newCongested(t)
	old, fresh, made := c.request(1, 1), c.request(2, 1), c.wall
	c.give(FromClient, old.Frame())
	c.wall += c.cfg.Params.TimeBound
	c.wait(1)
	c.give(FromClient, fresh.Frame())
	if c.propose(made, old, fresh); c.sent[message.KindPrepare] != 0 {
		t.Error("the batch got a vote")
	}
}

// No request waits and slots keep executing, so the monitor sees no fault in this primary.
func TestEarlyProposalsHoldTimeBackOnlyBriefly(t *testing.T) {
	c := newCongested(t)
	var batches []*wire.Frame
	for i := range 20 {
		f := c.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: c.wall + int64(i)}))
		c.give(0, c.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: message.Seq(i + 1), Digest: f.Digest()})))
		batches = append(batches, f)
	}
	for i, f := range batches {
		c.wait(c.cfg.Params.ViewTimeout * 4 / 5)
		c.give(0, f)
		for _, id := range []int{0, 2, 3} {
			c.give(id, c.plain(message.KindCommit, id, message.Encode(message.Vote{Seq: message.Seq(i + 1), Digest: f.Digest()})))
		}
	}
	if got := c.sent[message.KindPrepare]; got != maxBodyDelay*5/4 {
		t.Errorf("%d of %d batches got a vote, in view %d", got, len(batches), c.r.view)
	}
}

// The replica of a new epoch starts in the middle of its host's round.
func TestArrivalBeforeTheFirstClockExcusesNothing(t *testing.T) {
	for _, proposalFirst := range []bool{false, true} {
		c := newCongested(t)
		c.r = c.replica(1, nil)
		c.r.EnableAnnouncements()
		q, old := c.request(1, 1), c.wall-5*c.cfg.Params.TimeBound
		if proposalFirst {
			c.propose(old, q)
			c.wait(1)
			c.give(FromClient, q.Frame())
		} else {
			c.give(FromClient, q.Frame())
			c.wait(1)
			c.propose(old, q)
		}
		if c.sent[message.KindPrepare] != 0 {
			t.Errorf("proposal first %t: a backdated batch got a vote", proposalFirst)
		}
	}
}

func TestOldRequestDoesNotExcuseARivalWithItsNumber(t *testing.T) {
	c := newCongested(t)
	old, made := c.request(1, 1), c.wall
	rival := message.NewRequest(c.cfg, c.client, message.Request{Keyspace: old.Keyspace, Session: old.Session, Number: old.Number}, [][]byte{[]byte("rival")})
	c.give(FromClient, old.Frame())
	c.wall += c.cfg.Params.TimeBound
	c.wait(1)
	c.propose(made, rival)
	if c.give(0, rival.Frame()); c.sent[message.KindPrepare] != 0 {
		t.Error("the batch got a vote")
	}
}

func TestFrozenProtocolsRefuseALateBatch(t *testing.T) {
	c := newCongested(t)
	c.r = c.replica(1, nil)
	c.wait(1)
	q, made := c.request(1, 1), c.wall
	c.give(FromClient, q.Frame())
	c.wall += c.cfg.Params.TimeBound
	c.wait(1)
	if c.propose(made, q); c.sent[message.KindPrepare] != 0 {
		t.Error("the batch got a vote")
	}
}

func TestPacingIsBounded(t *testing.T) {
	c := newCongested(t)
	p, longest := &c.r.pacer, c.cfg.Params.StatusMax
	frame := func(seq int) *wire.Frame {
		return c.plain(message.KindCommit, 1, message.Encode(message.Vote{Seq: message.Seq(seq)}))
	}
	for round := range message.Ticks(10) {
		if !p.due(round*longest, 2, frame(0), c.cfg.Params.ViewMax) {
			t.Fatalf("I9: repeat %d is held back for more than %d ticks", round, longest)
		}
	}
	for seq := range 2 * maxRepeats {
		p.due(0, 2, frame(seq), 0)
	}
	c.r.Held(func(what string, have, most int) {
		if have > most {
			t.Errorf("I7: %s: %d, where %d are allowed", what, have, most)
		}
	})
	p.asked(0, 3)
	p.observe(100*longest, 3, &message.Status{})
	if soon, later := p.roundTrip(100*longest, 3), p.roundTrip((100+roundTripMemory)*longest, 3); soon != longest || later != 0 {
		t.Errorf("after a long outage the round trip is %d ticks, and later %d", soon, later)
	}
}

// A node with many groups would otherwise wake at every tick for a second after each lone write.
func TestReplicaSleepsUntilItsQuietCheckpoint(t *testing.T) {
	c := newCongested(t)
	q := c.request(1, 1)
	c.give(FromClient, q.Frame())
	c.propose(c.wall, q)
	if got := c.r.ClockDue(); got != 1 {
		t.Errorf("with an open slot, the next clock is due in %d ticks", got)
	}
	c.commit()
	c.wait(10)
	sleep := c.r.ClockDue()
	if c.r.exec.ordered != 1 || sleep != c.r.p.Quiet-10 {
		t.Fatalf("after slot %d, the next clock is due in %d ticks", c.r.exec.ordered, sleep)
	}
	var e Effects
	if c.r.Step(Clock{c.now + sleep, c.wall + 10*int64(sleep)}, &e); len(e.Roots) != 1 || c.r.ClockDue() != 1 {
		t.Errorf("after its sleep the replica asks for the roots of %v, and for a clock in %d ticks", e.Roots, c.r.ClockDue())
	}
}

func TestReplicaWakesToFetchAWithheldProposal(t *testing.T) {
	c := newCongested(t)
	q := c.request(1, 1)
	c.give(FromClient, q.Frame())
	c.propose(c.wall, q)
	c.commit()
	c.wait(10)
	vote := message.Encode(message.Vote{Seq: 2, Digest: wire.Digest{2}})
	c.give(2, c.signed(message.KindPrepare, 2, vote))
	if c.r.ClockDue() == 1 {
		t.Error("one vote, which may be a lie, ends the sleep")
	}
	c.give(3, c.signed(message.KindPrepare, 3, vote))
	if got := c.r.ClockDue(); got != 1 {
		t.Errorf("f+1 have voted for a missing proposal, and the next clock is due in %d ticks", got)
	}
	c.wait(1)
	if got := c.r.store.Usage().Wants; got != 1 {
		t.Errorf("a tick later the replica fetches %d items", got)
	}
}
