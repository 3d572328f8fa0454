package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// contested is a primary at which every request exceeds its client's share, and requests of one number.
type contested struct {
	*besieged
	anyone
	r       *Replica
	header  message.Request
	a, b    *message.Request
	now     message.Ticks
	expired *message.Request // is not admissible
	fetched []int            // from whom a was fetched
}

func newContested(t *testing.T) *contested {
	c := &contested{besieged: newCrowded(t), now: 1}
	c.inDebt(0)
	c.r, c.header = c.all[0], c.next("k", 0)
	c.a, c.b, c.r.judge = c.rival(1), c.rival(2), c
	c.r.monitor.timeout = excessPatience // nobody votes for its heartbeats
	return c
}

func (c *contested) Judge(q *message.Request, _ int64) Admission {
	if q == c.expired {
		return NotNow
	}
	return Admissible
}

func (c *contested) rival(size int) *message.Request {
	return message.NewRequest(c.cfg, c.key, c.header, [][]byte{make([]byte, size)})
}

// input is a step that does not end the round.
func (c *contested) input(in Input) {
	var e Effects
	c.r.Step(in, &e)
	for _, s := range e.Eager {
		if f, ok := message.Body(c.msg(c.t, s.Frame).Message).(*message.Fetch); ok && slices.Contains(f.Digests, c.a.Frame().Digest()) {
			c.fetched = append(c.fetched, s.To)
		}
	}
}

func (c *contested) copyFrom(from int, q *message.Request) {
	c.input(Received{from, message.Verified{Message: message.New(q.Frame(), q)}})
}

func (c *contested) have(from int, q *message.Request, overdue bool) {
	claim := message.Holding{Digest: q.Frame().Digest(), Size: len(q.Frame().Raw()), Client: q.Client}
	c.input(Received{from, c.msg(c.t, c.plain(message.KindHave, from, message.Encode(&message.Have{Overdue: overdue, Requests: []message.Holding{claim}})))})
}

// tick ends the round, and lets a tick pass in which all but the faulty backup 1 answer fetches.
func (c *contested) tick() {
	c.input(Flush{})
	c.now++
	c.input(Clock{c.now, 10_000})
	for _, from := range c.fetched {
		if from != 1 {
			c.copyFrom(from, c.a)
		}
	}
	c.fetched = nil
	c.input(Flush{})
}

func (c *contested) displaceBeforeLastVoucher(sweep func()) {
	c.have(3, c.a, false)
	c.copyFrom(1, c.b)
	sweep()
	c.tick()
	c.have(2, c.a, false)
}

// handOvers end with backup 3 timing request a. The primary drops what is not pending at each call of sweep.
var handOvers = map[string]func(c *contested, sweep func()){
	"displaced, and handed over without a copy": func(c *contested, sweep func()) {
		c.copyFrom(FromClient, c.a)
		c.tick()
		c.copyFrom(1, c.b)
		sweep()
		c.tick()
		c.input(Arriving{FromClient, c.a.Client, 50})
		c.have(2, c.a, false)
		c.have(3, c.a, true)
		c.tick()
		c.have(2, c.a, false) // the answer to the primary's question
	},
	"displaced before its last voucher": func(c *contested, sweep func()) {
		c.copyFrom(3, c.a)
		c.have(3, c.a, false)
		c.copyFrom(1, c.b)
		sweep()
		for range 3 * c.r.p.ViewTimeout {
			c.tick()
		}
		c.have(2, c.a, false)
	},
	"displaced while its backup has announced many others": func(c *contested, sweep func()) {
		c.copyFrom(3, c.a)
		for i := range maxOffers {
			c.have(3, c.rival(3+i), false)
		}
		c.displaceBeforeLastVoucher(sweep)
	},
	"relayed when it was pending, and then displaced": func(c *contested, sweep func()) {
		c.copyFrom(FromClient, c.a)
		c.copyFrom(3, c.a)
		c.displaceBeforeLastVoucher(sweep)
	},
	"overdue when it was pending, and then displaced": func(c *contested, sweep func()) {
		c.copyFrom(FromClient, c.a)
		c.have(3, c.a, true)
		c.displaceBeforeLastVoucher(sweep)
	},
	"contested in the round of its last voucher": func(c *contested, sweep func()) {
		c.copyFrom(3, c.a)
		c.have(3, c.a, false)
		c.have(2, c.a, false)
		c.copyFrom(1, c.b)
		sweep()
	},
	"relayed after a liar has announced it": func(c *contested, sweep func()) {
		c.copyFrom(FromClient, c.b)
		for c.have(1, c.a, false); c.r.offers.byDigest[c.a.Frame().Digest()].tries == 0; {
			c.tick()
		}
		c.copyFrom(3, c.a)
		sweep()
		c.have(3, c.a, false)
		c.have(2, c.a, false)
	},
	"kept out by a rival that then expires": func(c *contested, sweep func()) {
		c.r.SetShares(nil)
		c.copyFrom(FromClient, c.b)
		c.copyFrom(3, c.a)
		sweep()
		c.expired, c.r.pool.find(c.b).fit = c.b, 0 // as after a slot
	},
}

// The primary proposes a request within a tick of when a backup may begin to time it [I9].
func TestPrimaryOrdersWhatIsHandedOver(t *testing.T) {
	for name, story := range handOvers {
		for _, swept := range []bool{false, true} {
			c := newContested(t)
			story(c, func() {
				if swept {
					c.r.sweep()
				}
			})
			c.tick()
			if e := c.r.pool.find(c.a); e == nil || e.request != c.a || !e.proposed {
				t.Errorf("I9: a request is not proposed that was %s (swept: %t)", name, swept)
			}
		}
	}
}

// A backup waits for only so long for a request without vouchers, however many rivals follow it [I9].
func TestRivalsPutOffNoRequestWithoutVouchers(t *testing.T) {
	c := newContested(t)
	c.r.sharing.passAt[1] = 2 * excessPatience // the faulty backup has used its own turn
	c.copyFrom(3, c.a)
	for i := range excessTicks {
		c.copyFrom(1, c.rival(2+i))
		c.tick()
	}
	if !c.r.pool.find(c.a).proposed {
		t.Errorf("I9: no request with the number is proposed after %d ticks", excessTicks)
	}
}

// A faulty backup displaces each request that the primary has announced, before the backups time it [I9].
func TestDisplacedRequestsCostNoView(t *testing.T) {
	g := newCrowded(t)
	executed := g.inDebt(0)
	g.every(100, func() {
		header := g.next("k", 0)
		g.send(header, 1, 0)
		g.after(200, func() { g.post(1, message.Send{To: 0, Frame: message.NewRequest(g.cfg, g.key, header, nil).Frame()}) })
		g.after(300, func() { g.send(header, 1, others...) })
	})
	g.run(1, 3)
	if g.expectView(0); executed() < 20 {
		t.Errorf("I9: %d of 30 requests were ordered", executed())
	}
}

// However many rivals a faulty backup sends, they use up nothing of the backup whose request they displace [I7].
func TestRivalsCountAgainstTheBackupThatSentThem(t *testing.T) {
	c := newContested(t)
	c.copyFrom(3, c.a)
	for i := range 3 * maxOffers {
		c.copyFrom(1, c.rival(2+i))
	}
	c.tick()
	if held := len(c.r.offers.order); held > maxOffers+2 {
		t.Errorf("I7: one faulty backup has left %d offers", held)
	}
	for _, x := range c.r.offers.order {
		if x.overdue.Has(3) && x.digest != c.a.Frame().Digest() {
			t.Fatal("I7: a correct backup counts as the sender of a rival")
		}
	}
}

func TestPrimaryIsNoVoucherOfWhatItHasSetAside(t *testing.T) {
	c := newContested(t)
	c.copyFrom(3, c.a)
	c.r.announce(c.r.offers.byDigest[c.a.Frame().Digest()])
	c.displaceBeforeLastVoucher(func() {
		if c.tick(); c.r.pool.find(c.a).request != c.b {
			t.Error("a request with one voucher has returned")
		}
	})
}

func TestRequestThatIsSetAsideIsForgotten(t *testing.T) {
	for name, end := range map[string]func(c *contested, rival *entry){
		"its rival has executed": func(c *contested, rival *entry) { c.r.pool.discard(rival) },
		"another is the primary": func(c *contested, _ *entry) { c.r.view++ },
	} {
		c := newContested(t)
		c.r.SetShares(nil)
		c.copyFrom(FromClient, c.b)
		c.have(2, c.a, false)
		c.copyFrom(3, c.a)
		rival := c.r.pool.find(c.b)
		if c.r.offers.byDigest[c.a.Frame().Digest()].rival != rival {
			t.Fatal("the request is not set aside")
		}
		rival.proposed = true
		end(c, rival)
		c.tick()
		if c.r.offers.byDigest[c.a.Frame().Digest()] != nil || slices.Max(c.r.offers.unheld) != 0 {
			t.Errorf("I7: %s, and its offer stays; the peers have %v", name, c.r.offers.unheld)
		}
	}
}
