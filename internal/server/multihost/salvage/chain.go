package salvage

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
)

// Fork names two logs with different closings of the same epoch. Both closings verify, and correct members sign
// only one, so the other is forged.
type Fork struct {
	Logs  [2]int // their indexes, ascending
	Epoch uint64
}

// chain is the verified epochs of one log, indexed by their number.
type chain []*directory.Epoch

// chooseChain returns the longest chain that does not contradict the recorded members, which may be nil. It also
// returns a Fork if another chain departs from that one, and could be the true one.
func chooseChain(first *directory.Epoch, recorded *placement.Configuration, logs []Log, v auth.Verifier) (chain, *Fork) {
	chains, longest, owner := make([]chain, len(logs)), chain{first}, 0
	for i, log := range logs {
		if own := follow(first, log, v); !own.contradicts(recorded) {
			chains[i] = own
		}
		if len(chains[i]) > len(longest) {
			longest, owner = chains[i], i
		}
	}
	for i, own := range chains {
		for at, e := range own {
			sameMembers := e.Members.Digest() == longest[at].Members.Digest()
			if exposedAsForgery := !sameMembers && longest.confirmed(at, recorded); exposedAsForgery {
				break
			}
			if sameClosing := sameMembers && e.Config.Base == longest[at].Config.Base; !sameClosing {
				return longest, &Fork{[2]int{min(i, owner), max(i, owner)}, uint64(at - 1)}
			}
		}
	}
	return longest, nil
}

// follow returns a log's chain as far as it verifies.
func follow(first *directory.Epoch, log Log, v auth.Verifier) chain {
	c := chain{first}
	for i := range log.Closings {
		next := c[i].Follow(directory.Closings{First: uint64(i), List: log.Closings[i : i+1]}, v)
		if next.Config == c[i].Config {
			break
		}
		c = append(c, next)
	}
	return c
}

// checkable reports whether the recorded members say anything about the chain. Members include the digest of those
// before them, so it is enough that the chain reaches the epoch before the recorded one.
func (c chain) checkable(recorded *placement.Configuration) bool {
	return recorded != nil && recorded.Epoch > 0 && uint64(len(c)) >= recorded.Epoch
}

// contradicts reports whether the chain cannot lead to the recorded members.
func (c chain) contradicts(recorded *placement.Configuration) bool {
	switch {
	case !c.checkable(recorded):
		return false
	case uint64(len(c)) == recorded.Epoch:
		return c[recorded.Epoch-1].Members.Digest() != recorded.Previous
	}
	return c[recorded.Epoch].Members.Digest() != recorded.Digest()
}

// confirmed reports whether the recorded members, which the chain does not contradict, prove its members of an epoch.
func (c chain) confirmed(epoch int, recorded *placement.Configuration) bool {
	return c.checkable(recorded) && uint64(epoch) <= recorded.Epoch
}
