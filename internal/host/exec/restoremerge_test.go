package exec

import (
	"crypto/sha256"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestStagedMergeWritesOnlyWhatDiffers(t *testing.T) {
	l, random := newUploaded(t), rand.New(rand.NewPCG(1, 1))
	slot, name := l.track(), []byte("merged")
	rows, old := slot.scopeOf(sha256.Sum256(name), partMachine), map[string]string{}
	lo, hi := verbatimRows(l.Machine)
	for range 200 {
		saved := map[string]string{}
		for range random.IntN(30) {
			saved[string([]byte{lo[0], byte(random.IntN(20))})] = "aaa"[:random.IntN(3)]
		}
		pages, want := []control.RestorePage{nil}, 0
		add := func(key, value string, continued bool) {
			pages[len(pages)-1] = append(pages[len(pages)-1], control.RestoreRow{Key: []byte(key), Value: []byte(value), Continued: continued})
			if continued || random.IntN(4) == 0 {
				pages = append(pages, nil)
			}
		}
		for _, key := range slices.Sorted(maps.Keys(saved)) {
			value := saved[key]
			if len(value) == 2 { // each half may equal the old value
				add(key, value[:1], true)
				value, want = value[1:], want+2
			} else if was, existed := old[key]; !existed || was != value {
				want++
			}
			add(key, value, false)
		}
		s, written := slot.staging(name), 0
		s.merged = nil
		for i, page := range append(pages, nil) {
			equal, _ := s.merge(l.Machine, page, i == len(pages))
			s.restoreMerged(l.Machine, page, equal)
			written += len(page) - len(equal)
		}
		clear(old)
		rows.Scan(lo, hi, func(key, value []byte) bool {
			old[string(key)] = string(value)
			return true
		})
		if !maps.Equal(old, saved) || written != want {
			t.Fatalf("%d writes gave %q; want %d and %q", written, old, want, saved)
		}
	}
}

// editingRestorer extends the key-value machine. It drops and rewrites some rows of a backup.
type editingRestorer struct{ kv.Machine }

func (m editingRestorer) RestoreRow(rows machine.Rows, key, value []byte) {
	switch string(value) {
	case "drop":
	case "rewrite":
		rows.Add(key, []byte("rewritten"))
	case "replace":
		rows.Delete(key)
		rows.Set(key, value)
	default:
		m.Machine.RestoreRow(rows, key, value)
	}
}

// A program may begin to wrap the key-value machine one node at a time, so both must merge alike.
func TestStagedMergeGivesAWrapperEveryRow(t *testing.T) {
	slot, name := newUploaded(t).track(), []byte("merged")
	lo, hi := verbatimRows(kv.Machine{})
	var page control.RestorePage
	for i, value := range []string{"keep", "drop", "rewrite", "replace"} {
		page = append(page, control.RestoreRow{Key: []byte{lo[0], byte(i)}, Value: []byte(value)})
	}
	slot.restorePage(kv.Machine{}, name, page)
	s := slot.staging(name)
	equal, _ := s.merge(editingRestorer{}, page, false)
	s.restoreMerged(editingRestorer{}, page, equal)
	var got []string
	slot.metered(name).Scan(lo, hi, func(_, value []byte) bool {
		got = append(got, string(value))
		return true
	})
	if len(equal) != len(page) || !slices.Equal(got, []string{"keep", "rewritten", "replace"}) {
		t.Errorf("%d rows were merged, and the values are %q", len(equal), got)
	}
}

// The second restore may begin before the first one's staging is discarded.
func TestStagedSwitchAfterAnotherLeavesNothingNewer(t *testing.T) {
	l := newUploaded(t)
	l.phases(directory.RestoreChecking, directory.RestoreClosing, directory.RestoreSwitching)
	l.kv(kv.Put{Key: []byte("added"), Value: []byte("later")})
	l.kv(kv.Access{Do: kv.RoleAdd, Role: "later"})
	grant := l.Control().Policy.Staging()
	grant.ID[0]++
	l.begin.ID = grant.ID
	for i := range l.pages {
		l.pages[i].ID = grant.ID
	}
	begin := message.NewRequest(l.epoch.Config, l.operator, message.Request{Session: sessionAt(l.wall, 255), Number: 1, Keyspace: pbft.ClusterKeyspace},
		[][]byte{control.EncodeOp(1, &control.Stage{Restore: control.Restore{Keyspace: []byte("space"), Step: control.RestoreBegin, ID: grant.ID, Link: l.begin.Link, Proof: l.begin.Proof}})})
	l.grantStaging(grant, begin)
	l.load(l.pages)
	l.phases(directory.RestoreChecking, directory.RestoreClosing, directory.RestoreSwitching)
	l.require("key", "saved")
	l.require("added", "")
	if r, _ := l.kv(kv.Access{Do: kv.RoleList}); len(r.Reply.(kv.AccessReply).Names) > 0 {
		t.Errorf("a later role is left: %+v", r.Reply)
	}
}

func TestStagedMergeOfAnEqualRowWritesNothing(t *testing.T) {
	slot, name := newUploaded(t).track(), []byte("merged")
	lo, _ := verbatimRows(kv.Machine{})
	page := control.RestorePage{{Key: lo, Value: make([]byte, 64<<10)}}
	before := slot.cost
	slot.restorePage(kv.Machine{}, name, page)
	write, s := slot.cost-before, slot.staging(name)
	equal, _ := s.merge(kv.Machine{}, page, false)
	before = slot.cost
	if s.restoreMerged(kv.Machine{}, page, equal); slot.cost-before > write/2 {
		t.Errorf("an equal row costs %d, and writing it %d", slot.cost-before, write)
	}
}
