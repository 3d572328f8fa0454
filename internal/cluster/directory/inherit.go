package directory

// Inheritance is what the first directory of a recovered cluster takes from the old one's rows. A genesis cannot
// name it, because clients of earlier releases must be able to read that.
type Inheritance struct {
	tail  policyTail
	hosts map[string]formerHost // by address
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
	for id := range d.Head().NextNode {
		n := d.Node(id)
		host := x.hosts[n.Address]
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
}
