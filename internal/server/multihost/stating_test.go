package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// noticeGroup is a group 1 of four members, whose keyspace is a participant. A frame takes one tick.
type noticeGroup struct {
	*noticeRig              // the primary
	members    []*noticeRig // by turn
	inboxes    [4][]inbound
	stated     [4]int                  // Notify requests of each member
	repeated   int                     // messages that repeat notices
	delays     func(from, to int) bool // by turn: these Notify requests go to delayed
	delayed    []inbound
}

type inbound struct {
	from  int
	frame *wire.Frame
}

func newNoticeGroup(t *testing.T) *noticeGroup {
	g := &noticeGroup{delays: func(int, int) bool { return false }}
	for id := 4; id < 8; id++ {
		g.members = append(g.members, noticeMember(t, id, rigFounding(), there, here))
	}
	slices.SortFunc(g.members, func(a, b *noticeRig) int { return a.Replica(1).Host.Plane().Turn() - b.Replica(1).Host.Plane().Turn() })
	g.noticeRig = g.members[0]
	g.run(second / 2)
	return g
}

func (g *noticeGroup) run(ticks message.Ticks) {
	for range ticks {
		for turn, r := range g.members {
			r.round(func() {
				if r.NeedsSync() {
					r.Synced(uint64(len(r.log)))
				}
				for _, x := range g.inboxes[turn] {
					f, err := wire.Decode(x.frame.Raw())
					r.must(err)
					r.Receive(keyOf(x.from), f)
				}
			})
			g.inboxes[turn] = nil
		}
		for turn := range g.members {
			g.route(turn)
		}
	}
}

func (g *noticeGroup) route(from int) {
	r := g.members[from]
	for _, x := range r.sent {
		to := slices.IndexFunc(g.members, func(m *noticeRig) bool { return m.key == x.to })
		if to < 0 {
			p, _ := control.Decode(rigCluster, x.Frame)
			if m, ok := p.Body.(*control.Notices); ok && m.Repeat {
				g.repeated++
			}
			continue
		}
		notifies := g.relaysNotify(x.Frame)
		if notifies && to == (from+1)%len(g.members) {
			g.stated[from]++
		}
		if notifies && g.delays(from, to) {
			g.delayed = append(g.delayed, inbound{r.id, x.Frame})
		} else {
			g.inboxes[to] = append(g.inboxes[to], inbound{r.id, x.Frame})
		}
	}
	r.sent = nil
}

func (g *noticeGroup) relaysNotify(f *wire.Frame) bool {
	p, _ := control.Decode(rigCluster, f)
	relay, ok := p.Body.(*control.Relay)
	if !ok {
		return false
	}
	request, err := wire.Decode(relay.Request)
	return err == nil && g.Replica(1).notices.notifyIn(request) != nil
}

func (g *noticeGroup) broadcast(from int, f *wire.Frame) {
	for turn := range g.members {
		g.inboxes[turn] = append(g.inboxes[turn], inbound{from, f})
	}
}

// put has a client write a key that no part names.
func (g *noticeGroup) put() {
	g.broadcast(clientID, g.clientRequest(kv.Put{Key: []byte("other")}))
	g.run(1)
}

// begin prepares a new transaction's part, and lets the group become quiet.
func (g *noticeGroup) begin() {
	g.manifest.Deadline = g.clock.wall + 9000
	g.broadcast(clientID, g.clientRequest(kv.Prepare{Manifest: g.manifest.Encode(), Part: noticePart}))
	g.run(4 * lingerFor)
	g.expect(g.locked(), "the part is not prepared")
}

// commit has two members of the coordinator's group announce the decision.
func (g *noticeGroup) commit(urgent bool) { g.notify(twophase.CommitThen, urgent, 0, 1, 2, 3) }

// notify has two members of the other group send a notice to the members with these turns.
func (g *noticeGroup) notify(kind twophase.Kind, urgent bool, turns ...int) {
	notice := twophase.Notice{Link: twophase.Link{ID: g.manifest.ID(), From: there, To: here}, Kind: kind}
	for _, from := range []int{8, 9} {
		f := control.Packet{Group: 1, Body: &control.Notices{Sender: 2, Urgent: urgent, List: []twophase.Notice{notice}}}.Frame(rigCluster)
		for _, turn := range turns {
			g.inboxes[turn] = append(g.inboxes[turn], inbound{from, f})
		}
	}
}

func (g *noticeGroup) untilUnlocked() (took message.Ticks) {
	for ; g.locked() && took < 3*second; took++ {
		g.run(1)
	}
	return took
}

func TestWeakQuorumStatesNoticesAndOthersStepIn(t *testing.T) {
	g := newNoticeGroup(t)
	transact := func() message.Ticks {
		g.begin()
		g.stated = [4]int{}
		g.commit(false)
		took := g.untilUnlocked()
		g.run(second)
		return took
	}
	prompt := transact()
	g.expect(prompt < 2*lingerFor && g.stated == [4]int{1, 1, 0, 0}, "without a fault, the lock lasts %d ticks, and the members state %v", prompt, g.stated)
	for _, r := range g.members {
		g.expect(r.Replica(1).notices.due() == never, "I10: node %d still has a timer", r.id)
	}

	mute := g.members[1].Replica(1)
	mute.notices.stating.rate.next = never - 1
	took, delay := transact(), g.members[2].noticePace.standbyDelay()
	g.expect(took >= delay && took <= delay+prompt, "I22: with a silent member, the lock lasts %d ticks", took)
	mute.notices.stating.rate.next = never - 1
	took = transact()
	g.expect(took <= prompt, "the silent member delays the next transaction too, to %d ticks", took)

	g.run(eagerFor)
	g.expect(g.members[2].Replica(1).notices.standsBy(), "a member that has stepped in never stands by again")
}

func TestNotifyLingersOnlyInABusyGroupWithoutContention(t *testing.T) {
	g := newNoticeGroup(t)
	var prompt message.Ticks
	for _, x := range []struct {
		name          string
		before, after int // requests of clients
		urgent        bool
		delay         message.Ticks
	}{{name: "idle"}, {name: "one request", before: 1}, {name: "busy", before: 2, delay: lingerFor},
		{name: "a request follows", before: 2, after: 1, delay: 2}, {name: "contention", before: 2, urgent: true}} {
		g.begin()
		for range x.before {
			g.put()
		}
		g.run(lingerFor)
		g.commit(x.urgent)
		g.run(3)
		if x.after > 0 {
			g.put()
		}
		if x.name == "busy" {
			at := g.Replica(1).notices.due()
			g.expect(at < g.now+lingerFor, "at tick %d, a member with a lingering request sleeps until %d", g.now, at)
		}
		took := g.untilUnlocked()
		if prompt == 0 {
			prompt = took
		}
		g.expect(took+2 >= prompt+x.delay && took <= prompt+x.delay+1, "%s: the lock lasts %d ticks, and %d in an idle group", x.name, took, prompt)
		g.run(second / 2)
	}
}

func TestNotifyDoesNotLingerBehindItsBatch(t *testing.T) {
	g := newNoticeGroup(t)
	g.begin()
	g.delays = func(from, to int) bool { return from == 1 && to == 2 }
	g.commit(false)
	g.run(2)
	if len(g.delayed) != 1 {
		t.Fatalf("%d requests are delayed", len(g.delayed))
	}
	p, _ := control.Decode(rigCluster, g.delayed[0].frame)
	request, err := wire.Decode(p.Body.(*control.Relay).Request)
	g.must(err)
	backup := g.members[2].Replica(1)
	for end := g.now + lingerFor; !backup.Host.Plane().Misses(request.Digest()); g.run(1) {
		if g.now == end {
			t.Fatal("no batch names the request")
		}
	}
	backup.notices.linger.requests = [2]message.Ticks{g.now, g.now}
	g.members[2].deliver(g.delayed[0].from, g.delayed[0].frame)
	g.expect(!backup.Host.Plane().Misses(request.Digest()), "a backup holds back a request that its slot waits for")
}

func TestMemberStandsByForAFullBatchToo(t *testing.T) {
	for turn, r := range newNoticeGroup(t).members {
		x := &r.Replica(1).notices.stating
		x.ready = slices.Repeat([]readyLink{{since: r.clock.now}}, fullBatch)
		due := r.Replica(1).notices.statingDue() <= r.clock.now
		r.expect(due == (turn < 2), "I10: a full batch is due at the member with turn %d: %t", turn, due)
	}
}

func TestSlowNotifyLengthensTheInterval(t *testing.T) {
	g := newNoticeGroup(t)
	g.begin()
	before := g.members[1].noticePace.interval()
	g.delays = func(from, _ int) bool { return from == 1 }
	g.commit(false)
	g.run(second / 4)
	g.delays = func(int, int) bool { return false }
	g.inboxes[0] = append(g.inboxes[0], g.delayed...)
	g.run(second)
	after := g.members[1].noticePace.interval()
	g.expect(!g.locked() && after > before, "the interval was %d ticks, and is %d", before, after)
}
