package group

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/machine"
)

// Share is what one group starts with in a cluster that is rebuilt from all its groups' states.
type Share struct {
	Group   uint64
	Ranges  directory.Ranges
	Claims  []Claim          // disjoint
	Missing directory.Ranges // those of Ranges that no state has
	// AsIs says that the group's own state has these ranges and no rows of others.
	AsIs bool
}

// Claim names the state from which some ranges come.
type Claim struct {
	From   uint64 // its group
	Ranges directory.Ranges
}

// Divide gives every position of the hash space to one of a directory's groups, which it
// returns in ascending order. The states, at most one for each group, were recovered
// separately, so the directory may lag behind them, and after a loss they may lag behind
// each other. Each range stays with the state that has served it last [I12]. A range
// that none serves was being handed over, and returns to the source.
func Divide(s *directory.Snapshot, states []*State) (shares []Share) {
	states = slices.SortedFunc(slices.Values(states), func(a, b *State) int {
		return cmp.Or(cmp.Compare(b.Status.Move, a.Status.Move), cmp.Compare(b.precedence(), a.precedence()), cmp.Compare(a.Group, b.Group))
	})
	var claims []Claim
	open := directory.Everything()
	for _, part := range []func(*State) spans{func(x *State) spans { return x.spans }, (*State).whole} {
		for _, x := range states {
			if taken := intersect(part(x).ranges(), open); len(taken) > 0 {
				claims, open = append(claims, Claim{x.Group, taken}), open.Without(taken)
			}
		}
	}
	for _, g := range s.LiveGroups() {
		share := Share{Group: g.ID, Missing: intersect(g.Ranges, open)}
		share.Ranges = share.Missing
		for _, c := range claims {
			if s.Group(c.From) == nil { // a group that is newer than the directory
				c.Ranges = intersect(c.Ranges, g.Ranges)
			} else if c.From != g.ID {
				continue
			}
			if len(c.Ranges) > 0 {
				share.Claims, share.Ranges = append(share.Claims, c), share.Ranges.Union(c.Ranges)
			}
		}
		share.AsIs = slices.ContainsFunc(states, func(x *State) bool {
			return x.Group == g.ID && x.Status.Phase == directory.Clean && slices.Equal(x.Served(), share.Ranges)
		})
		shares = append(shares, share)
	}
	return shares
}

// precedence orders the two states of one move. A source that still sends is older than a
// target that serves, and one that has sealed comes before a target that waits to.
func (s *State) precedence() int {
	switch s.Status.Phase {
	case directory.Sending, directory.Arrived:
		return 0
	}
	return 1
}

func intersect(a, b directory.Ranges) directory.Ranges { return a.Without(a.Without(b)) }

// Base collects the share's first state. open returns the recovered state of a group, which
// must stay readable until the base is written. Group 0 keeps the old directory's rows,
// against which its members check the new genesis.
func (x *Share) Base(open func(group uint64) (*State, *Env, error)) (*Base, error) {
	b := &Base{Ranges: x.Ranges}
	for _, c := range x.Claims {
		s, e, err := open(c.From)
		if err != nil {
			return nil, err
		}
		b.Missing = c.Ranges
		b.Take(s, e)
	}
	if b.Missing = x.Missing; x.Group != 0 {
		return b, nil
	}
	_, e, err := open(0)
	if err == nil {
		b.Time, b.directory = max(b.Time, e.Time), e.Control
	}
	return b, err
}

// copyDirectory copies what group 0 keeps besides its control state. from may be nil.
func copyDirectory(to, from machine.Rows) {
	if from != nil {
		from.Scan([]byte{directory.FirstKey}, nil, func(key, value []byte) bool {
			to.Set(bytes.Clone(key), bytes.Clone(value))
			return true
		})
	}
}
