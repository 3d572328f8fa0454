package node

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tagma-db/tagma/internal/state/storage"
)

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// hangTimeout ends a wait that will never succeed. Under the race detector, a correct
// cluster can take minutes for a few changes of its members.
const hangTimeout = 5 * time.Minute

// pollUntil waits for a condition.
func pollUntil(t testing.TB, what string, holds func() bool) {
	t.Helper()
	poll, deadline := time.Tick(10*time.Millisecond), time.After(hangTimeout)
	for !holds() {
		select {
		case <-poll:
		case <-deadline:
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

// capturedLog collects what a node logs.
type capturedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *capturedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *capturedLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func (l *capturedLog) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}

func (l *capturedLog) await(t testing.TB, part string, times int) {
	t.Helper()
	pollUntil(t, part, func() bool { return l.count(part) >= times })
}

func TestUnsupportedSystems(t *testing.T) {
	var log capturedLog
	if err := checkSystem("windows", log.logger()); err == nil || !strings.Contains(err.Error(), "supported on Linux") {
		t.Errorf("windows: %v", err)
	}
	for _, goos := range []string{"linux", "darwin", "freebsd"} {
		noError(t, checkSystem(goos, log.logger()))
		if warned := log.count("os="+goos) > 0; warned != (goos != "linux") {
			t.Errorf("%s: warned %v", goos, warned)
		}
	}
}

func TestNameThatResolvesToLoopbackListensOnAllInterfaces(t *testing.T) {
	t.Parallel()
	hosts := map[string][]string{"self": {"127.0.1.1"}, "twin": {"127.0.1.2"}, "other": {"10.0.0.2"}, "localhost": {"127.0.0.1"}, "a.localhost": {"::1"},
		"ip6-localhost": {"::1"}, "localhost.localdomain": {"127.0.0.1"}, "LOCALHOST.": {"127.0.0.1"}, "localhost-1": {"127.0.1.1"}}
	lookup := func(_ context.Context, name string) ([]string, error) { return hosts[name], nil }
	for _, c := range []struct {
		members  []string // the first is this node
		want     string
		warnings int
	}{
		{[]string{"self:7400", "other:7400"}, ":7400", 0},
		{[]string{"self:7400", "self:7401", "other:7400"}, ":7400", 0},
		{[]string{"self:7400", "unknown:7400"}, ":7400", 0},
		{[]string{"localhost-1:7400", "other:7400"}, ":7400", 0},
		{[]string{"self:7400"}, "self:7400", 1},
		{[]string{"ip6-localhost:7400", "other:7400"}, "ip6-localhost:7400", 0},
		{[]string{"localhost.localdomain:7400", "other:7400"}, "localhost.localdomain:7400", 0},
		{[]string{"LOCALHOST.:7400", "other:7400"}, "LOCALHOST.:7400", 0},
		{[]string{"self:7400", "twin:7400"}, "self:7400", 1},
		{[]string{"other:7400", "self:7400"}, "other:7400", 0},
		{[]string{"localhost:7400", "other:7400"}, "localhost:7400", 0},
		{[]string{"a.localhost:7400"}, "a.localhost:7400", 0},
	} {
		var log capturedLog
		if got := bindAddress(log.logger(), c.members[0], c.members, lookup); got != c.want || log.count("--listen") != c.warnings {
			t.Errorf("%+v: listens on %s with %d warnings", c, got, log.count("--listen"))
		}
	}
}

func TestListenOverridesAddress(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	n, err := Start(Options{Dir: c.dirs[0], Addresses: map[int]string{0: "127.0.0.1:0"}, Listen: c.genesis.Nodes[0].Address})
	noError(t, err)
	c.nodes[0] = n
	defer c.stop(0)
	if revision := c.open().put("k", "v"); revision != 2 {
		t.Errorf("revision %d", revision)
	}
}

func TestLostPeersAreLogged(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.start(1, 2)
	var log capturedLog
	n, err := Start(Options{Dir: c.dirs[0], Log: log.logger()})
	noError(t, err)
	c.nodes[0] = n
	log.await(t, `WARN msg="cannot connect to peer" peer=3 address=`+c.genesis.Nodes[3].Address, 1)
	log.await(t, `"peer connected"`, 2)
	c.stop(2)
	log.await(t, `WARN msg="peer connection lost" peer=2`, 1)
	c.start(2)
	log.await(t, `"peer connected" peer=2`, 2)
	c.stop(0)
	if log.count("connection lost") != 1 || log.count("peer=3") != 1 {
		t.Errorf("each outage is logged once, and a clean stop is none:\n%s", &log.text)
	}
}

// unwritableDisk fails to create the lock file, as the operating system's disk would.
type unwritableDisk struct {
	storage.FS
	errno syscall.Errno
}

func (d unwritableDisk) Lock(name string) (io.Closer, error) {
	return nil, &fs.PathError{Op: "open", Path: name, Err: d.errno}
}

func TestUnwritableDirectory(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	for errno, want := range map[syscall.Errno]string{
		syscall.EROFS: "the file system is read-only", syscall.EACCES: "no permission", syscall.ENOSPC: "out of disk space",
		syscall.EDQUOT: "out of disk space", syscall.EMFILE: "ulimit", syscall.ENOLCK: "does not support locks",
	} {
		_, err := Start(Options{Dir: c.dirs[0], FS: unwritableDisk{storage.Disk(), errno}})
		if !errors.Is(err, errno) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "in use") {
			t.Errorf("%v: %v", errno, err)
		}
	}
}

// fileSums returns a checksum of every file below dir.
func fileSums(t *testing.T, dir string) map[string]uint32 {
	sums := map[string]uint32{}
	noError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		sums[path] = crc32.ChecksumIEEE(content)
		return err
	}))
	return sums
}

func TestNewerPebbleIsRefusedUntouched(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0)
	c.stop(0)
	for i, version := range []pebble.FormatMajorVersion{pebble.FormatNewest, 99} {
		marker := fmt.Sprintf("marker.format-version.%06d.%03d", 100+i, version)
		noError(t, os.WriteFile(filepath.Join(c.dirs[0], dirRows, marker), nil, 0o600))
		before := fileSums(t, c.dirs[0])
		_, err := Start(Options{Dir: c.dirs[0]})
		if !errors.Is(err, storage.ErrFormat) || !strings.Contains(err.Error(), "use the release that wrote it") {
			t.Fatalf("format %d: %v", version, err)
		}
		if after := fileSums(t, c.dirs[0]); !maps.Equal(before, after) {
			t.Errorf("format %d: the directory changed from\n%v to\n%v", version, before, after)
		}
	}
}

func TestTablesZeroedUnderRunningNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0, 1, 2, 3)
	s, n, value := c.open(), c.nodes[3], strings.Repeat("value", 2000)
	s.put("k", value)
	c.settled(3, 0, 1, 2)
	_, err := n.disk.stores()[0].rows.Flush()
	n.disk.scrub(nil, 1<<30) // fills the caches
	noError(t, errors.Join(err, n.disk.stores()[0].rows.Err()))
	tables, err := filepath.Glob(filepath.Join(c.dirs[3], dirRows, "*.sst"))
	noError(t, err)
	n.after(0, func() { // under the loop lock, so that the node does not close the store meanwhile
		for _, path := range tables {
			content, err := os.ReadFile(path)
			clear(content[:len(content)/2])
			if err := errors.Join(err, os.WriteFile(path, content, 0o600)); err != nil {
				t.Error(err)
			}
		}
		if n.disk.scrub(nil, 1<<30); n.disk.stores()[0].rows.Err() == nil {
			n.Stop()
		}
		n.wake()
	})
	if err := n.Wait(); !errors.Is(err, storage.ErrDamaged) || !strings.Contains(err.Error(), ".sst") {
		t.Fatalf("after one pass: %v", err)
	}
	c.start(3)
	c.settled(3, 0, 1, 2)
	c.stop(1) // so that the group needs the repaired node
	if s.get("k") != value {
		t.Error("the value changed")
	}
}

func TestIdleIsReported(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	var calls atomic.Int64
	n, err := Start(Options{Dir: c.dirs[0], Idle: func() { calls.Add(1) }})
	noError(t, err)
	c.nodes[0] = n
	defer c.stop(0)
	pollUntil(t, "idle after the start", func() bool { return calls.Swap(0) > 0 })
	c.open().put("k", "v")
	pollUntil(t, "idle after a write", func() bool { return calls.Load() > 0 })
}

func TestUnlockableSurvivorIsNotCalledRunning(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	noError(t, os.Mkdir(filepath.Join(c.dirs[0], "LOCK"), 0o700)) // cannot be opened for writing, even by root
	_, err := Salvage(t.TempDir(), c.dirs)
	if err == nil || !strings.Contains(err.Error(), "writable disk") || strings.Contains(err.Error(), "is running") {
		t.Error(err)
	}
}

func TestReadmeNamesSupportedSystems(t *testing.T) {
	readme, err := os.ReadFile("../README.md")
	noError(t, err)
	_, rest, _ := strings.Cut(string(readme), "\nSupported systems:")
	line, _, _ := strings.Cut(rest, "\n")
	for _, want := range []string{"Linux", "macOS", "not run on Windows"} {
		if !strings.Contains(line, want) {
			t.Errorf("the line on supported systems lacks %q: %q", want, line)
		}
	}
}
