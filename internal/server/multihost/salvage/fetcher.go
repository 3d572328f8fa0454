package salvage

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// source is a certified state and the survivors that are asked for it.
type source struct {
	Point
	holders []int
	damaged bool // none has all of it
}

// fetcher copies the state of a source into a store. It is a learner or a *host.Combiner.
type fetcher interface {
	Tick(now message.Ticks) (done bool, err error)
	Receive(seat int, f *wire.Frame) bool
	Transfers() host.TransferStats
	Awaits(holder int) bool // whether that one is to blame for a stall
	Close()
}

// sourcesOf returns the ways to get a certified state from valid offers, the newest state first.
func sourcesOf(logs *Logs, offers []*download) (sources []source) {
	for _, p := range logs.Points() {
		var whole, all []int
		named := false
		for _, d := range offers {
			if d.offer.Holds == uint64(p.Seq) {
				whole = append(whole, d.node)
			}
			slot, fragments := d.offer.fragments()
			if fragments || d.offer.Holds > 0 {
				all = append(all, d.node)
			}
			named = named || slot == p.Seq
		}
		if whole != nil {
			sources = append(sources, source{Point: p, holders: whole})
		} else if named {
			sources = append(sources, source{Point: p, holders: all, damaged: true})
		}
	}
	return sources
}

func (s source) open(store Store, out host.Outbox, boot uint64) (fetcher, error) {
	o := host.Options{Config: s.Epoch.Config, Store: store, Outbox: out}
	if s.damaged {
		c, err := host.OpenCombiner(o, s.Root, len(s.holders), boot)
		if err != nil {
			return nil, err
		}
		return c, nil
	}
	l, err := host.OpenLearner(o, boot)
	if err != nil {
		return nil, err
	}
	l.Fetch(&message.Stable{Checkpoint: s.Checkpoint})
	return learner{l, store}, nil
}

// learner is a host.Learner that flushes its own store.
type learner struct {
	*host.Learner
	store Store
}

// Awaits implements fetcher. Each holder could send all that is missing.
func (learner) Awaits(int) bool { return true }

// Tick implements fetcher.
func (l learner) Tick(now message.Ticks) (done bool, err error) {
	l.Learner.Tick(now)
	if l.NeedsFlush() {
		applied, err := l.store.Flush()
		if err != nil {
			return false, err
		}
		l.Flushed(applied)
	}
	return l.Held().Seq != 0, l.Err()
}
