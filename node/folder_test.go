package node

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// TestFolderRefusals: what FORMAT says is checked before it is used, and every
// refusal has a next step of its own.
func TestFolderRefusals(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	format := string(datadir.FormatText(c.genesis, 0))
	for text, want := range map[string]string{
		string(datadir.FormatText(c.genesis, -1)):        "no such node",
		string(datadir.FormatText(c.genesis, 1)):         "no such node",
		"tagma 9" + format[len("tagma 9"):]:              "format 9",
		format + "more":                                  "is damaged",
		string(datadir.FormatText(&client.Genesis{}, 0)): "different clusters or nodes",
		"x": "is damaged",
	} {
		if err := os.WriteFile(filepath.Join(c.dirs[0], files.FormatFile), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		_, err := Start(Options{Dir: c.dirs[0]})
		var e *client.Error
		if !errors.As(err, &e) || !strings.Contains(e.Cause, want) || e.Next == "" || client.Unknown(err) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
	os.Remove(filepath.Join(c.dirs[0], dirLog, "manifest"))
	os.Remove(filepath.Join(c.dirs[0], dirLog, "manifest.spare"))
	if err := os.WriteFile(filepath.Join(c.dirs[0], files.FormatFile), []byte(format), 0o644); err != nil {
		t.Fatal(err)
	}
	_, err := Start(Options{Dir: c.dirs[0]})
	var e *client.Error
	if !errors.Is(err, ErrAmnesia) || !errors.As(err, &e) || !strings.HasSuffix(err.Error(), "; "+e.Next) {
		t.Errorf("a log without its manifest: %v", err)
	}
}

// flipFolder turns a bit of each byte of a folder's small files: what such a folder
// says of itself is what it said before, or it is refused.
func flipFolder(t *testing.T, dir string) {
	t.Helper()
	want, err := openFolder(dir)
	if err != nil || len(want.Epochs) == 0 {
		t.Fatal("a folder that knows later epochs is wanted", err)
	}
	copied := filepath.Join(t.TempDir(), "copy")
	names := []string{files.FormatFile, fileKey, files.GenesisFile, files.DirectoryFile}
	for _, name := range names {
		raw, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		refused := 0
		for at := range raw {
			if at%7 > 0 && len(raw) > 1000 {
				continue
			}
			if err := errors.Join(os.RemoveAll(copied), os.MkdirAll(copied, 0o700)); err != nil {
				t.Fatal(err)
			}
			for _, other := range names {
				text, err := os.ReadFile(filepath.Join(dir, other))
				if err != nil {
					t.Fatal(err)
				}
				if other == name {
					text[at] ^= 1 << (at % 8)
				}
				if err := os.WriteFile(filepath.Join(copied, other), text, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			f, err := openFolder(copied)
			if err != nil {
				refused++
				continue
			}
			if f.ID != want.ID || !f.Key.Equal(want.Key) || f.Address != want.Address || !bytes.Equal(f.Genesis.Encode(), want.Genesis.Encode()) {
				t.Errorf("%s, byte %d of %d: another folder was opened", name, at, len(raw))
			}
		}
		if refused == 0 {
			t.Errorf("%s: no damage was seen", name)
		}
	}
}

// TestDamagedKey: a member whose key file has changed does not wait for ever to
// become one.
func TestDamagedKey(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	path := filepath.Join(c.dirs[0], fileKey)
	if err := errors.Join(os.Remove(path), client.WriteKey(path, newKey(t))); err != nil {
		t.Fatal(err)
	}
	if _, err := Start(Options{Dir: c.dirs[0]}); !errors.Is(err, ErrNewcomer) {
		t.Fatal(err)
	}
	if err := Join(t.Context(), Options{Dir: c.dirs[0]}); !errors.Is(err, datadir.ErrForeignWAL) || !strings.HasSuffix(err.Error(), "own key.pem and log") {
		t.Fatal(err)
	}
}

func TestAdviceForARetiredKey(t *testing.T) {
	t.Parallel()
	const newer = "node 1 has a newer key; use the directory that has the new key, or run `tagma node replace 1`"
	c := newCluster(t, 4)
	for name, x := range map[string]struct {
		state               directory.NodeState
		destroyed, unlisted bool
		convicted           bool
		want                string
	}{
		"active":    {state: directory.Active, want: newer},
		"leaving":   {state: directory.Leaving, want: newer}, // its groups may need it until they have moved
		"evicted":   {state: directory.Evicted, want: newer},
		"destroyed": {state: directory.Evicted, destroyed: true, want: "declared its key destroyed"},
		"removed":   {state: directory.Removed, destroyed: true, want: ErrReplaced.Error()},
		"convicted": {state: directory.Evicted, destroyed: true, convicted: true, want: "it is convicted of lying"},
		"unlisted":  {unlisted: true, want: ErrReplaced.Error()},
	} {
		f, err := openFolder(c.dirs[1])
		noError(t, err)
		f.ID = -1 // as in a directory from `tagma keygen node`
		if x.convicted {
			f.Directory.Snapshot = directorytest.Convicted(f.Directory.Snapshot, 1, message.ChargeEquivocation, 0)
		}
		n := f.Directory.Node(1)
		if n.State = x.state; x.destroyed {
			n.Former = append(n.Former, n.Key)
		}
		if x.unlisted {
			f.Key, err = f.nextKey()
			noError(t, err)
		}
		if err := f.whyRetired(); !errors.Is(err, ErrReplaced) || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%s: %v, want %q", name, err, x.want)
		}
		var log strings.Builder
		f.logStop(slog.New(slog.NewTextHandler(&log, nil)), f.whyRetired())
		if strings.Contains(log.String(), "level=ERROR") == (x.state == directory.Removed) {
			t.Errorf("%s: %s", name, &log)
		}
	}
}
