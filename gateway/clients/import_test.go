package clients

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
	"github.com/tagma-db/tagma/kv"
)

// forward passes on what is sent to an address, until cut ends all connections.
func forward(t *testing.T, to string) (address string, cut func()) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	var mu sync.Mutex
	var open []net.Conn
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", to)
			if err != nil {
				in.Close()
				continue
			}
			mu.Lock()
			open = append(open, in, out)
			mu.Unlock()
			go io.Copy(in, out)
			go io.Copy(out, in)
		}
	}()
	return l.Addr().String(), func() {
		mu.Lock()
		defer mu.Unlock()
		for _, c := range open {
			c.Close()
		}
		open = nil
	}
}

// TestImportLogsInAgain: an etcd has forgotten who logged in, as after a restart, and the
// import that follows it goes on.
func TestImportLogsInAgain(t *testing.T) {
	etcd := startEtcd(t)
	from, cut := forward(t, etcd)
	c := open(t, etcd)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := c.UserAdd(ctx, "root", "root")
	check(t, err)
	_, err = c.UserGrantRole(ctx, "root", "root")
	check(t, err)
	_, err = c.AuthEnable(ctx)
	check(t, err)
	there, err := clientv3.New(clientv3.Config{Endpoints: []string{etcd}, Username: "root", Password: "root"})
	check(t, err)
	defer there.Close()
	dir := filepath.Join(t.TempDir(), "demo")
	here := connectWith(t, clientv3.Config{Endpoints: []string{startTagmaIn(t, dir)}, Username: "root", Password: "root"})
	run := commands(t, dir).Stdin("root\n").Start("import", "etcd", "--endpoint", from, "--follow", "--etcd-user", "root")
	defer run.Stop(os.Interrupt)
	arrives := func(key string) {
		_, err := there.Put(ctx, key, "")
		check(t, err)
		for count := int64(0); count == 0; {
			r, err := here.Get(ctx, key)
			check(t, err)
			count = r.Count
		}
	}
	arrives("a")
	_, err = there.AuthDisable(ctx)
	check(t, err)
	_, err = c.AuthEnable(ctx)
	check(t, err)
	cut()
	arrives("b")
}

// TestImport takes an etcd over while it is written to, and compares every revision; then
// it saves a snapshot with etcdctl's call and restores it into another keyspace.
func TestImport(t *testing.T) {
	etcd := startEtcd(t)
	there := open(t, etcd)
	ctx := t.Context()
	lease, err := there.Grant(ctx, 100)
	check(t, err)
	fill := func(from string) {
		for _, key := range strings.Split("a b c d e f g a b c", " ") {
			_, err := there.Put(ctx, key, from+strings.Repeat(key, 300), clientv3.WithLease(lease.ID))
			check(t, err)
		}
		_, err := there.Txn(ctx).Then(clientv3.OpDelete("d"), clientv3.OpPut("x", from), clientv3.OpPut("y", from)).Commit()
		check(t, err)
	}
	fill("1")
	dir := filepath.Join(t.TempDir(), "demo")
	here := open(t, startTagmaIn(t, dir))
	address, cut := forward(t, etcd)
	tagma := commands(t, dir)
	t.Cleanup(tagma.Start("import", "etcd", "--endpoint", address, "--follow").Kill)
	reach := func() (revision int64) {
		last, err := there.Get(ctx, "x")
		check(t, err)
		for deadline := time.Now().Add(30 * time.Second); ; {
			now, err := here.Get(ctx, "x")
			check(t, err)
			if now.Header.Revision == last.Header.Revision {
				return now.Header.Revision
			}
			if time.Now().After(deadline) {
				t.Fatalf("the import is at revision %d, the etcd at %d", now.Header.Revision, last.Header.Revision)
			}
		}
	}
	fill("2")
	reach() // a cut before it follows would end the import
	cut()
	fill("3")
	last := reach()
	for revision := int64(2); revision <= last; revision++ {
		want, err := there.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision))
		check(t, err)
		got, err := here.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision))
		check(t, err)
		if len(want.Kvs) != len(got.Kvs) {
			t.Fatalf("revision %d has %d keys, not %d", revision, len(got.Kvs), len(want.Kvs))
		}
		for i := range want.Kvs {
			if want.Kvs[i].String() != got.Kvs[i].String() {
				t.Fatalf("revision %d: %s, not %s", revision, got.Kvs[i], want.Kvs[i])
			}
		}
	}
	file := filepath.Join(t.TempDir(), "db")
	tagma.Expect(0, "", "snapshot", "save", file)
	tagma.Expect(0, "", "restore", "--bump-revision", "0", "--keyspace", "other", file)
	out, want := tagma.Output("get", "--prefix", "", "-w", "json", "--keyspace", "other"), tagma.Output("get", "--prefix", "", "-w", "json")
	if out != want {
		t.Errorf("after a restore\n%s\nnot\n%s", out, want)
	}

	data := filepath.Join(t.TempDir(), "etcd")
	testcluster.NewCLI(t, etcdTool(t, "etcdutl")).Output("snapshot", "restore", file, "--data-dir", data)
	back, err := open(t, startEtcdIn(t, data)).Get(ctx, "", clientv3.WithPrefix())
	check(t, err)
	now, err := here.Get(ctx, "", clientv3.WithPrefix())
	check(t, err)
	if back.Header.Revision != now.Header.Revision || len(back.Kvs) != len(now.Kvs) || back.Kvs[0].String() != now.Kvs[0].String() {
		t.Errorf("an etcd restores %v, not %v", back, now)
	}
}

// TestImportOfEndedLeases saves snapshots while leases end: those that keys have must be in
// the file, or the keys would be there for ever after a restore.
func TestImportOfEndedLeases(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	startTagmaIn(t, dir)
	c, err := client.Open(client.Options{Dir: dir, Timeout: time.Minute})
	check(t, err)
	defer c.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		for id := int64(1); ctx.Err() == nil; id++ {
			c.Execute(ctx, kv.Grant{ID: id, TTL: 100})
			c.Put(ctx, kv.Put{Key: []byte("k"), Lease: id})
			c.Execute(ctx, kv.Revoke{ID: id})
		}
	}()
	for ended := false; !ended; {
		file := filepath.Join(t.TempDir(), "db")
		_, err := etcdmigrate.Save(ctx, c, file, "")
		check(t, err)
		s, err := etcdmigrate.OpenSnapshot(file)
		check(t, err)
		check(t, s.Events(func(e kv.Event) error {
			if s.Leases[e.KV.Lease] == 0 {
				return fmt.Errorf("%s has a lease that is not in the file", e.KV.Key)
			}
			ended = s.Leases[e.KV.Lease] < 100
			return nil
		}))
		check(t, s.Close())
	}
}

// TestRestoreOfLargeValues: changes that do not fit into one operation are restored in several.
func TestRestoreOfLargeValues(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	c := open(t, startTagmaIn(t, dir))
	for i, size := range []int{500 << 10, 1200 << 10, 10, 3<<19 - 8<<10 - 100} {
		_, err := c.Put(t.Context(), fmt.Sprint(i), strings.Repeat("x", size))
		check(t, err)
	}
	file := filepath.Join(t.TempDir(), "file")
	commands(t, dir).Output("snapshot", "save", file)
	commands(t, dir).Output("restore", "--keyspace", "other", file)
}
