package health

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Why an item with valid signatures is no proof.
const (
	keyRetired = "a key that it relies on has been retired since, and whoever obtains a retired key can forge such an item"
	notShown   = "its holders show it only to an operator's key, or its group no longer exists"
)

// accusation is all that the other nodes keep against one node.
type accusation struct {
	first     control.Accusation // the strongest item
	witnesses []int              // ascending
	proven    bool               // an item verifies, under keys that are all current
	attested  bool               // f+1 members of one group, none of them convicted, say that they verified an item while the key was current
	items     []Exhibit
}

// askAccusations queries every node, and verifies the answers. The result is by ascending node. It
// omits what rests on nothing but the word of f nodes or fewer.
func askAccusations(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, timeout time.Duration) []accusation {
	if s.Version == 0 {
		return nil
	}
	listed := func(id int) bool { return s.Nodes[id].State != directory.Removed && !s.Nodes[id].Destroyed() }
	answers := askNodes[control.Accusations](ctx, conn, s, listed, timeout, &control.GetAccusations{})
	histories := map[uint64]admin.History{}
	ctx, cancel := sshagent.WithTimeout(ctx, 2*timeout)
	defer cancel()
	return weigh(s, answers, func(group uint64) admin.History {
		if histories[group] == nil && s.Group(group) != nil {
			histories[group] = conn.History(ctx, group)
		}
		return histories[group]
	})
}

// weigh judges the answers, which are by the ID of their holder. history returns nil for a group
// that no longer exists.
func weigh(s *directory.Snapshot, answers map[int]control.Accusations, history func(group uint64) admin.History) (all []accusation) {
	byAccused := map[int]map[int]control.Accusation{}
	for holder, answer := range answers {
		for _, a := range answer.List {
			if n := s.Node(a.Node); n == nil || n.State == directory.Removed || a.Node == holder || a.Ended(s) || a.Group >= s.Head.NextGroup {
				continue
			}
			if byAccused[a.Node] == nil {
				byAccused[a.Node] = map[int]control.Accusation{}
			}
			a.Time = min(max(a.Time, 0), time.Now().UnixMilli()) // JSON cannot express every year
			byAccused[a.Node][holder] = a
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byAccused)) {
		if x := weighOne(s, byAccused[id], history); len(x.items) > 0 {
			all = append(all, x)
		}
	}
	return all
}

func weighOne(s *directory.Snapshot, claims map[int]control.Accusation, history func(group uint64) admin.History) (x accusation) {
	x.witnesses = slices.Sorted(maps.Keys(claims))
	vouching := slices.DeleteFunc(slices.Clone(x.witnesses), func(id int) bool { return claims[id].Late || s.Convicted(id) })
	var unverified []Exhibit
	several := false // more than f nodes vouch for an item of a group that no longer exists
	for _, holder := range x.witnesses {
		a := claims[holder]
		seats := slices.Repeat([]int{-1}, a.Seat+1)
		seats[a.Seat] = a.Node
		item := Exhibit{Exhibit: client.Exhibit{EvidenceRef: message.EvidenceRef{ID: a.ID, Charge: a.Charge, Culprit: a.Seat}},
			Roster: admin.NewRoster(&message.Config{Group: a.Group}, seats), Keepers: []int{holder}, Doubt: notShown}
		if at := history(a.Group); at == nil {
			several, x.attested = len(vouching) >= quorum.Size(s.Head.GroupSize).Weak(), x.attested || shareAGroup(s, vouching)
		} else {
			then, ok := at(a.Epoch)
			if !ok || then.Node(a.Seat) != a.Node {
				continue
			}
			size := max(then.Config.Size(), s.Group(a.Group).Seats.Size()) // a group that has grown tolerates more liars than it did
			x.attested = x.attested || then.Count(vouching) >= size.Weak()
			if e, err := message.DecodeEvidence(a.Proof); err == nil && e.Ref() == item.EvidenceRef && e.Frames[0].Epoch == a.Epoch &&
				message.NewOpener(then.Config, auth.Ed25519{}).Verify(e) == nil {
				item.Item, item.Roster, item.Doubt = e, then, doubt(s, then, e)
			}
		}
		if len(x.items) == 0 || item.Proven() && !x.proven {
			x.first = a
		}
		x.proven = x.proven || item.Proven()
		if item.Item != nil {
			x.items = merge(x.items, item)
		} else {
			unverified = merge(unverified, item)
		}
	}
	if (x.attested || several) && len(x.items) == 0 {
		x.items = unverified
	}
	return x
}

// shareAGroup reports whether f+1 of some nodes are members of one group, so that one of them is correct.
// Their number alone says nothing, because every group may have its own liars.
func shareAGroup(s *directory.Snapshot, ids []int) bool {
	return slices.ContainsFunc(s.LiveGroups(), func(g *directory.Group) bool {
		members := slices.DeleteFunc(slices.Clone(ids), func(id int) bool { return !slices.Contains(g.Seats.Nodes, id) })
		return len(members) >= g.Seats.Size().Weak()
	})
}

// doubt returns why an item whose signatures are valid is no proof, or "".
func doubt(s *directory.Snapshot, then admin.Roster, e *message.Evidence) string {
	for _, seat := range admin.Signers(e) {
		if n := s.Node(then.Node(seat)); n == nil || n.Key != then.Config.Members[seat] || n.Destroyed() || n.State == directory.Removed {
			return keyRetired
		}
	}
	return ""
}

// merge adds an item to a list, or its keepers to the same item in the list.
func merge(items []Exhibit, x Exhibit) []Exhibit {
	at := slices.IndexFunc(items, func(other Exhibit) bool { return other.ID == x.ID })
	if at < 0 {
		return append(items, x)
	}
	if items[at].Item == nil || x.Proven() && !items[at].Proven() {
		items[at], x = x, items[at]
	}
	items[at].Keepers = slices.Concat(items[at].Keepers, x.holders())
	return items
}

// holders returns the IDs of the nodes that hold the item, ascending.
func (x *Exhibit) holders() []int {
	ids := slices.Clone(x.Keepers)
	for _, seat := range x.Seen {
		ids = append(ids, x.Roster.Node(seat))
	}
	slices.Sort(ids)
	return slices.CompactFunc(ids, func(a, b int) bool { return a == b && a >= 0 })
}
