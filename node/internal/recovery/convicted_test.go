package recovery

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

func (s firstState) convicting(node int) firstState {
	state := *s.State
	state.Directory = directorytest.Convicted(s.Directory, node, message.ChargeEquivocation, 0)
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
		notes := []string{"is pardoned; delete its old directory"}
		if s.records != nil {
			notes = append(notes, "no record or proof of the later conviction of host-1:7400;")
		}
		s.mustLayOut(t, to).requireNotes(t, notes...)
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

func TestRefusalNamesEveryConvictedHost(t *testing.T) {
	s := zonedState(t, protocol.Newest, 4, 4, 4, 0).convicting(1).convicting(3)
	for _, to := range []NewCluster{{}, onHosts(0, 1, 2, 3)} {
		if _, err := s.layOut(to); err == nil || !strings.Contains(err.Error(), "--pardon host-1:7400 --pardon host-3:7400") {
			t.Errorf("on %v: %v", to.Nodes, err)
		}
		to.Pardoned = []string{hostAddress(1), hostAddress(3)}
		s.withRecord(s).mustLayOut(t, to).requireNotes(t, "is pardoned", "is pardoned")
	}
}

func TestHostThatHasLostItsSeatsCanBePardoned(t *testing.T) {
	s := zonedState(t, protocol.Newest, 4, 4, 4, 0).withSpare(t).convicting(4)
	if n := s.Directory.Node(4); n.State != directory.Evicted {
		t.Fatalf("the convicted node is %+v", n)
	}
	s.mustLayOut(t, NewCluster{}).requireNotes(t, "left out host-4:7400")
	if l := s.mustLayOut(t, NewCluster{Pardoned: []string{hostAddress(4)}}); l.seatsAt(4) < 0 {
		t.Errorf("it is not among %+v", l.hosts)
	}
	to := onHosts(0, 1, 2, 3)
	to.Pardoned = []string{hostAddress(4)}
	if _, err := s.layOut(to); err == nil || !strings.Contains(err.Error(), "not in the new cluster") {
		t.Errorf("with a pardon that has no effect: %v", err)
	}
}

func TestConvictedHostIsKnownAtItsNewAddress(t *testing.T) {
	moved := zonedState(t, protocol.Newest, 8, 4, 8, 0).convicting(1).after(t, &directory.SetAddresses{Nodes: []directory.NodeAddress{{Node: 1, Address: hostAddress(20)}}})
	if l := moved.mustLayOut(t, NewCluster{}); l.seatsAt(20) != -1 {
		t.Errorf("it is among %+v", l.hosts)
	}
}

func TestDistrustFollowsBothTheNodeAndTheKey(t *testing.T) {
	standing := zonedState(t, protocol.Newest, 8, 4, 8, 0).convicting(1)
	lying, fresh := numberedKey("node", 1), numberedKey("new", 1)
	ended := standing.after(t, &directory.ReplaceNode{ID: 1, With: directory.Identity{Node: placement.Node{Key: fresh, Address: hostAddress(1)}}})
	for name, c := range map[string]struct {
		state firstState
		key   auth.PublicKey
		want  bool
	}{
		"another key of a convicted node": {standing, fresh, true},
		"the key that lied":               {ended, lying, true},
		"the key that replaced it":        {ended, fresh, false},
	} {
		r := &replica{key: c.key, report: &workcopy.Survivor{Node: 1}}
		if marked := distrust([]*replica{r}, 0, c.state.Directory); marked != c.want || r.report.Convicted != c.want {
			t.Errorf("%s: %t, %+v", name, marked, r.report)
		}
	}
}
