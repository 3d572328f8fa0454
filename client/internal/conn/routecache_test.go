package conn

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/failpoint"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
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

// onEpochsWrite has a function decide the steps in writing the epochs file of a new directory.
func onEpochsWrite(t *testing.T, step func() error) (cache *routeCache, stored func() bool) {
	cache = &routeCache{dir: t.TempDir()}
	path := filepath.Join(cache.dir, files.EpochsFile)
	failpoint.OnWrite = func(written string) error {
		if written != path {
			return nil
		}
		return step()
	}
	t.Cleanup(func() { cache.writing.Wait(); failpoint.OnWrite = nil })
	return cache, func() bool { _, err := os.Stat(path); return err == nil }
}

func TestSlowDiskHoldsUpNoChangeOfMembers(t *testing.T) {
	writing, disk := make(chan struct{}, 1), make(chan struct{})
	cache, stored := onEpochsWrite(t, func() error { tell(writing); <-disk; return nil })
	chain := []*message.Closing{{}, {}, {}}
	cache.saveEpochs(chain[:1]) // its caller holds the lock that all calls need
	<-writing
	cache.saveEpochs(chain[:2])
	cache.saveEpochs(chain)
	if close(disk); !cache.awaitEpochs() || !stored() {
		t.Fatal("the epochs are not stored")
	}
	var want wire.Writer
	for _, x := range chain {
		x.Encode(&want)
	}
	if got, err := os.ReadFile(filepath.Join(cache.dir, files.EpochsFile)); err != nil || !bytes.Equal(got, want.B) {
		t.Errorf("the file has %d bytes, want the %d of the newest chain: %v", len(got), len(want.B), err)
	}
}

func TestFailedWriteOfEpochsIsRepeated(t *testing.T) {
	failure := errors.New("no space left")
	cache, stored := onEpochsWrite(t, func() error { return failure })
	chain := []*message.Closing{{}}
	if cache.saveEpochs(chain); cache.awaitEpochs() || stored() {
		t.Fatal("a write that has failed counts as done")
	}
	failure = nil
	if cache.saveEpochs(chain); !cache.awaitEpochs() || !stored() {
		t.Fatal("the write is not repeated")
	}
	failure = errors.New("written once more")
	if cache.saveEpochs(chain); !cache.awaitEpochs() {
		t.Error(failure)
	}
}

func TestConfirmationIsNotAheadOfTheEpochs(t *testing.T) {
	for _, failure := range []error{nil, errors.New("no space left")} {
		cache, stored := onEpochsWrite(t, func() error { return failure })
		cache.saveEpochs([]*message.Closing{{}})
		cache.saveConfirmation(cache.dir, &message.Config{Epoch: 1}, time.Now(), 1)
		if _, err := os.Stat(filepath.Join(cache.dir, files.ConfirmedFile)); stored() != (failure == nil) || stored() != (err == nil) {
			t.Errorf("with the failure %v, the epochs are stored: %t; the confirmation: %v", failure, stored(), err)
		}
	}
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
