package client

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// The errors advise replacing a node, so they must not name a seat as if it were one.
func TestUpgradeErrorsNameNodesAndNotSeats(t *testing.T) {
	ready := MemberVersion{Supported: protocol.Newest, Fingerprints: make([]wire.Digest, protocol.Newest)}
	versions := Versions{ready, {}, ready, ready}
	for want, ids := range map[string][]int{"node 7 ": {0, 7, 2, 3}, "node 1 ": {0, -1, -1, 3}} {
		_, silent := ControlPlane{}.CheckUpgrade(versions.byNode(ids), protocol.Newest)
		for _, err := range []error{silent, versions.errNoConsent([]int{1}, ids, protocol.Upgrade{Version: protocol.Newest})} {
			if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "replace") {
				t.Errorf("nodes %v: got %v, want the advice to replace %s", ids, err, want)
			}
		}
	}
	if err := versions.errNoConsent([]int{0, 1, 2, 3}, nil, protocol.Upgrade{Version: protocol.Newest}); strings.Contains(err.Error(), "replace") {
		t.Errorf("an order that all members refuse: %v", err)
	}
}

func TestMachineUpgradeNeedsEveryProgram(t *testing.T) {
	program := func(newest int) MemberVersion {
		return MemberVersion{Supported: protocol.Newest, Fingerprints: make([]wire.Digest, protocol.Newest), OldestMachine: 1, NewestMachine: newest}
	}
	for want, other := range map[string]MemberVersion{"node 7 does not answer": {}, "node 7 supports only machine version 1": program(1), "": program(3)} {
		u, err := ControlPlane{}.CheckMachineUpgrade(map[int]MemberVersion{0: program(2), 7: other}, protocol.Newest, 2)
		if want == "" && (err != nil || u.Machine != 2) || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("got %+v and %v, want %q", u, err, want)
		}
	}
}
