package recovery

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func rehearsalOn(hosts ...int) NewCluster {
	to := onHosts(hosts...)
	to.Rehearsal = true
	return to
}

func TestRehearsalLeavesAConvictedHostAsItIs(t *testing.T) {
	s := zonedState(t, protocol.Newest, 4, 4, 4, 0).convicting(1).convicting(3)
	for _, to := range []NewCluster{{}, onHosts(0, 1, 2, 3), rehearsalOn(), rehearsalOn(0, 1, 2, 3)} {
		_, err := s.layOut(to)
		if err == nil || !strings.Contains(err.Error(), "add `--pardon host-1:7400 --pardon host-3:7400`") || strings.Contains(err.Error(), "reinstall") == to.Rehearsal {
			t.Errorf("rehearsal: %t; on %v: %v", to.Rehearsal, to.Nodes, err)
		}
	}
	to := NewCluster{Rehearsal: true, Pardoned: []string{hostAddress(1), hostAddress(3)}}
	s.mustLayOut(t, to).requireNotes(t, "keep its old directory", "keep its old directory", "real cluster's addresses")
}

func TestRehearsalWarnsOfRealAddresses(t *testing.T) {
	s := zonedState(t, protocol.Newest, 4, 4, 4, 0)
	notes := func(to NewCluster) string { return strings.Join(s.mustLayOut(t, to).notes, "\n") }
	if got := notes(rehearsalOn(10, 11, 2, 13)); !strings.Contains(got, "real cluster's addresses host-2:7400;") {
		t.Errorf("with one real address: %s", got)
	}
	for _, to := range []NewCluster{rehearsalOn(10, 11, 12, 13), onHosts(0, 1, 2, 3)} {
		if got := notes(to); strings.Contains(got, "real cluster") {
			t.Errorf("rehearsal: %t; on %v: %s", to.Rehearsal, to.Nodes, got)
		}
	}
}

func TestInstalledProposalWarnsOnlyOfARehearsalsRealAddresses(t *testing.T) {
	s := zonedState(t, protocol.Newest, 4, 4, 4, 0)
	notes := func(to NewCluster) string {
		g := &client.Genesis{Nodes: to.Nodes, Recovered: &files.Recovered{Rehearsal: to.Rehearsal}}
		return strings.Join(s.approvedNotes(g), "\n")
	}
	if got := notes(rehearsalOn(10, 1, 12, 3)); !strings.Contains(got, "real cluster's addresses host-1:7400, host-3:7400;") {
		t.Errorf("with two real addresses: %s", got)
	}
	for _, to := range []NewCluster{rehearsalOn(10, 11, 12, 13), onHosts(0, 1, 2, 3)} {
		if got := notes(to); got != "" {
			t.Errorf("rehearsal: %t; on %v: %s", to.Rehearsal, to.Nodes, got)
		}
	}
}
