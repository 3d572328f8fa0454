package admin

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// The file's history of group 0 gives seat 3 to key 99. Node 2 has its true key in it, and has signed nothing else.
func TestInvalidMessageIsNoProofInAnotherHistory(t *testing.T) {
	g := genesisOfFour()
	for _, charge := range []pbft.Charge{pbft.ChargeInvalid, pbft.ChargeNewView, pbft.ChargeBatch} {
		frame := wire.Encode(wire.Header{Kind: uint8(pbft.KindCheckpoint), Epoch: 1, Author: 2}, nil)
		item := &pbft.Evidence{Charge: charge, Culprit: 2, Frames: []*wire.Frame{frame}}
		if charge == pbft.ChargeBatch {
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

func TestEpochOfAnotherGroupIsProvenUnlessRetiredKeysCouldCloseAnEarlierOne(t *testing.T) {
	for replaced, closable := range []bool{false, false, true} {
		known := withSecondGroup(t, replaced)
		first := known.Group(1).Origin.Epoch(known.Epoch.Config, 1).Config
		second, reordered, unknown := *first, *first, *first
		second.Epoch, second.Before = 1, first
		reordered.Members = []auth.PublicKey{first.Members[1], first.Members[0], first.Members[2], first.Members[3]}
		unknown.Group = 2
		for name, x := range map[string]struct {
			epoch *pbft.Config
			want  bool
		}{"the first epoch": {first, true}, "the second": {&second, !closable}, "a false first one": {&reordered, false}, "another group": {&unknown, false}} {
			if got := provenEpoch(known, known, x.epoch); got != x.want {
				t.Errorf("with %d retired keys, %s is proven: %t", replaced, name, got)
			}
		}
	}
}

// The keys of the last step are all current, but retired keys could have signed the step before it.
func TestEpochThatTheDirectoryDoesNotRecordNeedsItsWholeHistory(t *testing.T) {
	known := withSecondGroup(t, 2)
	first := known.Group(1).Origin.Epoch(known.Epoch.Config, 1).Config
	second := *first
	second.Epoch, second.Before, second.Members = 1, first, nil
	for _, n := range known.Nodes {
		second.Members = append(second.Members, n.Key)
	}
	third := second
	third.Epoch, third.Before = 2, &second
	if couldBeClosedByForgers(known, &second) || provenEpoch(known, known, &third) {
		t.Error("only epoch 0 has retired keys, and it must make every later epoch doubtful")
	}
}
