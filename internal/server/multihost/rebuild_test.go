package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
)

// listener is a Recoverer that only counts the packets that reach it.
type listener struct{ packets int }

func (l *listener) Answered(int, control.Packet)                           { l.packets++ }
func (l *listener) Asked(*directory.Group, placement.Node, control.Packet) { l.packets++ }
func (*listener) Build(*directory.Snapshot, uint64)                        {}
func (*listener) Progress(uint64) (uint64, []int)                          { return 0, nil }
func (*listener) Stop(uint64)                                              {}
func (*listener) Groups() []uint64                                         { return nil }
func (*listener) Drop(uint64)                                              {}

// Node 5 runs but is left out, and node 7 is destroyed but keeps a seat.
func TestOnlyNamedNodesExchangeACondemnedGroup(t *testing.T) {
	for _, c := range []struct {
		self    int
		message control.Message
		heard   []int
	}{
		{4, &control.GetExport{}, []int{8, 9}},
		{4, &control.GetState{}, []int{8, 9}},
		{5, &control.GetExport{}, nil},
		{8, &control.Export{}, []int{4}},
	} {
		r, l := runningRig(t, c.self), &listener{}
		r.o.Recoverer = l
		r.must(r.edit.Run(&directory.Recover{Groups: []directory.Replacement{{Group: 1, Survivors: []int{4}, Members: []int{4, 7, 8, 9}}},
			Concessions: directory.Concessions{Destroyed: []int{6, 7}}}))
		r.announce()
		r.settle()
		for from := range strangerID + 1 {
			if l.packets = 0; from != c.self {
				r.tell(from, 1, c.message)
				r.expect((l.packets > 0) == slices.Contains(c.heard, from), "node %d takes %d %T from %d", c.self, l.packets, c.message, from)
			}
		}
	}
}
