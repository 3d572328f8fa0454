package conn

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// FuzzCacheFiles checks that corrupt files give a client neither routes nor trust.
func FuzzCacheFiles(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte(`{"cluster":"00","time":"2999-01-01T00:00:00Z"}`))
	f.Add(codec.Encode(&savedRoutes{{Rows: []directory.Proof{{Row: directory.Row{Key: directory.GroupRow(1)}}}}}))
	f.Fuzz(func(t *testing.T, raw []byte) {
		r, dir := testLoop(t).r, t.TempDir()
		r.Genesis().Created = "2000-01-01T00:00:00Z"
		for _, name := range []string{routesFile, operatorsFile, files.ConfirmedFile} {
			if err := os.WriteFile(filepath.Join(dir, name), raw, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		allocs.Check(t, 3*len(raw), allocs.Default, func() { r.cache.load(dir, r.table) })
		if err := r.loadTrust(time.Hour); len(r.cache.routes) > 0 || r.table.Policy().Number > 1 || !errors.Is(err, ErrTrustExpired) {
			t.Fatalf("%d routes; trust: %v", len(r.cache.routes), err)
		}
	})
}

func TestIdleSessionsAreDropped(t *testing.T) {
	r := testLoop(t).r
	other := r.Bind(Binding{Keyspace: "other"})
	other.locate(t.Context())
	r.round()
	session := other.loop.core
	if r.Bind(Binding{Keyspace: "other"}) != other {
		t.Fatal("clients of one keyspace do not share a session")
	}
	other.loop.held, other.loop.busy = nil, false
	if r.evict(time.Now().Add(time.Hour)); len(r.loops)+len(r.keyspaces) > 0 {
		t.Fatalf("%d loops and %d keyspaces are left", len(r.loops), len(r.keyspaces))
	}
	other.loop.orderedAt -= time.Hour.Milliseconds()
	other.locate(t.Context())
	if r.round(); len(r.loops) != 1 || other.loop.core == session {
		t.Error("a client that was idle for an hour does not continue in a new session")
	}
}
