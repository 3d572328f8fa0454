package clients

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/snapshot"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
)

// awaitSpace polls until a figure is at most limit, and returns it.
func awaitSpace(t *testing.T, what string, limit int64, figure func() int64) int64 {
	t.Helper()
	for end, poll := time.Now().Add(time.Minute), time.Tick(50*time.Millisecond); ; <-poll {
		if got := figure(); got <= limit {
			return got
		} else if time.Now().After(end) {
			t.Fatalf("%s stays at %d, above %d", what, got, limit)
		}
	}
}

// diskBytes is the allocated size of etcd's database, or the largest of any node's store and WAL.
// On a busy machine one node may skip the Defragment by state transfer, so `go test` leaves one out.
func (s *heavyServer) diskBytes(t *testing.T) int64 {
	var sizes []int64
	dirs := []string{"node-0", "node-1", "node-2", "node-3"}
	if s.name == "etcd" {
		dirs = []string{"member/snap"}
	}
	for _, dir := range dirs {
		var size int64
		check(t, filepath.WalkDir(filepath.Join(s.dir, dir), func(path string, _ fs.DirEntry, err error) error {
			if info, gone := os.Stat(path); gone == nil && info.Name() != "reserve" {
				size += 512 * info.Sys().(*syscall.Stat_t).Blocks
			}
			return err
		}))
		sizes = append(sizes, size)
	}
	if slices.Sort(sizes); len(sizes) > 1 && heavyPercent == 0 {
		sizes = sizes[:len(sizes)-1]
	}
	return slices.Max(sizes)
}

// writeHistory puts incompressible values, cycling through some keys, and returns the last revision.
func (s *heavyServer) writeHistory(t *testing.T, keys, count, size int) (revision int64) {
	value := make([]byte, size)
	for i := 0; i < count; {
		var puts []clientv3.Op
		for ; i < count && len(puts) < min(keys, 128) && len(puts)*size < 512<<10; i++ {
			_, _ = rand.Read(value)
			puts = append(puts, clientv3.OpPut(heavyKey("history/", i%keys), string(value)))
		}
		r, err := s.Txn(t.Context()).Then(puts...).Commit()
		check(t, err)
		revision = r.Header.Revision
	}
	return revision
}

func (s *heavyServer) databaseStatus(t *testing.T) *clientv3.StatusResponse {
	r, err := s.Status(t.Context(), s.address)
	check(t, err)
	return r
}

// Compaction and Defragment return the disk space of history, and Status shows it.
func TestHeavySpaceComesBack(t *testing.T) {
	const left = 2 << 20
	large, small := heavySize(60, 3000), heavySize(3000, 100_000)
	runHeavy(t, heavySetup{}, func(t *testing.T, s *heavyServer) {
		for _, c := range []struct {
			name              string
			keys, count, size int
			deleted, busy     bool
		}{
			{name: "overwritten values", keys: 3, count: large, size: 100_000},
			{name: "deleted values", keys: large, count: large, size: 100_000, deleted: true, busy: true},
			{name: "small values", keys: 128, count: small, size: 100},
		} {
			revision, written := s.writeHistory(t, c.keys, c.count, c.size), int64(c.count*c.size)
			awaitSpace(t, "history missing from Status", 0, func() int64 { return written - s.databaseStatus(t).DbSizeInUse })
			if r := s.databaseStatus(t); r.DbSize < r.DbSizeInUse || r.DbSizeInUse > 3*written+left {
				t.Errorf("%s: %d bytes written, size %d, in use %d", c.name, written, r.DbSize, r.DbSizeInUse)
			}
			if c.deleted {
				r, err := s.Delete(t.Context(), "history/", clientv3.WithPrefix())
				check(t, err)
				revision = r.Header.Revision
			}
			before, began := s.diskBytes(t), time.Now()
			free := func() {
				_, err := s.Compact(t.Context(), revision, clientv3.WithCompactPhysical())
				check(t, err)
				_, err = s.Defragment(t.Context(), s.address)
				check(t, err)
			}
			if c.busy && heavyPercent > 0 {
				s.measure(t, "compact and defragment under writes", free)
				_, err := s.Defragment(t.Context(), s.address) // the writes have grown the WAL again
				check(t, err)
			} else {
				free()
			}
			after := awaitSpace(t, "disk use", left, func() int64 { return s.diskBytes(t) })
			t.Logf("%-5s %s: %d KiB on disk, %d KiB after %.2f s", s.name, c.name, before>>10, after>>10, time.Since(began).Seconds())
			awaitSpace(t, "the database size", left, func() int64 { return s.databaseStatus(t).DbSize })
			r, err := s.Get(t.Context(), "history/", clientv3.WithPrefix(), clientv3.WithRev(revision))
			if check(t, err); c.deleted && r.Count != 0 || !c.deleted && len(r.Kvs) != c.keys {
				t.Errorf("%s: %d keys remain", c.name, r.Count)
			}
		}
	})
}

// etcd first compacts by revision after five minutes; AWAIT_ETCD_COMPACTOR=1 waits for that too.
func TestCompactionByRevision(t *testing.T) {
	t.Parallel()
	setup := heavySetup{etcd: func(c *embed.Config) { c.AutoCompactionMode, c.AutoCompactionRetention = "revision", "5" }}
	runHeavy(t, setup, func(t *testing.T, s *heavyServer) {
		revision := s.writeHistory(t, 1, 20, 10)
		if s.name != "etcd" {
			startGateway(t, s.dir, "--auto-compaction-retention", "1") // one hour, not one revision
			startGateway(t, s.dir, "--auto-compaction-mode", "revision", "--auto-compaction-retention", "5")
		}
		await := s.name != "etcd" || os.Getenv("AWAIT_ETCD_COMPACTOR") != ""
		for end, poll := time.Now().Add(6*time.Minute), time.Tick(100*time.Millisecond); await; <-poll {
			_, err := s.Get(t.Context(), "a", clientv3.WithRev(revision-6))
			if await = !errors.Is(err, rpctypes.ErrCompacted); await && (err != nil || time.Now().After(end)) {
				t.Fatalf("revision %d of %d is not compacted: %v", revision-6, revision, err)
			}
		}
		_, err := s.Get(t.Context(), "a", clientv3.WithRev(revision-5))
		check(t, err)
	})
}

// fillQuota overwrites one key until the server has no space, and returns the bytes written.
func (s *heavyServer) fillQuota(t *testing.T, quota int) (written int) {
	const size = 100_000
	for ; written < quota+100<<20; written += size { // etcd measures its file only when it commits
		_, err := s.Put(t.Context(), "filler", heavyValue(written, size))
		if errors.Is(err, rpctypes.ErrNoSpace) {
			return written
		}
		check(t, err)
	}
	t.Fatalf("%d bytes fit into a quota of %d", written, quota)
	return written
}

// Snapshots of an etcd import whole while its alarm is raised, and at each step of the recovery.
func TestHeavySpaceSnapshots(t *testing.T) {
	quota := heavySize(2<<20, 300<<20)
	etcd := heavySetup{etcd: func(c *embed.Config) { c.QuotaBackendBytes = int64(quota) }}.start(t, "etcd")
	m := &migration{T: t, ctx: t.Context(), cli: cli{filepath.Join(t.TempDir(), "demo")}, source: etcd.Client}
	startTagmaIn(t, m.cli.dir, liar...)
	imports := func(state string, older ...int64) {
		file := filepath.Join(t.TempDir(), "db")
		_, err := snapshot.SaveWithVersion(m.ctx, zap.NewNop(), clientv3.Config{Endpoints: etcd.Endpoints()}, file)
		check(t, err)
		m.useKeyspace(state)
		m.cli.expect(t, "", 0, "revision", "import", "etcd", "--keyspace", state, "--snapshot", file)
		m.compare(older...)
	}
	first := etcd.fill(t, "kept/", 100, 100)
	etcd.fillQuota(t, quota)
	imports("alarmed", first, first+1)
	deleted, err := etcd.Delete(m.ctx, "filler")
	check(t, err)
	_, err = etcd.Compact(m.ctx, deleted.Header.Revision-5, clientv3.WithCompactPhysical())
	check(t, err)
	imports("compacted", deleted.Header.Revision-5)
	_, err = etcd.Compact(m.ctx, deleted.Header.Revision, clientv3.WithCompactPhysical())
	check(t, err)
	_, err = etcd.Defragment(m.ctx, etcd.address)
	check(t, err)
	imports("defragmented")
}
