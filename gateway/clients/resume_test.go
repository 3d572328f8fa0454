package clients

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// resumption imports one snapshot into keyspaces of a single node with two client keys.
type resumption struct {
	*testing.T
	ctx      context.Context
	cli      cli
	disk     *smallDisk
	keys     [2]*client.Client
	snapshot *etcdmigrate.Snapshot
	finish   bool  // Importer.Finish
	stopAt   int64 // unless 0, the revision at which an import is interrupted
}

func TestImportContinues(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	r := &resumption{T: t, ctx: ctx, disk: &smallDisk{FS: storage.Disk(), free: 900}}
	r.start()
	r.saveSnapshot()
	steps, err := r.restore(r.keys[0].Keyspace("whole"), 0)
	check(t, err)
	want := r.describe("whole", 0)
	if !strings.Contains(want, "[ann root] [reads]") {
		t.Fatalf("the import left %s", want)
	}
	finish := func(keyspace string, key int) {
		t.Helper()
		_, err := r.restore(r.keys[key].Keyspace(keyspace), 0)
		if err != nil && key == 1 && strings.Contains(err.Error(), "reset-access") {
			r.cli.expect(t, "", 0, "", "keyspace", "reset-access", keyspace, "--wait")
			_, err = r.restore(r.keys[key].Keyspace(keyspace), 0)
		}
		if r.finish = err != nil && strings.Contains(err.Error(), "add --finish"); r.finish {
			_, err = r.restore(r.keys[key].Keyspace(keyspace), 0)
			r.finish = false
		}
		check(t, err)
		if got := r.describe(keyspace, key); got != want {
			t.Errorf("%s holds\n%s\nwant\n%s", keyspace, got, want)
		}
	}
	for step := 1; step < steps; step++ {
		for key := range r.keys {
			if key != step%2 && testenv.CurrentTier() < testenv.Long {
				continue
			}
			keyspace := fmt.Sprint("step-", step, "-key-", key)
			if _, err := r.restore(r.keys[0].Keyspace(keyspace), step); err == nil {
				t.Fatalf("step %d of %d was the last", step, steps)
			}
			finish(keyspace, key)
		}
	}
	t.Logf("%d steps", steps)
	finish("whole", 0)
	r.refusesOtherData()
	r.sparesTheOrigin()

	r.cli.expect(t, "", 0, "", "config", "set", "keyspace-quota", "1MiB", "--wait")
	if _, err := r.restore(r.keys[0].Keyspace("quota"), 0); !errors.Is(err, client.ErrQuota) {
		t.Fatalf("at the quota: %v", err)
	}
	r.cli.expect(t, "", 0, "", "config", "set", "keyspace-quota", "8MiB", "--wait")
	finish("quota", 0)

	_, err = r.restore(r.keys[0].Keyspace("disk"), steps-4)
	wantError(t, err, "running it again continues")
	r.setFree(100, client.ErrNoSpace)
	if _, err := r.restore(r.keys[0].Keyspace("disk"), 0); !errors.Is(err, client.ErrNoSpace) {
		t.Fatalf("on a full disk: %v", err)
	}
	r.setFree(900, nil)
	finish("disk", 0)
}

func (r *resumption) start() {
	g := testcluster.Genesis(1)
	g.Clients = make([]string, 2)
	r.cli.dir = testcluster.Start(r, g, node.Options{FS: r.disk}).Dir
	for i, name := range []string{"client", "client-1"} {
		r.keys[i] = testcluster.Connect(r, client.Options{Dir: filepath.Join(r.cli.dir, name)})
	}
}

func (r *resumption) setFree(mebibytes uint64, want error) {
	r.disk.mu.Lock()
	r.disk.free = mebibytes
	r.disk.mu.Unlock()
	testcluster.Until(r, fmt.Sprint("a put returns ", want), func() bool {
		_, err := r.keys[0].Execute(r.ctx, kv.Put{Key: k})
		return errors.Is(err, want)
	})
}

// saveSnapshot takes one from an etcd with accounts, leases, a compaction and several batches of history.
func (r *resumption) saveSnapshot() {
	etcd := open(r.T, startEtcd(r.T))
	must := func(_ any, err error) { r.Helper(); check(r.T, err) }
	lease, err := etcd.Grant(r.ctx, 600)
	check(r.T, err)
	must(etcd.Grant(r.ctx, 600))
	must(etcd.Put(r.ctx, "leased", "", clientv3.WithLease(lease.ID)))
	for i := range 4 {
		must(etcd.Put(r.ctx, fmt.Sprint("large", i%3), strings.Repeat(fmt.Sprint(i), 350<<10)))
	}
	must(etcd.Delete(r.ctx, "large1"))
	must(etcd.Compact(r.ctx, 3))
	rules := &visitor{conn: etcd.ActiveConnection()}
	must(etcd.RoleAdd(r.ctx, "reads"))
	must(etcd.RoleGrantPermission(r.ctx, "reads", "a", "z", clientv3.PermissionType(clientv3.PermRead)))
	for user, role := range map[string]string{"root": "root", "ann": "reads"} {
		must(etcd.UserAdd(r.ctx, user, user))
		must(etcd.UserGrantRole(r.ctx, user, role))
	}
	must(rules.ask(r.ctx, &pb.AuthEnableRequest{}))
	stream, err := connectWith(r.T, clientv3.Config{Endpoints: etcd.Endpoints(), Username: "root", Password: "root"}).SnapshotWithVersion(r.ctx)
	check(r.T, err)
	data, err := io.ReadAll(stream.Snapshot)
	file := filepath.Join(r.TempDir(), "db")
	check(r.T, errors.Join(err, os.WriteFile(file, data, 0o600)))
	r.snapshot, err = etcdmigrate.OpenSnapshot(file)
	check(r.T, err)
	r.Cleanup(func() { check(r.T, r.snapshot.Close()) })
}

// restore is interrupted after so many writes, unless that is 0. It returns their number.
func (r *resumption) restore(c *client.Client, interruptAfter int) (steps int, err error) {
	ctx, interrupt := context.WithCancel(r.ctx)
	defer interrupt()
	im := etcdmigrate.NewImporter(c)
	defer im.Close()
	im.Finish = r.finish
	im.Progress = func() {
		if steps++; steps == interruptAfter || r.stopAt > 0 && im.Revision() >= r.stopAt {
			interrupt()
		}
	}
	err = im.Restore(ctx, r.snapshot, false)
	return steps, err
}

// describe returns a keyspace's history, leases and accounts.
func (r *resumption) describe(keyspace string, key int) string {
	c := r.keys[key].Keyspace(keyspace).As(kv.Root)
	var facts []any
	for _, op := range []kv.Op{kv.Access{Do: kv.AccessStatus}, kv.Access{Do: kv.UserList}, kv.Access{Do: kv.RoleList},
		kv.Access{Do: kv.UserGet, User: "ann"}, kv.Access{Do: kv.RoleGet, Role: "reads"}, kv.Leases{},
		kv.Range{Interval: kv.Interval{Key: k}, Revision: 2}} {
		result, err := c.Execute(r.ctx, op)
		switch reply := result.Reply.(type) {
		case kv.AccessReply:
			if facts = append(facts, reply.Names); len(reply.Names) == 0 {
				facts = append(facts, reply.Enabled, reply.Permissions)
			}
		default:
			facts = append(facts, reply, err)
		}
	}
	for revision := int64(3); revision <= r.snapshot.Revision; revision++ {
		page, now, err := c.Range(r.ctx, kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, Revision: revision, KeysOnly: true})
		check(r.T, err)
		facts = append(facts, now, page.KVs)
	}
	return fmt.Sprint(facts...)
}

// refusesOtherData writes to an interrupted import, so that only a value tells it from the source.
func (r *resumption) refusesOtherData() {
	c := r.keys[0].Keyspace("written")
	r.stopAt = 3
	_, err := r.restore(c, 0)
	r.stopAt, c = 0, c.As(kv.Root)
	wantError(r.T, err, "stopped after revision 3")
	other := kv.Put{Key: []byte("large1"), Value: []byte("mine")}
	_, err = c.Execute(r.ctx, other)
	check(r.T, err)
	_, err = r.restore(r.keys[0].Keyspace("written"), 0)
	wantError(r.T, err, "nothing was imported: the keyspace is not empty")
	if pair, _, err := c.Get(r.ctx, other.Key); err != nil || !bytes.Equal(pair.Value, other.Value) {
		r.Errorf("the other client's key holds %.20q, %v", pair.Value, err)
	}
}

// sparesTheOrigin restores a snapshot into the keyspace that it was just taken from.
func (r *resumption) sparesTheOrigin() {
	file := filepath.Join(r.TempDir(), "db")
	run := func(code int, want string, line ...string) {
		r.Helper()
		r.cli.expect(r.T, "", code, want, append(line, "--keyspace", "origin")...)
	}
	run(0, "", "put", "a", "first")
	run(0, "", "put", "a", "second")
	run(0, "", "snapshot", "save", file)
	run(1, "already holds all keys", "restore", file)
	run(1, "already holds all keys", "import", "etcd", "--snapshot", file)
	run(0, "first", "get", "a", "--rev", "2")
	run(0, "0 changes", "restore", file, "--finish")
}
