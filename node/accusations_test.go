package node

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// withNode returns a directory in which only node 2 has a row of interest.
func withNode(version uint64, n directory.Node) *directory.Snapshot {
	n.ID = 2
	return &directory.Snapshot{Version: version, Nodes: []*directory.Node{{}, {}, &n}}
}

func keyedRow(key byte, sinceHours, renewalsHours int64) (n directory.Node) {
	const hour = 3_600_000
	n.Key, n.KeySince, n.Renewals = auth.PublicKey{key}, sinceHours*hour, renewalsHours*hour
	return n
}

func TestOnlyOperatorsEndAnAccusation(t *testing.T) {
	first, rotated := keyedRow(1, 0, 0), keyedRow(2, 100, 101)
	evicted, removed := first, first
	evicted.State, removed.State = directory.Evicted, directory.Removed
	for name, x := range map[string]struct {
		rows  []directory.Node // that the holder sees, with a power loss after each
		stays bool
	}{
		"evicted":                        {[]directory.Node{evicted, first}, true},
		"rotates twice":                  {[]directory.Node{rotated, keyedRow(3, 100, 102)}, true},
		"removed":                        {[]directory.Node{removed}, false},
		"replaced":                       {[]directory.Node{keyedRow(2, 100, 0)}, false},
		"rotates, and is replaced":       {[]directory.Node{rotated, keyedRow(3, 100, 101)}, false},
		"both while the holder was down": {[]directory.Node{keyedRow(3, 200, 101)}, false},
	} {
		c := newCourt()
		reopen := func(s *directory.Snapshot) *accusations {
			c.fsys = c.fsys.Crash()
			return openAccusations(c.fsys, "node-0", s, slog.New(slog.DiscardHandler))
		}
		s := withNode(1, first)
		k := reopen(s)
		k.add(&directory.Copy{Snapshot: s}, s.Node(2), first.Key, c.twice(2, 2, 5), 1)
		for i, row := range x.rows {
			s = withNode(uint64(2+i), row)
			k.follow(s)
			k.close()
			k = reopen(s)
		}
		if k.close(); x.stays { // the node's copy of the directory may have lost its newest versions
			k = reopen(withNode(1, first))
			k.close()
		}
		if got := k.report(false).List; (len(got) == 1 && len(got[0].Proof) > 0 && !got[0].Late) != x.stays {
			t.Errorf("%s: the holder keeps %+v", name, got)
		}
	}
}

// keyHistory is a directory in which node 4, which has no seat, changes its key.
type keyHistory struct {
	t     *testing.T
	store directory.Memory
	group *directorytest.Group
	known *directory.Copy
	keys  int // that were handed out
}

func newKeyHistory(t *testing.T) *keyHistory {
	h := &keyHistory{t: t, store: directory.Memory{}, group: directorytest.NewGroup(wire.Digest{1}, 0)}
	f := &directory.Founding{Threshold: 1, Renewal: true, Operators: []directory.Operator{{Key: directorytest.Signer(9000).Public()}},
		Policy: directory.Policy{Number: 1, Settings: directory.DefaultSettings()},
		Groups: []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Everything()}}}
	for range 5 {
		f.Nodes = append(f.Nodes, h.nextIdentity())
	}
	h.known = directory.NewCopy(f, h.group.Epoch, auth.Ed25519{})
	h.edit(func(d *directory.Directory) error {
		d.Found(f, f.FirstEpoch(), nil)
		return nil
	})
	for version := protocol.V3; version <= protocol.Newest; version++ {
		h.edit(func(d *directory.Directory) error {
			err := d.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: version}})
			for id := range f.Nodes {
				d.SetSupport(d.Node(id))
			}
			d.Activate()
			return err
		})
	}
	return h
}

func (h *keyHistory) nextIdentity() directory.Identity {
	h.keys++
	return directory.Identity{Node: placement.Node{Key: directorytest.Signer(h.keys - 1).Public(), Address: fmt.Sprintf("node-%d:7400", h.keys)}}
}

// edit makes a new version, always at the same agreed time.
func (h *keyHistory) edit(change func(*directory.Directory) error) {
	d := directory.Edit(h.store, 1000)
	noError(h.t, change(d))
	stamp, rows := d.Commit()
	noError(h.t, h.known.Apply(&directory.Update{Rows: rows, Certificate: h.group.Certify(stamp)}))
}

// apply takes the steps "rotate", "replace" and "move", which keeps the key, for node 4, and "other", which replaces node 3.
func (h *keyHistory) apply(steps string) {
	for step := range strings.FieldsSeq(steps) {
		h.edit(func(d *directory.Directory) error {
			next := h.nextIdentity()
			switch step {
			case "rotate":
				return d.Rotate(&directory.Rotation{Old: d.Node(4).Key, New: next.Key})
			case "other":
				return d.Run(&directory.ReplaceNode{ID: 3, With: next})
			case "move":
				next.Key = d.Node(4).Key
			}
			return d.Run(&directory.ReplaceNode{ID: 4, With: next})
		})
	}
}

func TestReplacementEndsAnAccusationWhoseHolderWasDown(t *testing.T) {
	for _, x := range []struct {
		before, missed string // the steps before the lie, and while the holder is down
		stays          bool
	}{
		{"", "rotate rotate replace", false},
		{"", "replace rotate", false},
		{"", "rotate replace rotate", false},
		{"replace", "replace rotate", false},
		{"", "rotate rotate rotate rotate", true},
		{"", "rotate move other", true},
		{"replace", "rotate", true},
	} {
		c, h, log := newCourt(), newKeyHistory(t), slog.New(slog.DiscardHandler)
		h.apply(x.before)
		key, item := h.known.Node(4).Key, c.twice(2, 2, 5)
		k := openAccusations(c.fsys, "node-0", h.known.Snapshot, log)
		k.add(h.known, h.known.Node(4), key, item, 1)
		k.close()
		h.apply(x.missed)
		k = openAccusations(c.fsys, "node-0", h.known.Snapshot, log)
		k.add(h.known, h.known.Node(4), key, item, 2) // its replica finds the item in its own files
		k.close()
		if stays := len(k.list) == 1 && k.count() == 1 && len(k.list[0].Proof) > 0; stays != x.stays || !stays && len(k.list) > 0 {
			t.Errorf("%+v: the holder keeps %+v", x, k.list)
		}
	}
}

func TestHolderDoesNotVouchForALateItem(t *testing.T) {
	c, k, old := newCourt(), &accusations{}, auth.PublicKey{1}
	replaced := withNode(2, keyedRow(2, 100, 0))
	if k.add(&directory.Copy{Snapshot: replaced}, replaced.Node(2), old, c.twice(2, 2, 5), 1); len(k.list) > 0 {
		t.Fatal("the successor of a replaced node is accused")
	}
	s := withNode(2, keyedRow(2, 100, 101))
	if k.add(&directory.Copy{Snapshot: s}, s.Node(2), old, c.twice(2, 2, 5), 1); len(k.list) != 1 || !k.list[0].Late {
		t.Fatalf("after an item against a retired key: %+v", k.list)
	}
	if k.add(&directory.Copy{Snapshot: s}, s.Node(2), s.Node(2).Key, c.twice(2, 2, 6), 1); len(k.list) != 1 || k.list[0].Late {
		t.Fatalf("after an item against the current key: %+v", k.list)
	}
}

func TestAccusationsAreBounded(t *testing.T) {
	c, s := newCourt(), &directory.Snapshot{Version: 1}
	k := openAccusations(c.fsys, "node-0", s, slog.New(slog.DiscardHandler))
	k.close()
	k.filer = nil
	for id := range control.MaxAccusations + 1 {
		size := smallProof - 1<<10
		if id < 3 {
			size = 900 << 10
		}
		frame := wire.Encode(wire.Header{}, make([]byte, size))
		k.add(&directory.Copy{Snapshot: s}, &directory.Node{ID: id}, auth.PublicKey{}, &message.Evidence{Charge: message.ChargeInvalid, Frames: []*wire.Frame{frame}}, 1)
	}
	all, public := k.report(true), k.report(false)
	if len(all.List) != control.MaxAccusations || all.List[1].Proof == nil || all.List[2].Proof != nil || all.List[3].Proof == nil {
		t.Errorf("%d accusations, of which the third large one must lack its proof", len(all.List))
	}
	if public.List[0].Proof != nil || public.List[3].Proof == nil {
		t.Error("a client must get the small proofs only")
	}
	if _, err := wire.Decode(control.Packet{Body: all}.Frame(wire.Digest{}).Raw()); err != nil {
		t.Errorf("they do not fit into a frame: %v", err)
	}
	files, err := storage.OpenFiles(c.fsys, filepath.Join("node-0", datadir.AccusationsDir))
	if err != nil || files.Write(datadir.AccusationFile(1), []byte("torn")) != nil {
		t.Fatal(err)
	}
	k = openAccusations(c.fsys, "node-0", s, slog.New(slog.DiscardHandler))
	if k.close(); len(k.list) > 0 {
		t.Errorf("a damaged file accuses: %+v", k.list)
	}
}

func TestForeignEntryHidesNoAccusation(t *testing.T) {
	dir, s, log := t.TempDir(), withNode(1, keyedRow(1, 0, 0)), slog.New(slog.DiscardHandler)
	k := openAccusations(storage.Disk(), dir, s, log)
	k.add(&directory.Copy{Snapshot: s}, s.Node(2), s.Node(2).Key, &message.Evidence{Charge: message.ChargeBatch, Frames: []*wire.Frame{wire.Encode(wire.Header{}, nil)}}, 1)
	k.close()
	if err := os.Mkdir(filepath.Join(dir, datadir.AccusationsDir, ".snapshot"), 0o700); err != nil {
		t.Fatal(err)
	}
	k = openAccusations(storage.Disk(), dir, s, log)
	if k.close(); len(k.list) != 1 {
		t.Fatalf("the holder keeps %+v", k.list)
	}
	if k.report(false).List[0].Proof != nil || k.report(true).List[0].Proof == nil {
		t.Error("only operators may get an invalid batch")
	}
}
