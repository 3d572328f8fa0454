package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Random faults end before the simulator asks for progress, so they cannot show that a group works without
// some of its members. An outage lasts while it asks. With the liars, it takes n−q members of every group:
//
//  1. It chooses its victims: a whole zone if that has all the liars, and otherwise as many nodes as the liars leave.
//  2. For a moment, some other nodes miss the messages that conclude a slot or an epoch. The victims then know
//     what few others do. They may be f+1, and so have convinced somebody that nothing needs repeating.
//  3. The victims stop, lose their disks, or lose their packets in one or both directions.
//  4. The scenario requires progress. Then the victims return, or empty nodes replace them.
//
// For example, only zone a and a replaced member see the votes that end an epoch. If that member leaves
// once the two nodes in zone a know the new epoch, and the zone then fails, the other three can never follow.

const zoneCount = 3

// absence is how a node takes part in an outage. It is empty for all other nodes.
type absence string

const (
	stopped  absence = "stopped"
	diskless absence = "without disks"
	silent   absence = "silent" // nothing passes between the victims and the rest
	deaf     absence = "deaf"   // nothing reaches them
	unheard  absence = "unheard"
)

var absences = []absence{stopped, stopped, diskless, diskless, silent, silent, deaf, unheard}

// absence is empty for a client, which is a nil node.
func (n *node) absence() absence {
	if n == nil {
		return ""
	}
	return n.absent
}

// outageDrops reports whether an outage loses the frames in one direction of a link.
func outageDrops(from, to *node) bool {
	a, b := from.absence(), to.absence()
	return b == "" && (a == silent || a == unheard) || a == "" && (b == silent || b == deaf)
}

// zoneOf returns a node's zone, if the scenario has zones.
func (w *world) zoneOf(id int) string {
	if id >= len(w.zones) {
		return ""
	}
	return fmt.Sprintf("%c", 'a'+w.zones[id])
}

// outage is the long absence of some of the first nodes, which hold the seats of all groups but for one spare.
type outage struct {
	w       *world
	victims []int
	how     absence
	begun   bool
}

func (w *world) newOutage(size quorum.Size, zone int) *outage {
	o := &outage{w: w, how: pick(w, absences...)}
	var correct []int
	liarsElsewhere := false
	for _, id := range w.random.Perm(int(size)) {
		if w.zones[id] == zone {
			o.victims = append(o.victims, id)
		}
		if w.nodes[id].lies() {
			liarsElsewhere = liarsElsewhere || w.zones[id] != zone
		} else {
			correct = append(correct, id)
		}
	}
	if liarsElsewhere {
		o.victims = correct[:len(correct)-size.Quorum()]
	}
	return o
}

// beginSoon gives the victims a head start, and then takes them away.
func (o *outage) beginSoon() {
	w := o.w
	laggards := slices.DeleteFunc(w.random.Perm(len(w.nodes)), func(id int) bool { return slices.Contains(o.victims, id) })
	laggards = laggards[:pick(w, 0, 1, len(laggards)-1, len(laggards))]
	o.beginAfterHeadStart(laggards, pick(w, concludesEpoch, concludesSlot), w.between(1, pick[millis](w, 100, 500, 1500)))
}

func (o *outage) beginAfterHeadStart(laggards []int, missed func(*wire.Frame) bool, lead millis) {
	w := o.w
	w.logf("nodes %v fall behind for %d ms", laggards, lead)
	w.net.drop = func(from, to *node, f *wire.Frame) bool {
		drops := from != nil && to != nil && slices.Contains(laggards, to.id) && missed(f)
		if drops {
			w.net.reconnect(from, to)
		}
		return drops
	}
	w.after(lead, func() {
		w.net.drop = nil
		o.begin()
	})
}

func concludesEpoch(f *wire.Frame) bool {
	kind := message.Kind(f.Kind)
	return kind == message.KindCheckpoint || kind == message.KindEpochs || kind == message.KindStatus || carries(f, &control.Checkpoint{})
}

func concludesSlot(f *wire.Frame) bool {
	return message.Kind(f.Kind) == message.KindCommit || message.Kind(f.Kind) == message.KindStatus
}

func (o *outage) begin() {
	w := o.w
	w.logf("OUTAGE: nodes %v are %s", o.victims, o.how)
	w.Coverage["outages: "+string(o.how)]++
	if w.hasLiar(w.truth.dir.Groups[0].Seats.Nodes) && !w.hasLiar(o.victims) {
		w.Coverage["outages beside a liar"]++
	}
	for _, id := range o.victims {
		n := w.nodes[id]
		switch n.absent = o.how; o.how {
		case stopped:
			n.crash()
		case diskless:
			w.destroy(id)
		}
	}
	o.begun = true
}

func (o *outage) awaitBeginning() { o.w.await("the outage", func() bool { return o.begun }) }

// end brings the victims back. They may still be far behind when it returns.
func (o *outage) end() {
	w := o.w
	w.logf("the outage ends")
	for _, id := range o.victims {
		if n := w.nodes[id]; o.how == diskless {
			w.wipe(id)
		} else {
			n.absent = ""
			n.trouble()
			n.start()
		}
	}
	w.settle()
}
