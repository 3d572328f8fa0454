package client

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Exhibit is an item of evidence that replicas say they hold.
type Exhibit struct {
	message.EvidenceRef
	Seen []int // replicas that say so, ascending
	// Item is what one of them showed; nil if none did. An item of a signed
	// charge has been verified here.
	Item *message.Evidence
}

// showTime is what a replica has to show what it was asked for; one that takes
// longer is not asked again.
const showTime = time.Second

// Proven reports whether the item convinces whoever knows the members' keys.
func (x *Exhibit) Proven() bool { return x.Item != nil && x.Charge.Signed() }

// Evidence gathers what the reports name, by accused, charge and id, and asks
// for each item until a replica shows it or ctx ends. No replica can make up a
// proven item, keep one back that another shows, or send more than it may hold.
func (p ControlPlane) Evidence(ctx context.Context, probes []Probe) []Exhibit {
	cfg := p.Client.Config()
	if len(gather(probes)) > 0 {
		cfg = p.History(ctx).Config
	}
	return p.EvidenceWith(ctx, cfg, probes)
}

// EvidenceWith is Evidence with a configuration that may include more earlier epochs.
func (p ControlPlane) EvidenceWith(ctx context.Context, cfg *message.Config, probes []Probe) []Exhibit {
	c, all := p.Client, gather(probes)
	opener := message.NewOpener(cfg, auth.Ed25519{})
	room := make([]int, quorum.MaxN) // bytes that a replica may still show; 0: it is not asked again
	for id := range room {
		room[id] = message.MaxBook
	}
	for round := 0; ; round++ {
		wanted, asks := assignItems(all, room, round)
		if !asks || ctx.Err() != nil {
			return all
		}
		asking, cancel := context.WithTimeout(ctx, showTime)
		shown := c.conn.Probe(asking, wanted)
		cancel()
		clear(room[len(shown):]) // the group may have shrunk
		for id, p := range shown {
			if len(wanted[id]) > 0 {
				room[id] -= exhibit(all, opener, p.Report, room[id])
			}
		}
	}
}

// assignItems returns the missing items to ask each replica for, and whether there are any.
// An item's holders take turns. Otherwise a liar could claim the evidence against itself, and
// be asked for it until the time is up, by showing one made-up witnessed item in each round.
//
// Signed items come first. A correct replica may hide witnessed ones from this key, and one that
// shows nothing is not asked again, although it may be the only other holder of a proof.
func assignItems(all []Exhibit, room []int, round int) (wanted [][]wire.Digest, asks bool) {
	wanted = make([][]wire.Digest, len(room))
	signedFirst := slices.ContainsFunc(all, func(x Exhibit) bool {
		return x.Item == nil && x.Charge.Signed() && slices.ContainsFunc(x.Seen, func(id int) bool { return room[id] > 0 })
	})
	for _, x := range all {
		holders := slices.DeleteFunc(slices.Clone(x.Seen), func(id int) bool { return room[id] <= 0 })
		if x.Item != nil || len(holders) == 0 || signedFirst && !x.Charge.Signed() {
			continue
		}
		if id := holders[round%len(holders)]; len(wanted[id]) < message.MaxWanted {
			wanted[id], asks = append(wanted[id], x.ID), true
		}
	}
	return wanted, asks
}

// maxOfCharge is how many items of one charge against one accused a correct replica holds.
const maxOfCharge = 8

// gather lists the items that reports name. It takes no more from a report than a correct replica
// holds, because a liar can sign any number of items against itself, and an export stores each.
func gather(probes []Probe) []Exhibit {
	at := map[message.EvidenceRef]int{}
	var all []Exhibit
	for _, p := range probes {
		if p.Report == nil {
			continue
		}
		named := map[message.EvidenceRef]int{} // by accused and charge
		for _, ref := range p.Report.Held {
			kind := message.EvidenceRef{Culprit: ref.Culprit, Charge: ref.Charge}
			if named[kind]++; named[kind] > maxOfCharge {
				continue
			}
			i, ok := at[ref]
			if !ok {
				i = len(all)
				at[ref] = i
				all = append(all, Exhibit{EvidenceRef: ref})
			}
			if !slices.Contains(all[i].Seen, p.ID) {
				all[i].Seen = append(all[i].Seen, p.ID)
			}
		}
	}
	slices.SortFunc(all, func(a, b Exhibit) int {
		if a.Culprit != b.Culprit {
			return a.Culprit - b.Culprit
		}
		if a.Charge != b.Charge {
			return int(a.Charge) - int(b.Charge)
		}
		return bytes.Compare(a.ID[:], b.ID[:])
	})
	return all
}

// exhibit files the items that a report shows and returns their bytes; all of
// room if it shows nothing that is new and holds.
func exhibit(all []Exhibit, opener *message.Opener, r *message.Report, room int) (used int) {
	if r == nil {
		return room
	}
	news := false
	for _, e := range r.Shown {
		if used += len(e.Encode()); used > room {
			return room
		}
		ref := e.Ref()
		i := slices.IndexFunc(all, func(x Exhibit) bool { return x.EvidenceRef == ref })
		if i < 0 || all[i].Item != nil || e.Charge.Signed() && opener.Verify(e) != nil {
			continue
		}
		all[i].Item, news = e, true
	}
	if !news {
		return room
	}
	return used
}
