package multihost

import (
	"iter"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
)

// searchedTransactions bounds the work for one control.GetUnfinished.
const searchedTransactions = 16 * control.MaxUnfinished

// OpenTransactions yields what each transaction in a group's state waits for.
func OpenTransactions(p host.Plane) iter.Seq[control.OpenTransaction] {
	return func(yield func(control.OpenTransaction) bool) {
		for l := p.NextOpenLedger(""); l != nil; l = p.NextOpenLedger(l.Keyspace) {
			for pending := range l.Pending {
				for _, n := range pending.Notices {
					if !yield(control.OpenTransaction{ID: n.Hash.String(), Deadline: n.Deadline, Keyspace: n.From, Awaited: n.To, Committed: !pending.Locked}) {
						return
					}
				}
			}
		}
	}
}

// InDoubt reports whether a transaction may end up half applied if some ranges lose writes.
func InDoubt(x control.OpenTransaction, lossy directory.Ranges) bool {
	return lossy.Has(directory.Position([]byte(x.Keyspace))) || lossy.Has(directory.Position([]byte(x.Awaited)))
}

// listUnfinished answers an operator from a replica, which may be nil.
func listUnfinished(r *Replica, from auth.PublicKey, ranges directory.Ranges) control.Message {
	if r == nil || r.Host.Plane().State() == nil || !slices.Contains(r.Host.Plane().State().Policy.Operators, from) {
		return &control.Unfinished{More: true}
	}
	m, searched := &control.Unfinished{}, 0
	for x := range OpenTransactions(r.Host.Plane()) {
		if searched++; searched > searchedTransactions {
			break
		} else if InDoubt(x, ranges) {
			m.List = append(m.List, x)
		}
	}
	slices.SortFunc(m.List, control.CompareOpen)
	m.More = searched > searchedTransactions || len(m.List) > control.MaxUnfinished
	m.List = m.List[:min(len(m.List), control.MaxUnfinished)]
	return m
}
