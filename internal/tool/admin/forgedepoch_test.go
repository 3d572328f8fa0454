package admin

import (
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// The file's history of group 0 gives seat 3 to key 99. Node 2 has its true key in it, and has signed nothing else.
func TestInvalidMessageIsNoProofInAnotherHistory(t *testing.T) {
	g := genesisOfFour()
	for _, charge := range []message.Charge{message.ChargeInvalid, message.ChargeNewView, message.ChargeBatch} {
		frame := wire.Encode(wire.Header{Kind: uint8(message.KindCheckpoint), Epoch: 1, Author: 2}, nil)
		item := &message.Evidence{Charge: charge, Culprit: 2, Frames: []*wire.Frame{frame}}
		if charge == message.ChargeBatch {
			item.Frames = append(item.Frames, frame)
		}
		for key, want := range map[int]error{0: nil, 99: nil, 50: errForgeableEpoch} { // that the reader knows in that seat; 0: it is behind
			_, known := historyWith(t, g, 3, key)
			if _, _, err := OpenEvidence(g, known, forgedBundle(t, g, 3, item)); !errors.Is(err, want) {
				t.Errorf("%v, for a reader that knows key %d: %v", charge, key, err)
			}
		}
	}
}

// withSecondGroup returns a directory in which group 1 has the four nodes too, after some of them have been replaced.
func withSecondGroup(t *testing.T, replaced int) *directory.Copy {
	t.Helper()
	g := genesisOfFour()
	founding, err := files.Founding(g)
	if err != nil {
		t.Fatal(err)
	}
	founding.Groups = append(founding.Groups, directory.FoundingGroup{ID: 1, Nodes: []int{0, 1, 2, 3}})
	root, known := historyWith(t, g, 0, 0)
	d := directory.Edit(directory.Memory{}, 0)
	d.Found(founding, root.Epoch, nil)
	for id := range replaced {
		with := d.Node(id).Identity
		with.Key = directorytest.Signer(50 + id).Public()
		err = errors.Join(err, d.Run(&directory.ReplaceNode{ID: id, With: with}))
	}
	stamp, rows := d.Commit()
	var update directory.Update
	if err := errors.Join(err, codec.Decode(codec.Encode(&directory.Update{Rows: rows, Certificate: root.Certify(stamp)}), &update), known.Load(&update)); err != nil {
		t.Fatal(err)
	}
	return known
}

// secondGroupAfter returns the history of group 1 after the keys with these numbers have taken seats 0, 1, 2, 0 and so on.
func secondGroupAfter(known *directory.Copy, keys ...int) *directorytest.Group {
	group := directorytest.NewGroup(known.Epoch.Config.Cluster, 0)
	group.Epoch = known.Group(1).Origin.Epoch(known.Epoch.Config, 1)
	for i, key := range keys {
		group.Replace(i%3, directorytest.Signer(key))
	}
	return group
}

// Keys 0, 1 and 2 are retired, and nodes 0, 1 and 2 have keys 50, 51 and 52. Node 3 is accused.
func TestInvalidMessageInAnotherGroupIsProvenUnlessItsEpochCouldBeForged(t *testing.T) {
	truth := []int{50, 51, 52}
	const vote, viewChange = message.KindPrepare, message.KindViewChange
	for name, c := range map[string]struct {
		retired, recorded int   // keys; the epoch in the reader's directory
		history           []int // in the file
		epoch             uint64
		kind              message.Kind
		signatures        uint16 // of a view-change's stable certificate
		want              error
	}{
		"the first epoch":                         {3, 3, nil, 0, vote, 0, nil},
		"the recorded epoch":                      {3, 3, truth, 3, vote, 0, nil},
		"an epoch that leads to it":               {3, 3, truth, 1, vote, 0, nil},
		"a history that ends just before it":      {3, 3, truth[:2], 1, vote, 0, nil},
		"a history that ends earlier":             {3, 3, truth[:1], 1, vote, 0, errForgeableEpoch},
		"other members in the recorded epoch":     {3, 3, []int{50, 60, 52}, 3, vote, 0, errForgeableEpoch},
		"the recorded keys after false ones":      {3, 3, []int{60, 51, 52, 50}, 1, vote, 0, errForgeableEpoch},
		"a step by current keys after the record": {3, 2, truth, 3, vote, 0, nil},
		"the same after a step by retired ones":   {3, 0, truth, 3, vote, 0, errForgeableEpoch},
		"no record, and f retired keys":           {1, 0, truth[:1], 1, vote, 0, nil},
		"no record, and f+1 retired keys":         {2, 0, truth[:1], 1, vote, 0, errForgeableEpoch},
		"a view-change with a certificate":        {3, 3, truth, 1, viewChange, 3, nil},
		"one that needs a forgeable first state":  {3, 3, truth, 1, viewChange, 0, errForgeableEpoch},
		"one whose first state is certain":        {3, 3, truth, 3, viewChange, 0, nil},
	} {
		known := withSecondGroup(t, c.retired)
		known.Group(1).Seats.Members = secondGroupAfter(known, truth[:c.recorded]...).Epoch.Members
		var body wire.Writer
		body.U64(1)
		body.U16(c.signatures)
		frame := wire.Encode(wire.Header{Kind: uint8(c.kind), Group: 1, Epoch: c.epoch, Author: 3}, body.B)
		item := &message.Evidence{Charge: message.ChargeInvalid, Culprit: 3, Frames: []*wire.Frame{frame}}
		file := codec.Encode(&bundle{*known.Export(), directory.Closings{List: secondGroupAfter(known, c.history...).Epoch.Chain}, item.Encode()})
		if _, r, err := OpenEvidence(genesisOfFour(), known, append([]byte(bundleMagic), file...)); !errors.Is(err, c.want) || r.Config.Epoch != c.epoch {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestEpochNeedsTheOriginThatTheReaderKnows(t *testing.T) {
	known := withSecondGroup(t, 0)
	item := &message.Evidence{Frames: []*wire.Frame{{}}}
	for name, change := range map[string]func(*message.Config){
		"other seats":   func(c *message.Config) { slices.Reverse(c.Members) },
		"another state": func(c *message.Config) { c.Base.Seq++ },
		"another group": func(c *message.Config) { c.Group++ },
	} {
		history := secondGroupAfter(known).Epoch
		if change(history.Config); provenEpoch(known, known, history, item) {
			t.Errorf("a first epoch with %s is proven", name)
		}
	}
}
