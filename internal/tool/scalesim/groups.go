package scalesim

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Answer lets each of some current groups take one step, and reports whether any did.
// A node counts as failed exactly while the directory lists it as down.
func (c *Cluster) Answer(groups ...*directory.Group) bool {
	return c.Edit(func(d *directory.Directory) {
		for _, g := range groups {
			if g == nil || !g.Busy() && !g.Resizing() || !c.hasQuorum(g.Seats) {
				continue
			}
			status := g.Status
			c.split(g)
			status.Task = g.Orders.Task.Number
			c.changeSeat(g, &status)
			c.move(g, &status)
			if status != g.Status || status.Number == 0 {
				status.Number++
				d.Report(g.ID, status)
			}
		}
	})
}

// hasQuorum reports whether enough members are up.
func (c *Cluster) hasQuorum(seats directory.Seats) bool {
	return c.up(seats) >= seats.Size().Quorum()
}

func (c *Cluster) up(seats directory.Seats) int {
	return len(slices.DeleteFunc(slices.Clone(seats.Nodes), c.down))
}

func (c *Cluster) down(id int) bool { return c.Nodes[id].DownSince != 0 }

func (c *Cluster) changeSeat(g *directory.Group, status *directory.Status) {
	step := g.Orders.Step
	learners := slices.DeleteFunc(slices.Clone(step.Next.Nodes), func(id int) bool { return slices.Contains(g.Seats.Nodes, id) })
	switch {
	case !step.Pending():
	case step.Drop:
		status.Step = step.Number
	case c.hasQuorum(step.Next) && (step.Urgent || !slices.ContainsFunc(learners, c.down)):
		status.Step, status.Epoch = step.Number, step.Next.Members.Epoch
		c.Copied += uint64(len(learners)) * g.Ranges.Size()
		c.CopiedBytes += int64(len(learners)) * c.usage(g.Ranges).Bytes
	}
}

func (c *Cluster) move(g *directory.Group, status *directory.Status) {
	m := g.Orders.Move
	if m.Number == 0 {
		return
	}
	source, target := c.Groups[m.Source], c.Groups[m.Target]
	sealed := source.Status.Move == m.Number && source.Status.Phase == directory.Sealed
	switch {
	case m.Stage == directory.Moved || m.Stage == directory.Cancelled:
		status.Phase = directory.Clean
	case g == source && !sealed && m.Stage == directory.Cancelling:
		status.Phase = directory.Aborted
	case g == source && c.hasQuorum(target.Seats):
		status.Phase = directory.Sealed
	case g == target && sealed && c.hasQuorum(source.Seats):
		status.Phase = directory.Open
		c.Copied += uint64(c.up(g.Seats)) * m.Ranges.Size()
		c.CopiedBytes += int64(c.up(g.Seats)) * c.usage(m.Ranges).Bytes
	default:
		return
	}
	status.Move = m.Number
}
