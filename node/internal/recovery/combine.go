package recovery

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// damage is what combine has found of one replica's store. It is zero if the store is intact.
type damage struct {
	remnants []*workcopy.Remnant // at most two, newest first
	repaired bool
	lost     *host.LostError // what has prevented that
}

// slot returns that of the state which the damaged store had saved, or 0.
func (d *damage) slot() message.Seq {
	if len(d.remnants) == 0 {
		return 0
	}
	return d.remnants[0].Slot
}

// reopen opens the remnants again after combine.
func (d *damage) reopen() (err error) {
	for _, remnant := range d.remnants {
		err = errors.Join(err, remnant.Open())
	}
	return err
}

func closeRemnants(replicas []*replica) {
	for _, r := range replicas {
		for _, remnant := range r.damage.remnants {
			remnant.Close()
		}
	}
}

// combine opens the stores of one group's replicas, and completes each damaged one with items from
// all the others. One that stays incomplete is left empty, and only its log counts. This comes before any
// log is replayed, which would overwrite items. next is the operator's next step after an error.
func combine(replicas []*replica, next string) error {
	defer closeRemnants(replicas)
	for _, r := range replicas {
		err := r.store.OpenOrReset()
		if err == nil {
			r.damage.remnants, err = r.store.OpenRemnants(r.store.DamagedOrigins())
		}
		if err != nil {
			return r.unusable(err, next)
		}
	}
	for progress := true; progress; { // a repaired tree leads to nodes that were out of reach
		progress = false
		for _, r := range replicas {
			if r.damage.slot() == 0 || r.damage.repaired {
				continue
			}
			if err := r.repair(replicas); err != nil {
				return r.unusable(err, next)
			}
			progress = progress || r.damage.repaired
		}
	}
	return nil
}

// repair tries to complete the replica's newest remnant.
func (r *replica) repair(replicas []*replica) error {
	own, o := r.damage.remnants[0], r.store.Options
	var others []host.Store
	for _, other := range replicas {
		for _, remnant := range other.damage.remnants {
			if remnant != own && remnant.Rows != nil {
				others = append(others, remnant.Rows)
			}
		}
		others = append(others, other.store.Rows)
	}
	o.Store, r.damage.lost = own.Rows, nil
	if m, ok := o.Machine.(kv.Machine); ok && r.store.Check.Refusal() == nil {
		o.Changes = m.ChangeSource() // it names lost keys
	}
	err := contained(func() error { return host.Combine(o, workcopy.ReplayOf(r.records), others) })
	switch {
	case err == nil:
		r.damage.repaired = true
		return r.store.Adopt(own)
	case own.Rows.Err() != nil && unsound(err):
		own.Close() // or it would fail the repairs of the others too
		r.damage.remnants = r.damage.remnants[1:]
		return nil
	case errors.As(err, &r.damage.lost), unsound(err):
		return nil
	}
	return err
}

// losses names the items for lack of which a state after the recovered slot is lost. s may be nil.
func losses(replicas []*replica, s *workcopy.State) (sentences []string) {
	for _, r := range replicas {
		if d := r.damage; d.lost != nil && (s == nil || d.slot() > s.Parts[0].State.Seq) {
			sentences = append(sentences, fmt.Sprintf("the state of slot %d in %s is damaged, and %v%s", d.slot(), r.store.Origin, d.lost, d.lost.Names))
		}
	}
	return sentences
}

// because returns the first of some losses as the end of a sentence, or "".
func because(losses []string) string {
	if len(losses) == 0 {
		return ""
	}
	return ": " + losses[0]
}

// noState is the error if nothing of group 0 can be recovered.
func (c *stoppedCluster) noState(losses []string) error {
	if len(losses) == 0 {
		return errNoSurvivors
	}
	next := "give the directories of more nodes, even damaged or outdated ones, or restore a backup with `tagma restore`"
	if !c.acceptDamage {
		next += "; to keep all other data instead, use `tagma recover quorum` and " + acceptDamage
	}
	return advice.Refuse(next, "none of the given nodes has a complete state%s", because(losses))
}

// onlyDamaged reports whether a damaged store had saved a slot that no intact replica reaches.
func onlyDamaged(replicas []*replica) bool {
	return slices.ContainsFunc(replicas, func(r *replica) bool {
		return r.damage.slot() > 0 && !slices.ContainsFunc(replicas, func(x *replica) bool { return !x.damage.repaired && x.report.Executed >= r.damage.slot() })
	})
}
