package admin

import (
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/pbft"
)

// A signature does not cover the members of its epoch. Under other members, another primary or another first
// state, a correct node's message is invalid. An evidence file brings its own history of the group, and
// whoever obtains retired keys can sign such a history. For example, the keys that a group had a year ago
// close its epoch 0 with the members in another order, and a true pre-prepare of epoch 1 then seems to come from a backup.

var errForgeableEpoch = errors.New("the message is invalid only under the history of the group that the file gives, and retired keys could have forged that history; " +
	"give --dir the public files that `tagma evidence export` saved with it")

// restsOnMembers reports whether an item accuses a message that could be valid in another history.
func restsOnMembers(e *pbft.Evidence) bool {
	return e.Charge == pbft.ChargeInvalid || e.Charge == pbft.ChargeNewView || e.Charge == pbft.ChargeBatch
}

// provenEpoch reports whether retired keys cannot have forged an epoch, which follows from the directory of a file.
func provenEpoch(known, file *directory.Copy, epoch *pbft.Config) bool {
	if extends(known, file) {
		known = file
	}
	if epoch.Group == 0 { // the reader has all of its history
		return sameEpoch(known.Epoch.Config.At(epoch.Epoch), epoch)
	}
	g := known.Group(epoch.Group)
	if g == nil {
		return false
	}
	recorded := g.Seats.Members.Epoch == epoch.Epoch && g.Offset == epoch.Offset && slices.Equal(g.Seats.Members.Keys(), epoch.Members)
	for ; epoch.Before != nil; epoch = epoch.Before {
		if couldBeClosedByForgers(known, epoch.Before) {
			return false
		} else if recorded { // only its first state was in question
			return true
		}
	}
	return sameEpoch(g.Origin.Epoch(known.Epoch.Config, g.ID).Config, epoch)
}

func sameEpoch(a, b *pbft.Config) bool {
	return a != nil && a.Epoch == b.Epoch && a.Offset == b.Offset && a.Base == b.Base && slices.Equal(a.Members, b.Members)
}

// couldBeClosedByForgers reports whether f liars would reach a quorum with those keys of an epoch that no node has now.
func couldBeClosedByForgers(known *directory.Copy, epoch *pbft.Config) bool {
	forgers := epoch.Size().F()
	for _, key := range epoch.Members {
		if use := known.Key(key); use.Retired || use.Role != directory.NodeKey {
			forgers++
		}
	}
	return forgers >= epoch.Size().Quorum()
}
