package admin

import (
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// Retired keys can certify a directory in which a node has a key of their choice, and then convict that key.
func TestEvidenceCannotInventANodesKey(t *testing.T) {
	g := &client.Genesis{Format: 1, Protocol: client.NewestProtocol(), Name: "test", Created: "2026-01-01T00:00:00Z", Params: client.NewGenesisParams(pbft.Defaults())}
	for id, address := range []string{"a:1", "b:1", "c:1", "d:1"} {
		g.Nodes = append(g.Nodes, client.GenesisNode{ID: id, Key: directorytest.Signer(id).Public().String(), Address: address})
	}
	founding, err := files.Founding(g)
	if err != nil {
		t.Fatal(err)
	}
	history := func(key int) (*directorytest.Group, *directory.Copy) {
		group := directorytest.NewGroup(g.ID(), 0)
		known, err := files.FirstDirectory(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		if group.Epoch = known.Epoch; key > 0 {
			group.Replace(2, directorytest.Signer(key))
		}
		known.Epoch = group.Epoch
		return group, known
	}
	fork, _ := history(99)
	d := directory.Edit(directory.Memory{}, 0)
	d.Found(founding, fork.Epoch, nil)
	stamp, rows := d.Commit()
	b := bundle{directory: directory.Update{Closings: directory.Closings{List: fork.Epoch.Chain}, Rows: rows, Certificate: fork.Certify(stamp)},
		item: pbft.Junk(2, wire.Encode(wire.Header{Kind: 1}, nil)).Encode()}
	for key, believed := range map[int]bool{0: true, 99: true, 50: false} { // that the reader knows to have replaced node 2's; 0: none
		_, known := history(key)
		if _, r, err := OpenEvidence(g, known, append([]byte(bundleMagic), codec.Encode(&b)...)); (err == nil) != believed || r.Node(2) != 2 {
			t.Errorf("a reader that knows key %d: node %d, %v", key, r.Node(2), err)
		}
	}
}
