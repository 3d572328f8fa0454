package admin

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func genesisOfFour() *client.Genesis {
	g := &client.Genesis{Format: 1, Protocol: client.NewestProtocol(), Name: "test", Created: "2026-01-01T00:00:00Z", Params: client.DefaultGenesisParams()}
	for id, address := range []string{"a:1", "b:1", "c:1", "d:1"} {
		g.Nodes = append(g.Nodes, client.GenesisNode{ID: id, Key: directorytest.Signer(id).Public().String(), Address: address})
	}
	return g
}

// A file without a bundle names seats of group 0, which may have been reordered since it was exported.
func TestEvidenceOutlastsANewOrderOfSeats(t *testing.T) {
	g := genesisOfFour()
	frame := func(author uint16) *wire.Frame {
		return wire.Encode(wire.Header{Kind: 1, Cluster: g.ID(), Author: author}, nil)
	}
	for name, x := range map[string]struct {
		signer   uint16 // of the certificate
		replaced int    // seat, before the swap
		want     error
	}{
		"all keys are current":  {0, 3, nil},
		"the accused's is gone": {0, 1, ErrKeyRetired},
		"a signer's is gone":    {0, 0, ErrKeyRetired},
		"a signer has no seat":  {4, 3, ErrKeyRetired},
	} {
		known, err := files.FirstDirectory(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		group := directorytest.NewGroup(g.ID(), 0)
		group.Epoch = known.Epoch
		group.Replace(x.replaced, directorytest.Signer(99))
		group.Swap(1, 2)
		known.Epoch = group.Epoch
		item := &message.Evidence{Charge: message.ChargeDiverged, Culprit: 1, Frames: []*wire.Frame{frame(1), frame(x.signer)}}
		if _, r, err := OpenEvidence(g, known, item.Encode()); !errors.Is(err, x.want) || r.Node(1) != 1 || r.Config.Epoch != 0 {
			t.Errorf("%s: node %d is accused: %v", name, r.Node(1), err)
		}
	}
}

// Retired keys can certify a directory in which a node has a key of their choice, and then convict that key.
func TestEvidenceCannotInventANodesKey(t *testing.T) {
	testInventedKey(t, 2, message.Junk(2, wire.Encode(wire.Header{Kind: 1, Epoch: 1}, nil)))
}

// Invented keys could also certify a state from which a correct node's checkpoint differs.
func TestEvidenceCannotInventASignersKey(t *testing.T) {
	e := &message.Evidence{Charge: message.ChargeDiverged, Culprit: 2}
	for _, author := range []uint16{2, 1, 9} {
		e.Frames = append(e.Frames, wire.Encode(wire.Header{Kind: uint8(message.KindCheckpoint), Epoch: 1, Author: author}, nil))
	}
	testInventedKey(t, 1, e)
}

// A key that the file gives to no node would escape every comparison with the reader's directory.
func TestEvidenceMustAccuseANode(t *testing.T) {
	g := genesisOfFour()
	_, known := historyWith(t, g, 2, 50)
	for culprit, want := range map[int]error{1: nil, 2: errUnlistedKey, 4: nil} { // seat 4 fails verification
		file := forgedBundle(t, g, 2, message.Junk(culprit, wire.Encode(wire.Header{Kind: 1}, nil)))
		if _, _, err := OpenEvidence(g, known, file); !errors.Is(err, want) {
			t.Errorf("seat %d of the first epoch: %v", culprit, err)
		}
	}
}

// testInventedKey opens an item against node 2 in a history that has given a seat to another key.
func testInventedKey(t *testing.T, seat int, item *message.Evidence) {
	g := genesisOfFour()
	file := forgedBundle(t, g, seat, item)
	for key, believed := range map[int]bool{0: true, 99: true, 50: false} { // that the reader knows to have taken that seat; 0: none
		_, known := historyWith(t, g, seat, key)
		if _, r, err := OpenEvidence(g, known, file); (err == nil) != believed || r.Node(2) != 2 {
			t.Errorf("a reader that knows key %d: node %d, %v", key, r.Node(2), err)
		}
	}
}

// historyWith returns group 0 after it has given a seat to a key, unless that is 0.
func historyWith(t *testing.T, g *client.Genesis, seat, key int) (*directorytest.Group, *directory.Copy) {
	group := directorytest.NewGroup(g.ID(), 0)
	known, err := files.FirstDirectory(g, nil)
	if err != nil {
		t.Fatal(err)
	}
	if group.Epoch = known.Epoch; key > 0 {
		group.Replace(seat, directorytest.Signer(key))
	}
	known.Epoch = group.Epoch
	return group, known
}

// forgedBundle returns a file whose directory was founded after key 99 had taken a seat.
func forgedBundle(t *testing.T, g *client.Genesis, seat int, item *message.Evidence) []byte {
	founding, err := files.Founding(g)
	if err != nil {
		t.Fatal(err)
	}
	fork, _ := historyWith(t, g, seat, 99)
	d := directory.Edit(directory.Memory{}, 0)
	d.Found(founding, fork.Epoch, nil)
	stamp, rows := d.Commit()
	b := bundle{directory: directory.Update{Closings: directory.Closings{List: fork.Epoch.Chain}, Rows: rows, Certificate: fork.Certify(stamp)},
		item: item.Encode()}
	return append([]byte(bundleMagic), codec.Encode(&b)...)
}
