package health

import (
	"encoding/json"
	"math"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// equivocation returns an item against seat 2 of group 0, which a key has signed.
func equivocation(cluster wire.Digest, key int) *message.Evidence {
	e := &message.Evidence{Charge: message.ChargeEquivocation, Culprit: 2}
	for batch := range byte(2) {
		var vote wire.Writer
		vote.U64(1)
		vote.U64(5)
		vote.Raw(append([]byte{batch + 1}, make([]byte, 31)...))
		e.Frames = append(e.Frames, wire.EncodeSigned(wire.Header{Kind: uint8(message.KindPrepare), Cluster: cluster, Author: 2}, vote.B, directorytest.Signer(key).Sign))
	}
	if a, b := e.Frames[0].Digest(), e.Frames[1].Digest(); string(a[:]) > string(b[:]) {
		e.Frames[0], e.Frames[1] = e.Frames[1], e.Frames[0]
	}
	return e
}

// twoGroups has nodes 0 to 3 in group 0, and nodes 4 to 7 in group 2. Group 1 no longer exists.
func twoGroups() *directory.Snapshot {
	s := &directory.Snapshot{Version: 2, Head: &directory.Head{GroupSize: 4, NextGroup: 3, NextNode: 8}, Policy: &directory.Policy{}, Groups: make([]*directory.Group, 3)}
	for i, group := range []uint64{0, 2} {
		g := &directory.Group{ID: group}
		g.Seats.Members = directorytest.NewGroup(wire.Digest{}, 4*i).Epoch.Members
		g.Origin.Members = g.Seats.Members
		for seat, member := range g.Seats.Members.Nodes {
			g.Seats.Nodes = append(g.Seats.Nodes, 4*i+seat)
			n := &directory.Node{ID: 4*i + seat}
			n.Node, n.Groups = member, []uint64{group}
			s.Nodes = append(s.Nodes, n)
		}
		s.Groups[group] = g
	}
	return s
}

// Node 2 is accused.
func TestWhoIsBelieved(t *testing.T) {
	const hour = 3_600_000
	cfg := directorytest.NewGroup(wire.Digest{}, 0).Epoch.Config
	history := func(uint64) admin.History {
		return func(epoch uint64) (admin.Roster, bool) { return admin.NewRoster(cfg, []int{0, 1, 2, 3}), epoch == 0 }
	}
	rotate := func(n *directory.Node) {
		n.Key, n.KeySince, n.Renewals = directorytest.Signer(50).Public(), hour, 2*hour
	}
	for name, c := range map[string]struct {
		holders []int
		signer  int
		late    bool
		change  func(*directory.Node)
		want    string
	}{
		"one holder of a proof":         {[]int{5}, 2, false, nil, Proven},
		"a forgery":                     {[]int{1}, 1, false, nil, ""},
		"a retired key, and one holder": {[]int{1}, 2, false, rotate, Alleged},
		"f+1 members":                   {[]int{0, 1}, 2, false, rotate, Attested},
		"f+1 that came too late":        {[]int{0, 1}, 2, true, rotate, Alleged},
		"liars of other groups":         {[]int{1, 4, 5}, 2, false, rotate, Alleged},
		"the accused as a witness":      {[]int{1, 2}, 2, false, rotate, Alleged},
		"replaced":                      {[]int{0, 1, 3}, 2, false, func(n *directory.Node) { n.Key, n.KeySince = directorytest.Signer(50).Public(), hour }, ""},
		"removed":                       {[]int{0, 1, 3}, 2, false, func(n *directory.Node) { n.State = directory.Removed }, ""},
	} {
		s := twoGroups()
		e, answers := equivocation(wire.Digest{}, c.signer), map[int]control.Accusations{}
		for _, id := range c.holders {
			answers[id] = control.Accusations{List: []control.Accusation{
				{Node: 2, Seat: 2, Charge: e.Charge, ID: e.ID(), Late: c.late, Proof: e.Encode(), Version: 1, Key: s.Nodes[2].Key}}}
		}
		if c.change != nil {
			c.change(s.Nodes[2])
		}
		got := ""
		for _, l := range liarsOf(s, removalsNow(s), weigh(s, answers, history)) {
			got += l.Standing
		}
		if got != c.want {
			t.Errorf("%s: the node is %q, want %q", name, got, c.want)
		}
	}
}

// The holders accuse node 2 without any item, of a lie in a group and at a time of their choice.
func TestLiarsCannotAttest(t *testing.T) {
	for name, c := range map[string]struct {
		group     uint64
		then      []int // that group's members in the epoch that they name
		holders   []int
		convicted bool // the first holder is
		want      string
	}{
		"f+1 members":                      {0, []int{0, 1, 2, 3}, []int{0, 1}, false, Attested},
		"a liar and its convicted partner": {0, []int{5, 1, 2, 3}, []int{5, 1}, true, ""},
		"a founder of a small group":       {0, []int{0, 1, 2}, []int{1}, false, ""},
		"the wrong seat":                   {0, []int{0, 1, 3, 2}, []int{0, 1}, false, ""},
		"one liar, and a former group":     {1, nil, []int{1}, false, ""},
		"a liar from each group":           {1, nil, []int{1, 5}, false, Alleged},
		"f+1 members of another group":     {1, nil, []int{4, 5}, false, Attested},
		"a group that never was":           {3, nil, []int{4, 5}, false, ""},
	} {
		s, answers := twoGroups(), map[int]control.Accusations{}
		if c.convicted {
			s = directorytest.Convicted(s, c.holders[0], message.ChargeEquivocation, 2)
		}
		for _, id := range c.holders {
			answers[id] = control.Accusations{List: []control.Accusation{{Node: 2, Seat: 2, Group: c.group, Charge: message.ChargeEquivocation, Time: math.MaxInt64, Version: math.MaxUint64}}}
		}
		liars, got := liarsOf(s, removalsNow(s), weigh(s, answers, func(uint64) admin.History {
			if c.then == nil {
				return nil
			}
			return func(uint64) (admin.Roster, bool) {
				return admin.NewRoster(&message.Config{Members: make([]auth.PublicKey, len(c.then))}, c.then), true
			}
		})), ""
		for _, l := range liars {
			if l.Node == 2 {
				got = l.Standing
			}
		}
		if _, err := json.Marshal(liars); got != c.want || err != nil {
			t.Errorf("%s: the node is %q, want %q; %v", name, got, c.want, err)
		}
	}
}
