package node

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// A crash may come between the last two steps of a rotation: the log names the new key,
// and key.pem is still the old one.
func TestRotationContinuesAfterTheNewLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.genesis.Renewal, c.genesis.Created = true, time.Now().Add(-time.Hour).Format(time.RFC3339)
	c.found()
	c.start(0, 1, 3)
	dir := c.dirs[2]
	o := Options{Dir: dir, Log: slog.New(slog.DiscardHandler)}
	n, err := Start(Options{Dir: dir, Renew: time.Minute})
	noError(t, err)
	if err := n.Wait(); !errors.Is(err, ErrRenewed) {
		t.Fatal(err)
	}
	next, err := files.ReadKey(filepath.Join(dir, fileNextKey))
	noError(t, err)
	// The node may or may not have saved the new members. With them, it would not look at its log.
	noError(t, errors.Join(os.RemoveAll(filepath.Join(dir, files.DirectoryFile)), os.RemoveAll(filepath.Join(dir, files.EpochsFile))))

	noError(t, errors.Join(os.RemoveAll(filepath.Join(dir, dirLog)), datadir.CreateWAL(dir, c.genesis.ID(), newKey(t))))
	if _, err := startOrJoin(t.Context(), o); !errors.Is(err, datadir.ErrForeignWAL) {
		t.Fatalf("with the log of a third key: %v", err)
	}

	// Key files from an older copy of the directory must not cost the next key its votes.
	noError(t, errors.Join(os.RemoveAll(filepath.Join(dir, dirLog)), datadir.CreateWAL(dir, c.genesis.ID(), next)))
	log, err := storage.OpenLog(storage.LogOptions{Dir: filepath.Join(dir, dirLog)}, false, func(uint64, []byte) error { return nil })
	noError(t, err)
	log.Append([]byte("a vote"))
	noError(t, log.Close(true))
	if _, err := startOrJoin(t.Context(), o); !errors.Is(err, datadir.ErrForeignWAL) {
		t.Fatalf("with a log that the next key has used: %v", err)
	}

	noError(t, errors.Join(os.RemoveAll(filepath.Join(dir, dirLog)), datadir.CreateWAL(dir, c.genesis.ID(), next)))
	n, err = startOrJoin(t.Context(), o)
	noError(t, err)
	n.Stop()
	if noError(t, n.Wait()); !n.folder.Key.Equal(next) {
		t.Error("the node runs with another key than the group accepted")
	}
}

// A rotation that went on after the stop could write a key into a directory that is no longer locked.
func TestStopWaitsForTheRotationTask(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4, func(g *client.Genesis) { g.Renewal = true })
	stalled, resume := make(chan struct{}), make(chan struct{})
	stall := func(_ []string, a slog.Attr) slog.Attr { // unlike a writer, it holds no lock of the log
		if a.Value.String() == "key rotation scheduled" {
			close(stalled)
			<-resume
		}
		return a
	}
	n, err := Start(Options{Dir: c.dirs[0], Renew: time.Hour, Log: slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: stall}))})
	noError(t, err)
	<-stalled
	n.Stop()
	<-n.closing
	select {
	case <-n.done:
		t.Error("the node has stopped while its rotation task runs")
	case <-time.After(10 * graceTime):
	}
	close(resume)
	noError(t, n.Wait())
}

// endsAtTimeout is a context that ends as soon as a timeout is derived from it.
type endsAtTimeout struct {
	context.Context
	cancel context.CancelFunc
}

func (c endsAtTimeout) Deadline() (time.Time, bool) {
	c.cancel()
	return c.Context.Deadline()
}

// The stop waits for the rotation task, so a frozen peer must not hold that task for probeTimeout.
func TestScheduledRotationIsCancelledDuringItsProbe(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4, func(g *client.Genesis) { g.Renewal, g.Created = true, "2020-01-01T00:00:00Z" })
	f, err := openFolder(c.dirs[0])
	noError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	want := `msg="key rotation scheduled" at=` + f.renewalDue(time.Hour).Format(time.RFC3339)
	log := onLogLine(func(line string) {
		if strings.Contains(line, "key rotation") && !strings.Contains(line, want) {
			t.Errorf("the task logs %q, want only %q", line, want)
			cancel()
		}
	})
	n := &Node{o: Options{Dir: c.dirs[0], Renew: time.Hour, Log: slog.New(slog.NewTextHandler(log, nil))}, folder: f, calls: make(chan func())}
	go func() { (<-n.calls)() }()
	n.renewer(endsAtTimeout{ctx, cancel})
}
