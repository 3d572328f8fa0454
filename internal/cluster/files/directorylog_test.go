package files

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

// savedNode is a node's directory of 40 nodes, with the log that saves it.
type savedNode struct {
	DirectoryLog
	t       testing.TB
	edit    *directory.Directory
	keeper  *directorytest.Group
	first   *directory.Copy // version 0
	current *directory.Copy
}

func newSavedNode(t testing.TB) *savedNode {
	f := &directory.Founding{Threshold: 1, Policy: directory.FirstPolicy(protocol.Newest),
		Groups: []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Everything()}}}
	for id := range 40 {
		f.Nodes = append(f.Nodes, directory.Identity{Node: placement.Node{Key: directorytest.Signer(id).Public(), Address: fmt.Sprint("node:", id+1)}})
	}
	n := &savedNode{DirectoryLog: DirectoryLog{Dir: t.TempDir()}, t: t, edit: directory.Edit(directory.Memory{}, 1), keeper: directorytest.NewGroup(wire.Digest{1}, 0)}
	n.first = directory.NewCopy(f, n.keeper.Epoch, auth.Ed25519{})
	n.current = n.first.Clone()
	n.edit.Found(f, f.FirstEpoch(), nil)
	n.save()
	return n
}

func (n *savedNode) must(err error) {
	if n.t.Helper(); err != nil {
		n.t.Fatal(err)
	}
}

// stage makes a new version.
func (n *savedNode) stage() {
	n.edit.Hold(n.current.Version + 1)
	stamp, rows := n.edit.Commit()
	n.must(n.current.Apply(&directory.Update{Closings: directory.Closings{List: n.keeper.Epoch.Chain}, Rows: rows, Certificate: n.keeper.Certify(stamp)}))
	n.Stage(n.current)
}

func (n *savedNode) save() {
	n.stage()
	n.must(n.Flush())
}

func (n *savedNode) file(name string) []byte {
	raw, _ := os.ReadFile(filepath.Join(n.Dir, name)) // a missing file is empty
	return raw
}

func (n *savedNode) setLog(raw []byte) {
	n.must(os.WriteFile(filepath.Join(n.Dir, DirectoryLogFile), raw, 0o600))
}

func (n *savedNode) load() *directory.Copy {
	c := n.first.Clone()
	n.must(loadDirectory(n.Dir, c))
	return c
}

func (n *savedNode) wantCurrent(when string) {
	if n.t.Helper(); !reflect.DeepEqual(n.load().Export(), n.current.Export()) {
		n.t.Fatalf("%s: the files give version %d, want %d", when, n.load().Version, n.current.Version)
	}
}

func TestDirectoryLogAppendsAndCompacts(t *testing.T) {
	n, rewrites := newSavedNode(t), 0
	for i := range 20 {
		base := n.file(DirectoryFile)
		if i%7 < 2 {
			n.keeper.Replace(0, directorytest.Signer(100+i))
		}
		n.save()
		if n.wantCurrent("after a change"); !bytes.Equal(base, n.file(DirectoryFile)) {
			rewrites++
		}
		if size := len(n.file(DirectoryLogFile)); size > 2*len(base) {
			t.Fatalf("the log has %d bytes, and the directory %d", size, len(base))
		}
	}
	if rewrites == 0 || rewrites > 3 {
		t.Errorf("20 changes have rewritten the directory %d times", rewrites)
	}
	n.must(n.Compact(n.current))
	if !bytes.Equal(n.file(DirectoryFile), codec.Encode(n.current.Export())) || Exists(n.Dir, DirectoryLogFile) {
		t.Error("a stopped node does not leave the one file that earlier builds read")
	}
}

func TestDirectoryLogAfterACrash(t *testing.T) {
	n := newSavedNode(t)
	n.save()
	intact := len(n.file(DirectoryLogFile))
	n.save()
	log := n.file(DirectoryLogFile)
	flipped, altered := bytes.Clone(log), bytes.Clone(log)
	flipped[intact+40] ^= 1
	altered[bytes.LastIndex(log, n.current.Since(2, 0).Rows[0].Value)] ^= 1 // it still decodes
	for name, raw := range map[string][]byte{"a torn head": log[:intact+3], "a torn record": log[:len(log)-1], "a flipped bit": flipped,
		"an altered row": altered, "zeros": append(log[:intact:intact], make([]byte, 64)...)} {
		if n.setLog(raw); n.load().Version != 2 {
			t.Errorf("%s: version %d, want 2", name, n.load().Version)
		}
	}
	n.DirectoryLog = DirectoryLog{Dir: n.Dir}
	n.save()
	n.wantCurrent("after a restart")
	n.setLog(log)
	n.wantCurrent("with a log that has outlived its compaction")
}

func TestACleanStopFoldsInTheLogOfACrash(t *testing.T) {
	n := newSavedNode(t)
	n.save()
	n.DirectoryLog = DirectoryLog{Dir: n.Dir}
	n.must(n.Compact(n.load()))
	if n.wantCurrent("after the stop"); Exists(n.Dir, DirectoryLogFile) {
		t.Error("the log is left")
	}
}

func TestDirectoryLogRecoversFromAFailedWrite(t *testing.T) {
	n := newSavedNode(t)
	path := filepath.Join(n.Dir, DirectoryLogFile)
	n.must(os.Mkdir(path, 0o700))
	if n.stage(); n.Flush() == nil {
		t.Fatal("the write did not fail")
	}
	n.must(os.Remove(path))
	n.edit.SetHealth(7, directory.Down)
	n.save()
	n.wantCurrent("after the next change")
	if Exists(n.Dir, DirectoryLogFile) {
		t.Error("the log goes on after a gap")
	}
}

func FuzzDirectoryLog(f *testing.F) {
	n := newSavedNode(f)
	base := n.current.Clone()
	n.save()
	f.Add(n.file(DirectoryLogFile))
	f.Fuzz(func(t *testing.T, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(b []byte) { decodeDirectoryLog(b) })
		mutation.Around(t, seed, func(raw []byte) {
			if u := decodeDirectoryLog(raw); u.Rows != nil {
				if c := base.Clone(); c.Load(u) == nil && c.Version > base.Version && !reflect.DeepEqual(c.Snapshot, n.current.Snapshot) {
					t.Errorf("I13: the log %x gives a false directory", raw)
				}
			}
		})
	})
}
