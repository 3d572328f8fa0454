package subscription

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

func TestOneKeyMayFillTheHub(t *testing.T) {
	g := newGroup(t, 1)
	r := g.replicas[0]
	for range 4 {
		r.flood(alice, 500, "k")
		g.wait(20)
	}
	if s := r.hub.Stats(); s.SubscriptionBytes < g.limits.Subscriptions*99/100 || g.ended(Overloaded) > 0 || r.overloads != int(s.Refused) {
		t.Errorf("the key has %d bytes, and has lost %d subscriptions; %d of %d refusals were reported", s.SubscriptionBytes, g.ended(Overloaded), r.overloads, s.Refused)
	}
	if w := g.watch("k", withKey(bob)); w.State() != Open {
		t.Error("another key finds no room")
	}
}

func TestFullHubEvictsNoEqualOfTheNewcomer(t *testing.T) {
	g := newGroup(t, 1)
	g.limits.Subscriptions = 16 << 10
	g.wait(1)
	for key := range byte(20) {
		g.watch("a prefix that gets shorter"[key:], withKey(auth.PublicKey{9, key}))
	}
	if ended := g.ended(Overloaded); ended > 0 {
		t.Errorf("newcomers have evicted %d subscriptions", ended)
	}
}

func TestAFullBatchEndsNoSubscriptionOfAFleet(t *testing.T) {
	testenv.FullTier(t)
	g := newGroup(t, 1)
	g.limits = Limits{Subscriptions: 16 << 20, Tail: 64 << 20}
	for range 10 {
		g.wait(20)
		g.replicas[0].flood(alice, 500, "k")
	}
	var puts []kv.Op
	for range g.cfg.Params.BatchCount {
		puts = append(puts, put("k", 1))
	}
	if g.slot(puts...); len(g.replicas[0].hub.streams) != 5000 {
		t.Errorf("%d of 5,000 subscriptions are left", len(g.replicas[0].hub.streams))
	}
}

// newLinkedGroup returns a group of four whose first members keep subscriptions with their links.
func newLinkedGroup(t *testing.T, members int) *group {
	g := newGroup(t, 4)
	for _, r := range g.replicas[:members] {
		r.linked = true
	}
	return g
}

func TestQuietSubscriptionIsRenewedOnlyWhereItMustBe(t *testing.T) {
	g := newLinkedGroup(t, 3)
	w := g.watch("k")
	g.slot(put("other", 1))
	g.wait(4 * quietTicks)
	for seat, want := range []uint64{5, 5, 5, 1 + 4*quietTicks/renewTicks} {
		if s := g.replicas[seat].hub.Stats(); s.Updates != want || s.Opened != 1 {
			t.Errorf("replica %d has sent %d updates, want %d, and opened %d subscriptions", seat, s.Updates, want, s.Opened)
		}
	}
	g.slot(put("k", 1))
	w.check(3)
	if g.wait(renewTicks); g.sum(func(s Stats) uint64 { return uint64(s.TailBytes) }) > 0 {
		t.Error("the next renewal has not acknowledged the event")
	}
}

func TestQuietSubscriptionEndsWithItsLinkOrItsSubscriber(t *testing.T) {
	g := newLinkedGroup(t, 2)
	for _, r := range g.replicas[:2] {
		r.flood(alice, 1, "k")
	}
	if g.wait(2 * expiryTicks); g.ended(Expired) != 0 {
		t.Fatal("a subscription has expired while its link lives")
	}
	g.replicas[0].linked = false
	if g.wait(sweepTicks); g.ended(Expired) != 1 {
		t.Error("a subscription outlives its link")
	}
	if g.wait(lastingTicks); g.ended(Expired) != 2 {
		t.Error("a subscription that nobody renews lasts for ever")
	}
}

func TestQuietSubscriberRecoversFromDroppedUpdates(t *testing.T) {
	g := newLinkedGroup(t, 4)
	w := g.watch("k")
	var notices []letter
	for seat, r := range g.replicas {
		r.tamper = func(u *Update) []*Update {
			notices = append(notices, letter{seat, Lost(u.Frame(Header(g.cfg, seat))), u.Nonce})
			return nil
		}
	}
	g.slot(put("k", 1))
	g.wait(2 * renewTicks)
	for _, r := range g.replicas {
		r.tamper = nil
	}
	g.toClient = notices
	g.exchange()
	w.check(2)
}
