package salvage

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestSealedSourceIsOutdatedOnceItsTargetHasLostWrites(t *testing.T) {
	for name, change := range map[string]func(*directory.Snapshot, *directory.Status){
		"":                       func(*directory.Snapshot, *directory.Status) {},
		"the target lost none":   func(d *directory.Snapshot, _ *directory.Status) { d.Groups[2].LostFrom = 0 },
		"it had not sealed":      func(_ *directory.Snapshot, s *directory.Status) { s.Phase = directory.Sending },
		"it had sealed another":  func(_ *directory.Snapshot, s *directory.Status) { s.Move-- },
		"the move has completed": func(d *directory.Snapshot, _ *directory.Status) { d.Groups[1].Orders.Move.Stage = directory.Moved },
		"protocol 6":             func(d *directory.Snapshot, _ *directory.Status) { d.Policy.Protocol = protocol.V6 },
	} {
		source := &directory.Group{ID: 1, Orders: directory.Orders{Move: directory.Move{Number: 5, Source: 1, Target: 2, Stage: directory.Cancelled}}}
		d := &directory.Snapshot{Policy: new(directory.FirstPolicy(protocol.Newest)), Groups: []*directory.Group{{}, source, {ID: 2, LostFrom: 3}}}
		status := directory.Status{Move: 5, Phase: directory.Sealed}
		change(d, &status)
		if got := outdatedByTarget(d, source, status); got != (name == "") {
			t.Errorf("%q: the source is outdated: %t", name, got)
		}
	}
}
