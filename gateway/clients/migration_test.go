package clients

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	clientsnapshot "go.etcd.io/etcd/client/v3/snapshot"
	"go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// TestMigration moves data between real etcd servers and the keyspaces of one cluster.
func TestMigration(t *testing.T) {
	tagma := cli{filepath.Join(t.TempDir(), "demo")}
	startTagmaIn(t, tagma.dir)
	for _, c := range []struct {
		name string
		run  func(*migration)
	}{
		{"bumped-revision", (*migration).bumpedRevision},
		{"large-deletes", (*migration).largeDeletes},
		{"limits", (*migration).limits},
		{"expired-leases", (*migration).expiredLeases},
		{"exported-leases", (*migration).exportedLeases},
		{"accounts", (*migration).accounts},
		{"errors", (*migration).namedErrors},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			m := &migration{T: t, ctx: ctx, cli: tagma, source: open(t, startEtcd(t))}
			m.useKeyspace(c.name)
			c.run(m)
		})
	}
}

// migration is an etcd and the keyspace that it is imported into.
type migration struct {
	*testing.T
	ctx            context.Context
	cli            cli
	keyspace       string
	source, target *clientv3.Client
}

func (m *migration) useKeyspace(name string) {
	address, _ := startGateway(m.T, m.cli.dir, "--keyspace", name, "--timeout", "1m")
	m.keyspace, m.target = name, open(m.T, address)
}

func (m *migration) importArgs(flags ...string) []string {
	return append([]string{"import", "etcd", "--keyspace", m.keyspace, "--endpoint", m.source.Endpoints()[0]}, flags...)
}

func (m *migration) runImport(code int, want string, flags ...string) {
	m.Helper()
	m.cli.expect(m.T, "", code, want, m.importArgs(flags...)...)
}

// follow runs an import with --follow until the test ends. If it stops earlier, m.ctx ends.
func (m *migration) follow() {
	p := commands(m, m.cli.dir).Start(m.importArgs("--follow")...)
	ctx, cancel := context.WithCancel(m.ctx)
	go func() {
		<-p.Done()
		cancel()
	}()
	m.ctx = ctx
	m.Cleanup(func() {
		if err := p.Stop(os.Interrupt); err != nil {
			m.Errorf("the import ended with %v", err)
		}
	})
	for range 2 { // the first write may be part of the snapshot
		m.write(clientv3.OpPut("following", ""))
		m.catchUp()
	}
}

// write commits one revision to the source and returns it.
func (m *migration) write(ops ...clientv3.Op) int64 {
	r, err := m.source.Txn(m.ctx).Then(ops...).Commit()
	check(m.T, err)
	return r.Header.Revision
}

func (m *migration) grant(c *clientv3.Client, ttl int64) clientv3.LeaseID {
	r, err := c.Grant(m.ctx, ttl)
	check(m.T, err)
	return r.ID
}

func (m *migration) lease(c *clientv3.Client, id clientv3.LeaseID) *clientv3.LeaseTimeToLiveResponse {
	r, err := c.TimeToLive(m.ctx, id)
	check(m.T, err)
	return r
}

func (m *migration) revision(c *clientv3.Client) int64 {
	r, err := c.Get(m.ctx, "none")
	check(m.T, err)
	return r.Header.Revision
}

func (m *migration) catchUp() {
	testcluster.Until(m, "the target has caught up", func() bool { return m.revision(m.target) == m.revision(m.source) })
}

// compare checks that both sides are at one revision, with the same keys there and at older ones.
func (m *migration) compare(older ...int64) {
	m.Helper()
	for _, revision := range append(older, 0) {
		want, err := m.source.Get(m.ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision))
		check(m.T, err)
		got, err := m.target.Get(m.ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision))
		check(m.T, err)
		if got.Header.Revision != want.Header.Revision || !slices.EqualFunc(got.Kvs, want.Kvs, func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }) {
			m.Fatalf("revision %d differs: %d keys of a store at %d; etcd has %d and is at %d", revision, got.Count, got.Header.Revision, want.Count, want.Header.Revision)
		}
	}
}

// restoreEtcd starts an etcd from a snapshot, as etcdutl snapshot restore --bump-revision does.
func (m *migration) restoreEtcd(file string, bump uint64) *clientv3.Client {
	const peer = "http://localhost:2380" // the member's identity; nothing connects to it
	dir := filepath.Join(m.TempDir(), "etcd")
	check(m.T, snapshot.NewV3(zap.NewNop()).Restore(snapshot.RestoreConfig{SnapshotPath: file, OutputDataDir: dir,
		Name: "default", PeerURLs: []string{peer}, InitialCluster: "default=" + peer, RevisionBump: bump, MarkCompacted: bump > 0}))
	return open(m.T, startEtcdIn(m.T, dir))
}

func (m *migration) bumpedRevision() {
	last := m.write(clientv3.OpPut("a", "1"))
	file := filepath.Join(m.TempDir(), "db")
	_, err := clientsnapshot.SaveWithVersion(m.ctx, zap.NewNop(), clientv3.Config{Endpoints: m.source.Endpoints()}, file)
	check(m.T, err)
	m.source = m.restoreEtcd(file, 1_000_000)
	m.runImport(0, fmt.Sprint("revision ", last+1_000_000))
	m.compare()
	m.useKeyspace("bumped-and-written")
	m.follow()
	m.compare(last + 1_000_000)
}

func (m *migration) largeDeletes() {
	fill := func(format string, count int, options ...clientv3.OpOption) {
		var puts []clientv3.Op
		for i := range count {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf(format, i), "", options...))
		}
		for batch := range slices.Chunk(puts, 128) {
			m.write(batch...)
		}
	}
	m.follow()

	// A lease whose keys alternate with others, so that no 128 ranges describe them.
	lease, long := m.grant(m.source, 600), strings.Repeat("k", 8170)
	fill("leased/%03d", 410)
	fill("leased/%03d"+long, 410, clientv3.WithLease(lease))
	revoked, err := m.source.Revoke(m.ctx, lease)
	check(m.T, err)

	fill("mixed/%03d"+long, 500)
	mixed := m.write(clientv3.OpDelete("mixed/3", clientv3.WithRange("mixed/5")), clientv3.OpPut("following", "again"),
		clientv3.OpDelete("mixed/000", clientv3.WithRange("mixed/100")), clientv3.OpDelete("mixed/101", clientv3.WithRange("mixed/3")))

	fill("/registry/events/default/event-%012d", 20_000)
	deleted := m.write(clientv3.OpDelete("/registry/", clientv3.WithPrefix()))
	revisions := []int64{revoked.Header.Revision - 1, revoked.Header.Revision, mixed, deleted - 1}
	m.catchUp()
	m.compare(revisions...)

	m.useKeyspace("large-deletes-in-history")
	m.runImport(0, "restored")
	m.compare(revisions...)
	if m.lease(m.target, lease).TTL != -1 {
		m.Error("the revoked lease exists")
	}

	_, err = m.source.Compact(m.ctx, deleted, clientv3.WithCompactPhysical())
	check(m.T, err)
	m.useKeyspace("large-deletes-compacted")
	m.runImport(0, "restored")
	m.compare()
}

func (m *migration) limits() {
	m.source = heavySetup{etcd: raiseEtcdLimits}.start(m.T, "etcd").Client
	m.write(clientv3.OpPut("a", strings.Repeat("v", 600_000), clientv3.WithLease(m.grant(m.source, 600))))
	m.write(clientv3.OpPut("b", ""))
	long := "long/" + strings.Repeat("k", kv.MaxKey)
	m.write(clientv3.OpPut(long, ""))
	m.runImport(1, `nothing was imported: the key starting with "long/kkk`)
	m.write(clientv3.OpPut("large", strings.Repeat("v", kv.OpCeiling+16<<10)))
	m.write(clientv3.OpDelete(long))
	m.runImport(1, `nothing was imported: the value of key "large"`, "--skip-history")
	m.write(clientv3.OpPut("large", "shrunk"))
	m.runImport(1, "import with --skip-history")
	leases, err := m.target.Leases(m.ctx)
	if check(m.T, err); len(leases.Leases) > 0 || m.revision(m.target) != 1 {
		m.Fatal("a refused import wrote to the keyspace")
	}
	m.runImport(0, "restored", "--skip-history")
	m.compare()

	// All revisions of the source are later than the keyspace's, which is no reason to merge them.
	m.write(clientv3.OpDelete("", clientv3.WithPrefix()))
	m.write(clientv3.OpPut("later", ""))
	m.runImport(1, "the keyspace is not empty", "--skip-history")
}

func (m *migration) expiredLeases() {
	stays, revoked := m.grant(m.source, 600), m.grant(m.source, 600)
	m.write(clientv3.OpPut("stays", "", clientv3.WithLease(stays)))
	m.follow()
	withKey, withoutKey := m.grant(m.source, 8), m.grant(m.source, 8)
	m.write(clientv3.OpPut("expires", "", clientv3.WithLease(withKey)))
	if m.lease(m.target, revoked).GrantedTTL != 600 {
		m.Error("a lease without keys was not imported")
	}
	_, err := m.source.Revoke(m.ctx, revoked)
	check(m.T, err)
	for _, c := range []*clientv3.Client{m.source, m.target} {
		for _, id := range []clientv3.LeaseID{revoked, withKey, withoutKey} {
			testcluster.Until(m, "the lease has ended", func() bool { return m.lease(c, id).GrantedTTL == 0 })
		}
	}
	m.write(clientv3.OpPut("after", ""))
	m.catchUp()
	m.compare()
}

// exportedLeases checks that a keep-alive in a restored etcd renews the whole TTL, and not
// just the time that was left when the snapshot was saved.
func (m *migration) exportedLeases() {
	const ttl = 600
	id := m.grant(m.target, ttl)
	_, err := m.target.Put(m.ctx, "held", "", clientv3.WithLease(id))
	check(m.T, err)
	testcluster.Until(m, "the lease's TTL has run down", func() bool { return m.lease(m.target, id).TTL < ttl-2 })
	file := filepath.Join(m.TempDir(), "db")
	m.cli.expect(m.T, "", 0, "saved", "snapshot", "save", file, "--keyspace", m.keyspace)
	m.source = m.restoreEtcd(file, 0)
	began := time.Now()
	_, err = m.source.KeepAliveOnce(m.ctx, id)
	check(m.T, err)
	if left := m.lease(m.source, id).TTL; left < ttl-1-int64(time.Since(began).Seconds()) {
		m.Errorf("after a keep-alive the lease has %d s of %d s", left, ttl)
	}
	m.compare()
}

func (m *migration) namedErrors() {
	file := filepath.Join(m.TempDir(), "db")
	check(m.T, os.WriteFile(file+".part", make([]byte, 8192), 0o600))
	m.cli.expect(m.T, "", 1, "db.part is damaged", "restore", file+".part")
	m.cli.expect(m.T, "", 0, "", "snapshot", "save", file)
	m.cli.expect(m.T, "", 2, "--follow needs a running etcd", "import", "etcd", "--snapshot", file, "--follow")

	rules := &visitor{conn: dial(m.T, m.source.Endpoints()[0])}
	for _, r := range []proto.Message{&pb.AuthUserAddRequest{Name: "root", Password: "root"}, &pb.AuthUserAddRequest{Name: "ann", Password: "ann"},
		&pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}, &pb.AuthEnableRequest{}} {
		_, err := rules.ask(m.ctx, r)
		check(m.T, err)
	}
	m.runImport(1, "root role with --etcd-user")
	m.cli.expect(m.T, "ann\n", 1, "root role with --etcd-user", m.importArgs("--etcd-user", "ann")...)
	m.cli.expect(m.T, "wrong\n", 1, `rejected the user "root" or its password`, m.importArgs("--etcd-user", "root", "--follow")...)
	m.cli.expect(m.T, "root\n", 0, `need a password: ["ann"]`, m.importArgs("--etcd-user", "root")...)
}
