package salvage

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

// completeState returns that of a group which has lost no write.
func completeState(t *testing.T, status directory.Status) Recovered {
	first := directorytest.NewGroup(wire.Digest{1}, 0).Epoch
	founding := &directory.Founding{Policy: directory.FirstPolicy(protocol.Newest), Groups: []directory.FoundingGroup{{ID: first.Config.Group}}}
	r, err := Open(host.Options{Config: first.Config, First: first.Members, Verifier: auth.Ed25519{}, Machine: kv.Machine{},
		Store: storage.NewMemRows(), Sessions: host.DefaultSessions(), Protocol: protocol.Newest, Founding: founding})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	r.Plane().State().Status = status
	return Recovered{Remains: r, Complete: true}
}

func TestSealedSourceIsOutdatedOnceItsTargetHasLostWrites(t *testing.T) {
	for name, change := range map[string]func(*directory.Snapshot, *directory.Status){
		"":                       func(*directory.Snapshot, *directory.Status) {},
		"the target lost none":   func(d *directory.Snapshot, _ *directory.Status) { d.Groups[2].LostFrom = 0 },
		"it had not sealed":      func(_ *directory.Snapshot, s *directory.Status) { s.Phase = directory.Sending },
		"it had sealed another":  func(_ *directory.Snapshot, s *directory.Status) { s.Move-- },
		"the move has completed": func(d *directory.Snapshot, _ *directory.Status) { d.Groups[1].Orders.Move.Stage = directory.Moved },
	} {
		source := &directory.Group{ID: 1, Orders: directory.Orders{Move: directory.Move{Number: 5, Source: 1, Target: 2, Stage: directory.Cancelled}}}
		d := &directory.Snapshot{Policy: new(directory.FirstPolicy(protocol.Newest)), Groups: []*directory.Group{{}, source, {ID: 2, LostFrom: 3}}}
		status := directory.Status{Move: 5, Phase: directory.Sealed}
		change(d, &status)
		if got := NewSuccessor(d, source, completeState(t, status)).Lossy; got != (name == "") {
			t.Errorf("%q: the source is outdated: %t", name, got)
		}
	}
}
