package recovery

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// exposure collects, group by group, what a loss of writes can do to the transactions of a stopped cluster.
type exposure struct {
	lossy     directory.Ranges
	keyspaces []string                  // of the groups that may have lost writes
	open      []control.OpenTransaction // of all groups
}

// add takes one group, and its state if there is one.
func (e *exposure) add(g *directory.Group, own salvage.Recovered, lossy bool) {
	if lossy {
		e.lossy = e.lossy.Union(g.Ranges).Union(g.Orders.Move.Ranges)
	}
	if !own.Usable() {
		return
	}
	e.open = slices.AppendSeq(e.open, multihost.OpenTransactions(own.Remains.Plane()))
	operators := own.Remains.Plane().State().Policy.Operators // whose keys may list every keyspace
	for page := (control.KeyspacePage{More: lossy && len(operators) > 0}); page.More; {
		raw, _ := own.Remains.Plane().ListKeyspaces(operators[0], page.Next)
		page, _ = control.DecodeKeyspacePage(raw) // it was just encoded
		for _, k := range page.Keyspaces {
			if k.Name != "" {
				e.keyspaces = append(e.keyspaces, k.Name)
			}
		}
	}
}

// report notes in the state of all groups what may be half applied.
func (e *exposure) report(s *workcopy.State) {
	if s.Complete || !protocol.Has(s.Protocol, protocol.Transactions) {
		return
	}
	s.Partial, s.AtRisk = true, slices.Compact(slices.Sorted(slices.Values(e.keyspaces)))
	s.InDoubt = slices.DeleteFunc(e.open, func(x control.OpenTransaction) bool { return !multihost.InDoubt(x, e.lossy) })
	slices.SortFunc(s.InDoubt, control.CompareOpen)
}
