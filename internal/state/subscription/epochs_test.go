package subscription

import (
	"slices"
	"testing"
)

const newcomer = -1

// change begins the next epoch, in which each seat goes to the member with the given seat or to a newcomer.
// No subscriber learns of it yet, and the updates that it causes are still on their way.
func (g *group) change(seats ...int) {
	last, before, next := g.cfg, g.replicas, *g.cfg
	next.Epoch, next.Before, next.Members = last.Epoch+1, last, nil
	g.cfg, g.replicas = &next, nil
	for seat, r := range before {
		if !slices.Contains(seats, seat) {
			r.hub.EndAll()
			r.deaf = true
		}
	}
	for seat, old := range seats {
		if old == newcomer {
			g.join()
			continue
		}
		r := before[old]
		r.hub.EndEpoch()
		r.cfg, r.seat = g.cfg, seat
		r.hub.Flush()
		g.replicas, next.Members = append(g.replicas, r), append(next.Members, last.Members[old])
	}
}

func (w *watcher) follow() {
	w.Follow(w.g.cfg)
	w.g.exchange()
}

// expectEvent writes a watched key, and requires its event within so many ticks.
func (w *watcher) expectEvent(ticks int) {
	w.g.Helper()
	w.g.slot(put("k", 1))
	if took := w.ticksUntil(w.g.revision()); took > ticks {
		w.g.Fatalf("the event takes %d ticks, want at most %d", took, ticks)
	}
	w.check(w.g.revision())
}

// claim has a replica send an event with a mark that fits it, in the epoch that the watcher knows.
func (w *watcher) claim(seat int, r Revision) {
	u := Update{Nonce: w.o.Nonce, Serial: w.serial, Grant: w.grant, After: w.ledger.base.Revision, Revisions: []Revision{r},
		Mark: Mark{w.ledger.base.Extend(r), r.Number}}
	w.Receive(seat, u.Frame(Header(w.Config(), seat)), w.g.now)
	w.step()
}

func TestASubscriptionOutlastsAChangeOfMembers(t *testing.T) {
	for name, c := range map[string]struct {
		size  int
		seats []int
	}{
		"a lazy witness is replaced":   {4, []int{0, 1, 2, newcomer}},
		"a prompt witness is replaced": {4, []int{0, newcomer, 2, 3}},
		"the sender is replaced":       {4, []int{newcomer, 1, 2, 3}},
		"f members are replaced":       {7, []int{newcomer, newcomer, 2, 3, 4, 5, 6}},
		"one of three is replaced":     {3, []int{newcomer, 1, 2}},
		"the seats are reordered":      {4, []int{3, 2, 0, 1}},
		"f rises":                      {6, []int{0, 1, 2, 3, 4, 5, newcomer}},
		"f falls":                      {7, []int{6, 1, 2, 3, 4, 5}},
		"a lone member gets a second":  {1, []int{0, newcomer}},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, c.size)
			w := g.watch("k")
			w.expectEvent(0)
			for range 3 {
				g.change(c.seats...)
				w.expectEvent(lazyTicks)
				if !w.AskEpochs {
					t.Error("the subscriber does not ask for the new epoch")
				}
				w.follow()
				w.AskEpochs = false
				w.expectEvent(0)
				if serving := w.seatsWhere(seat.answers).Len(); serving != len(c.seats) || w.AskEpochs {
					t.Errorf("%d of %d members serve it; it asks for another epoch: %t", serving, len(c.seats), w.AskEpochs)
				}
				if len(c.seats) != c.size {
					break
				}
			}
			if reopened := g.ended(Closed) + g.ended(ReplicaChanged); reopened > 0 || len(w.Accused) > 0 {
				t.Errorf("members that stayed have ended %d subscriptions, and the seats %v are accused", reopened, w.Accused)
			}
		})
	}
}

func TestANewcomerContinuesTheChainAsTheSender(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k", withPrevious)
	for seat := range 4 { // in the end, none of the first members is left
		w.expectEvent(0)
		seats := []int{0, 1, 2, 3}
		seats[seat] = newcomer
		g.change(seats...)
		g.slot(put("k", 2000))
		w.follow()
	}
	w.expectEvent(0)
}

func TestARemovedMemberAndALiarCannotForgeAnEvent(t *testing.T) {
	for _, learnt := range []bool{false, true} {
		g := newGroup(t, 4)
		w := g.watch("k")
		w.expectEvent(0)
		g.replicas[0].tamper, g.replicas[1].tamper = silence, silence // neither tells of the new epoch
		g.change(0, newcomer, 2, 3)
		g.exchange()
		lie := forged(g.revision() + 1)
		w.claim(1, lie)
		if learnt { // the mark must not pass to the newcomer with the seat
			w.follow()
		}
		w.claim(0, lie)
		w.check(g.revision())
		w.follow()
		w.expectEvent(senderPatience + lazyTicks + firstAskTicks)
	}
}

func TestARemovedMemberAndALiarCannotAccuseTheSender(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k")
	g.replicas[1].tamper, g.replicas[2].tamper = silence, silence
	g.change(0, 1, newcomer, 3)
	g.slot(put("k", 1))
	w.claim(1, forged(g.revision()))
	w.claim(2, forged(g.revision()))
	if len(w.Accused) > 0 {
		t.Errorf("the seats %v are accused", w.Accused)
	}
}

func TestMoreMarksAreNeededOnceFRises(t *testing.T) {
	g := newGroup(t, 6)
	w := g.watch("k")
	g.change(0, 1, 2, 3, 4, 5, newcomer)
	w.follow()
	w.claim(0, forged(g.revision()+1))
	w.claim(1, forged(g.revision()+1))
	w.check(g.revision())
}

func TestALiarCannotPutASubscriberBehind(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k")
	header := Header(g.cfg, 3)
	header.Epoch++
	w.Receive(3, (&Update{Nonce: w.o.Nonce, Serial: w.serial, Grant: w.grant}).Frame(header), g.now)
	if w.expectEvent(0); w.AskEpochs {
		t.Error("the subscriber asks for an epoch on one member's word")
	}
}

func TestASubscriberThatIsBehindAsksWithBackoff(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k")
	g.change(0, 1, 2, newcomer)
	asked := 0
	for range 10 * second {
		g.slot(put("k", 1))
		g.wait(1)
		if w.AskEpochs {
			asked, w.AskEpochs = asked+1, false
		}
	}
	if asked < 3 || asked > 8 {
		t.Errorf("it has asked %d times in 10 s", asked)
	}
	w.expectEvent(lazyTicks)
}

func TestAMemberThatEntersTheEpochLateIsToldItsRoleAgain(t *testing.T) {
	g := newGroup(t, 4)
	w, last, late := g.watch("k"), g.cfg, g.replicas[1]
	late.tamper = silence
	g.change(newcomer, 1, 2, 3)
	late.cfg, late.tamper = last, nil
	w.follow() // the request that makes it the sender comes too early
	late.cfg = g.cfg
	w.expectEvent(0)
}

func TestChangesThatASubscriptionDoesNotOutlast(t *testing.T) {
	for name, c := range map[string]struct {
		size int
		act  func(*group, *watcher)
	}{
		"a second change before it knows the first": {4, func(g *group, _ *watcher) {
			g.change(0, 1, 2, newcomer)
			g.exchange()
			g.change(0, 1, 2, newcomer)
			g.exchange()
		}},
		"no more than f of the new members have it": {4, func(g *group, w *watcher) {
			g.change(0, newcomer, newcomer, newcomer)
			w.follow()
		}},
		"its only member is replaced": {1, func(g *group, w *watcher) {
			g.change(newcomer)
			w.follow()
		}},
		"another group serves the keyspace": {4, func(g *group, w *watcher) {
			other := *g.cfg
			other.Group, other.Epoch = other.Group+1, other.Epoch+1
			w.Follow(&other)
			g.exchange()
		}},
		"another cluster does": {4, func(g *group, w *watcher) {
			other := *g.cfg
			other.Cluster[0], other.Epoch = other.Cluster[0]+1, other.Epoch+1
			w.Follow(&other)
			g.exchange()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, c.size)
			w := g.watch("k")
			c.act(g, w)
			if left := g.sum(func(s Stats) uint64 { return uint64(s.Subscriptions) }); w.State() != Over || left > 0 {
				t.Errorf("the subscriber has the state %d, and %d members keep its subscription", w.State(), left)
			}
		})
	}
}

func TestASubscriptionThatIsStillOpeningEndsWithItsEpoch(t *testing.T) {
	for _, learnt := range []bool{false, true} {
		g := newGroup(t, 4)
		g.replicas[2].deaf, g.replicas[3].deaf = true, true
		w := g.watch("k")
		g.change(0, 1, 2, 3)
		if learnt {
			w.Follow(g.cfg)
		}
		g.exchange()
		if left := g.sum(func(s Stats) uint64 { return uint64(s.Subscriptions) }); w.State() != Over || left > 0 {
			t.Errorf("the subscriber has the state %d, and %d members keep its subscription", w.State(), left)
		}
	}
}

// A subscriber that has not verified the epoch must hear of the end in that one.
func TestASubscriptionThatCannotFollowEndsInItsEpoch(t *testing.T) {
	g := newGroup(t, 1)
	g.replicas[0].flood(bob, 1, "k")
	last := g.cfg
	g.change(0, newcomer)
	if len(g.toClient) != 1 || !IsLast(g.toClient[0].frame) || g.toClient[0].frame.Header != Header(last, 0) {
		t.Errorf("the subscriber is sent %+v", g.toClient)
	}
}

// With one member out of reach, the word of one liar puts the subscriber behind, and q marks then include the liar's.
func TestALiarCannotHoldUpASubscriberThatIsBehind(t *testing.T) {
	for _, trickles := range []bool{false, true} {
		g := newGroup(t, 4)
		w, liar := g.watch("k"), g.replicas[2]
		g.replicas[3].deaf, g.replicas[3].tamper = true, silence
		w.Disconnected(3)
		var withheld []Mark
		liar.tamper = func(u *Update) []*Update {
			withheld = append(withheld, u.Mark)
			return nil
		}
		header := Header(g.cfg, 2)
		header.Epoch++
		for range 3 * renewTicks / second {
			var mark Mark
			if trickles && len(withheld) > 0 {
				mark, withheld = withheld[0], withheld[1:]
			}
			w.Receive(2, (&Update{Nonce: w.o.Nonce, Serial: w.serial, Grant: w.grant, Mark: mark}).Frame(header), g.now)
			for range 5 {
				g.slot(put("k", 1))
				g.wait(second / 5)
			}
		}
		if w.State() != Over {
			t.Errorf("the watcher is still subscribed at revision %d of %d; the liar trickles marks: %t", w.upTo, g.revision(), trickles)
		}
	}
}

func TestASubscriberThatHasMissedTwoChangesLosesItsSubscription(t *testing.T) {
	g := newGroup(t, 4)
	g.watch("k")
	g.change(0, 1, 2, newcomer)
	g.change(0, 1, newcomer, 3)
	if left := g.sum(func(s Stats) uint64 { return uint64(s.Subscriptions) }); left > 0 {
		t.Errorf("%d members keep it", left)
	}
}

func TestTheEventsOfARemovedSenderAreNotHeldAgainstAnother(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k", func(_ *watcher, o *Options) { o.Order = []int{3, 2, 1, 0} })
	w.claim(3, forged(g.revision()+1))
	g.change(0, 1, 2, newcomer)
	w.follow()
	g.replicas[2].tamper = silence // the new sender is slow
	w.expectEvent(senderPatience + lazyTicks + firstAskTicks)
	if len(w.Accused) > 0 {
		t.Errorf("the seats %v are accused", w.Accused)
	}
}
