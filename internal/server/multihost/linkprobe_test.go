package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

func keysOf(ids ...int) (keys []auth.PublicKey) {
	for _, id := range ids {
		keys = append(keys, keyOf(id))
	}
	return keys
}

// answerProbe has some nodes answer a link probe of the present tick.
func (r *rig) answerProbe(ids ...int) {
	f := control.Packet{Nonce: linkProbeNonce | uint64(r.now), Body: &control.Hello{Version: r.dir.Version}}.Frame(rigCluster)
	for _, id := range ids {
		r.deliver(id, f)
	}
}

func TestOnlyAFreshAnswerShowsALink(t *testing.T) {
	r := runningRig(t, 4)
	expect := func(when string, ids ...int) {
		t.Helper()
		r.tell(clientID, 1, &control.GetUnreached{WithinMillis: 100})
		got := sentTo[*control.Unreached](r, clientID)[0].Members
		r.expect(slices.Equal(got, keysOf(ids...)), "%s, it misses %d members, want %v", when, len(got), ids)
	}
	expect("at first", 5, 6, 7)
	r.answerProbe(5, 8)
	r.tell(6, 0, &control.Hello{})
	r.deliver(7, control.Packet{Nonce: linkProbeNonce | uint64(r.now), Body: &control.Hello{Probe: true}}.Frame(rigCluster))
	expect("after one answer", 6, 7)
	r.stall()
	expect("later", 5, 6, 7)
}

func TestClientsCannotMultiplyLinkProbes(t *testing.T) {
	r := runningRig(t, 0, 0, 1, 2, 4) // groups 0 and 1 share nodes 0 to 2
	for range 2 {
		r.stall()
		r.round(func() {
			r.sent = nil
			for i := range uint64(100) {
				r.Receive(keyOf(clientID), control.Packet{Group: i % 2, Body: &control.GetUnreached{}}.Frame(rigCluster))
			}
			for peer := 1; peer <= 4; peer++ {
				probes := len(sentTo[*control.Hello](r, peer))
				r.expect(probes == 1, "100 questions about two groups caused %d probes of node %d", probes, peer)
			}
		})
	}
}

func TestOneWitnessDoesNotEndTheWaitForALink(t *testing.T) {
	r := runningRig(t, 4)
	r.AwaitLinks()
	r.answerProbe(5, 6)
	report := func(witnesses ...int) {
		r.now += absentAfter
		for _, id := range witnesses {
			r.tell(id, 1, &control.Unreached{Members: keysOf(7, 7)})
		}
	}
	report(5, 6, 8, clientID)
	r.tell(6, 1, &control.Unreached{})
	report(5, 6, 8, clientID)
	r.expect(slices.Equal(r.AwaitedLinks(), keysOf(7)), "it does not wait, although only one member has kept missing node 7")
	report(6)
	r.expect(r.AwaitedLinks() == nil, "it waits for a node that f+1 members miss")
	report()
	r.stall()
	r.tell(6, 1, &control.Unreached{})
	r.expect(r.AwaitedLinks() == nil, "a member has made a ready node wait again")
}

// A member that has left a group, or lies, may report on one that the node does not host.
func TestReportsOnOtherGroupsDoNotEndTheWaitForALink(t *testing.T) {
	r := runningRig(t, 4)
	r.AwaitLinks()
	r.answerProbe(5, 6)
	for range 2 {
		r.now += absentAfter
		r.tell(5, 99, &control.Unreached{Members: keysOf(7, 7)})
		r.tell(6, 99, &control.Unreached{Members: keysOf(7, 7)})
	}
	r.expect(slices.Equal(r.AwaitedLinks(), keysOf(7)), "it does not wait for node 7")
}
