package directory_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/codectest"
)

func TestNewGroupStartsAtTheVersionInForce(t *testing.T) {
	const genesis = protocol.V3
	f := onHosts(t, genesis, "abcdef")
	for _, step := range []struct{ inForce, recorded, first int }{{protocol.V8, 0, genesis}, {protocol.V9, protocol.V9, protocol.V9}} {
		f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: step.inForce}}))
		for id := range f.Head().NextNode {
			f.SetSupport(f.Node(id))
		}
		f.Activate()
		id := f.Head().NextGroup
		f.plans(&directory.CreateGroup{Nodes: []int{2, 3, 4, 5}})
		var stored directory.Group
		f.must(codec.Decode(codec.Encode(f.Group(id)), &stored))
		if o := stored.Origin; o.Protocol != step.recorded || o.FirstProtocol(genesis, id) != step.first {
			t.Errorf("under version %d, a new group records %d and starts at %d", step.inForce, o.Protocol, o.FirstProtocol(genesis, id))
		}
	}
	if o := f.Group(1).Origin; o.FirstProtocol(protocol.Oldest, 1) != protocol.V2 || f.Group(0).Origin.FirstProtocol(protocol.Oldest, 0) != protocol.Oldest {
		t.Error("only group 0 may start at the version that has no directory")
	}
}

func TestOriginNamesOnlyAVersionThatRecordsIt(t *testing.T) {
	members := onHosts(t, protocol.Newest, "abcdef").Group(0).Origin.Members
	at := func(version int) *directory.Origin { return &directory.Origin{Members: members, Protocol: version} }
	codectest.Refuses(t, at(protocol.V9), at(protocol.V8), at(-1), at(protocol.Newest+1), &directory.Origin{Protocol: protocol.V9})
}
