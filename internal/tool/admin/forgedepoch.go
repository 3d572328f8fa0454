package admin

import (
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A signature does not cover the members of its epoch. Under other members, another primary or another first
// state, a correct node's message is invalid. An evidence file brings its own history of the group, and
// whoever obtains retired keys can sign such a history. For example, the keys that a group had a year ago
// close its epoch 0 with the members in another order, and a true pre-prepare of epoch 1 then seems to come from a backup.
//
// Each list of members has the digest of the one before, and the primaries follow from these lists. So the list
// that the reader's directory records vouches for all earlier ones, but not for the first state of an epoch.

var errForgeableEpoch = errors.New("the message is invalid only under the history of the group that the file gives, and retired keys could have forged that history; " +
	"give --dir the public files that `tagma evidence export` saved with it")

// restsOnMembers reports whether an item accuses a message that could be valid in another history.
func restsOnMembers(e *message.Evidence) bool {
	return e.Charge == message.ChargeInvalid || e.Charge == message.ChargeNewView || e.Charge == message.ChargeBatch
}

// restsOnFirstState reports whether an item has a view-change without a stable certificate,
// which stands for the first state of its epoch.
func restsOnFirstState(e *message.Evidence) bool {
	return slices.ContainsFunc(e.Frames, func(f *wire.Frame) bool {
		r := wire.NewReader(f.Body)
		_, signatures := r.U64(), r.U16() // read by hand, because the rest may not decode
		return message.Kind(f.Kind) == message.KindViewChange && signatures == 0
	})
}

// provenEpoch reports whether retired keys cannot have forged what an item needs of its epoch. file is
// the directory that came with the item, and history is that of the item's group according to the same file.
func provenEpoch(known, file *directory.Copy, history *directory.Epoch, e *message.Evidence) bool {
	if extends(known, file) {
		known = file
	}
	epoch := history.Config.At(e.Frames[0].Epoch)
	if epoch.Group == 0 { // the reader has all of its history
		return sameEpoch(known.Epoch.Config.At(epoch.Epoch), epoch)
	}
	g := known.Group(epoch.Group)
	if g == nil || !sameEpoch(g.Origin.Epoch(known.Epoch.Config, g.ID).Config, epoch.At(0)) {
		return false
	}
	if restsOnFirstState(e) && epoch.Before != nil && couldBeClosedByForgers(known, epoch.Before) {
		return false
	}
	for recorded := lastRecordedEpoch(g, history.Chain); epoch.Epoch > recorded; epoch = epoch.Before {
		if couldBeClosedByForgers(known, epoch.Before) {
			return false
		}
	}
	return true
}

// lastRecordedEpoch returns the last epoch of a chain whose members have a digest that the directory records, or 0.
func lastRecordedEpoch(g *directory.Group, chain []*message.Closing) uint64 {
	now := g.Seats.Members
	for age, digest := range []wire.Digest{now.Digest(), now.Previous} {
		if epoch := now.Epoch - uint64(age); 0 < epoch && epoch <= uint64(len(chain)) && sha256.Sum256(chain[epoch-1].Next) == digest {
			return epoch
		}
	}
	return 0
}

func sameEpoch(a, b *message.Config) bool {
	return a != nil && a.Epoch == b.Epoch && a.Offset == b.Offset && a.Base == b.Base && slices.Equal(a.Members, b.Members)
}

// couldBeClosedByForgers reports whether f liars would reach a quorum with those keys of an epoch that no node has now.
func couldBeClosedByForgers(known *directory.Copy, epoch *message.Config) bool {
	forgers := epoch.Size().F()
	for _, key := range epoch.Members {
		if use := known.Key(key); use.Retired || use.Role != directory.NodeKey {
			forgers++
		}
	}
	return forgers >= epoch.Size().Quorum()
}
