package recovery

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
)

func (s firstState) convicting(node int) firstState {
	state := *s.State
	state.Directory = directorytest.Convicted(s.Directory, node, pbft.ChargeEquivocation, 0)
	return firstState{State: &state}
}

func TestConvictedHostIsLeftOutUnlessPardoned(t *testing.T) {
	before := zonedState(t, protocol.Newest, 8, 4, 8, 0)
	convicted := before.convicting(1)
	replaceAt := func(host int) directory.Command {
		return &directory.ReplaceNode{ID: 1, With: directory.Identity{Node: placement.Node{Key: numberedKey("new", 1), Address: hostAddress(host)}}}
	}
	for name, s := range map[string]firstState{
		"in the state":                  convicted,
		"after the backup":              before.withRecord(convicted),
		"and replaced after the backup": before.withRecord(convicted.after(t, replaceAt(20))),
		"and moved after the backup":    before.withRecord(convicted.after(t, &directory.SetAddresses{Nodes: []directory.NodeAddress{{Node: 1, Address: hostAddress(20)}}})),
	} {
		if l := s.mustLayOut(t, NewCluster{}); l.seatsAt(1) != -1 || !strings.Contains(l.notes[0], "convicted") {
			t.Errorf("convicted %s, it is among %+v: %q", name, l.hosts, l.notes)
		}
		to := onHosts(0, 1, 2, 3)
		if _, err := s.layOut(to); err == nil || !strings.Contains(err.Error(), "--pardon host-1:7400") {
			t.Errorf("convicted %s, and named: %v", name, err)
		}
		to.Pardoned = []string{hostAddress(1)}
		s.mustLayOut(t, to).requireNotes(t, "is pardoned")
	}
	for _, s := range []firstState{convicted.after(t, replaceAt(1)), convicted.withRecord(convicted.after(t, replaceAt(1))), convicted.after(t, replaceAt(20))} {
		if l := s.mustLayOut(t, onHosts(0, 1, 2, 3)); l.seatsAt(1) <= 0 {
			t.Errorf("after its conviction has ended, it is not among %+v", l.hosts)
		}
	}
	if _, err := convicted.layOut(NewCluster{Pardoned: []string{hostAddress(2)}}); err == nil || !strings.Contains(err.Error(), "not convicted") {
		t.Errorf("with the pardon of another host: %v", err)
	}
	if _, err := zonedState(t, protocol.Newest, 4, 4, 4, 0).convicting(1).layOut(NewCluster{}); err == nil || !strings.Contains(err.Error(), "--pardon host-1:7400") {
		t.Errorf("without a spare: %v", err)
	}
}
