package directory

// FormerNode is the Offence.Node of an inherited conviction. A recovered cluster numbers its nodes again, so the
// old ID would name another host.
const FormerNode = -1

// Inheritance is what the first directory of a recovered cluster takes from the old one's rows. A genesis cannot
// name it, because clients of earlier releases must be able to read that.
type Inheritance struct {
	tail  policyTail
	hosts map[string]formerHost // by address

	removeLiars bool
	convictions []*Conviction // oldest first
}

// formerHost is what operators had decided about the node at one address.
type formerHost struct {
	units   int
	drained bool
}

// Inheritance reads what Inherit needs. It is nil if the store has no directory.
func (d *Directory) Inheritance() *Inheritance {
	head := d.Head()
	if head == nil {
		return nil
	}
	x := &Inheritance{tail: d.Policy().policyTail, hosts: map[string]formerHost{}}
	for id := range head.NextNode {
		if n := d.Node(id); n.State != Removed {
			x.hosts[n.Address] = formerHost{d.Capacity(id).Units, n.Drained()}
		}
	}
	removals := d.Removals()
	x.removeLiars = removals.Enabled
	for id := range removals.Convictions {
		if old := d.Conviction(id + 1); old != nil { // operators may have accepted the loss of a damaged row
			x.convictions = append(x.convictions, old)
			if old.Stands() {
				old.Address = d.Node(old.Node).Address
			}
		}
	}
	return x
}

// Drained reports whether operators have ordered that the node hold no seat.
func (n *Node) Drained() bool { return n.State == Draining || n.State == Leaving || n.State == Removed }

// Inherit completes the first directory of a recovered cluster. Nodes have new IDs and keys, so their
// addresses identify them. One to which the genesis gives a seat is no longer drained. x may be nil.
func (d *Directory) Inherit(x *Inheritance) {
	if x == nil {
		return
	}
	listed := map[string]bool{}
	for id := range d.Head().NextNode {
		n := d.Node(id)
		host := x.hosts[n.Address]
		listed[n.Address] = true
		if host.units != 0 {
			d.put(capacityRow(id), &Capacity{Units: host.units})
		}
		if host.drained && len(n.Groups) == 0 {
			n.State = Draining
			d.putNode(n)
		}
	}
	if p := d.Policy(); p.Number > 1 && p.Protocol != 0 { // the genesis may be of a version without these settings
		p.BalanceFloor, p.shardSettings = x.tail.BalanceFloor, x.tail.shardSettings
		d.putPolicy(p)
	}
	d.EnableRemovals(x.removeLiars)
	for _, old := range x.convictions {
		d.inheritConviction(*old, listed[old.Address])
	}
}

// inheritConviction keeps a record of the old cluster. The operators have signed a genesis that lacks the convicted
// host, or that lists it with a new key because they have pardoned it. Either ends the conviction.
func (d *Directory) inheritConviction(x Conviction, listed bool) {
	if x.Stands() {
		x.Ending, x.EndedAt = EndedByRemoval, d.now
		if listed {
			x.Ending, x.Cause = EndedByPardon, "kept in a recovered cluster"
		}
		d.Note(EventConviction, "The conviction of the former cluster's node %d has ended, because the operators have %s it.", x.Node, x.Ending)
	}
	x.Node = FormerNode
	d.AddConviction(&x)
}
