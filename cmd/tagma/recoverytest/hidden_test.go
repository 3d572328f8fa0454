//go:build unix

package recoverytest

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// deleteFirst sends the steps of a restore that deletes its target first, as releases up to v0.8 could. Each
// keyspace has a first page with the key "stale" and half of a value, and a second page that never arrives.
type deleteFirst struct {
	*cluster
	conn *admin.Conn
	id   wire.Digest
	plan merkle.List
	page []byte
}

var secondPage = wire.Digest{2}

func (c *cluster) operatorConn() *admin.Conn {
	return testcluster.Admin(c.T, client.Options{Dir: c.path("old/operator"), Timeout: patience})
}

// beginDeleteFirst approves the restore of a keyspace, or of a table's home and its shards, and hides the first.
func (c *cluster) beginDeleteFirst(names ...string) *deleteFirst {
	rows := storage.NewMemRows()
	kv.Machine{}.Execute(rows, machine.Call{Protocol: protocol.Newest, Op: kv.Put{Key: []byte("stale")}.Encode()})
	var page control.RestorePage
	rows.Scan(nil, nil, func(key, value []byte) bool {
		page = append(page, control.RestoreRow{Key: slices.Clone(key), Value: slices.Clone(value)})
		return true
	})
	page = append(page, control.RestoreRow{Key: []byte{0xff}, Value: []byte("half"), Continued: true})
	d := &deleteFirst{cluster: c, conn: c.operatorConn(), page: codec.Encode(&page)}
	for _, name := range names {
		d.plan = append(d.plan, merkle.Item{Name: []byte(name), Digest: control.PageLink(sha256.Sum256(d.page), secondPage)})
	}
	s, err := d.conn.Directory(c.Context())
	c.check(err)
	target := []byte(names[0])
	p, err := d.conn.Approve(s, &directory.RestoreKeyspaces{Target: target, Source: target, Table: len(names) > 1, Plan: d.plan.Root()}, d.conn.Key())
	c.check(err)
	c.check(d.conn.Submit(c.Context(), p))
	d.id = p.Digest()
	d.hide(names[0])
	return d
}

// send repeats a step until the keyspace is ready for pages. The clusters of these tests have only group 0.
func (d *deleteFirst) send(step control.Restore) {
	step.ID = d.id
	testcluster.Await(d, func() error {
		r, err := d.conn.Restore(d.Context(), 0, &step)
		if err == nil && (r.Refusal != "" || r.Stage != control.Loading) {
			err = fmt.Errorf("keyspace %s answers %+v", step.Keyspace, r)
		}
		return err
	})
}

func (d *deleteFirst) hide(name string) {
	at := slices.IndexFunc(d.plan, func(x merkle.Item) bool { return string(x.Name) == name })
	d.send(control.Restore{Keyspace: []byte(name), Step: control.RestoreBegin, Link: d.plan[at].Digest, Proof: d.plan.Prove(at)})
}

func (d *deleteFirst) load(name string) {
	d.hide(name)
	d.send(control.Restore{Keyspace: []byte(name), Step: control.RestoreLoad, Link: secondPage, Page: d.page})
}

// shardsOf returns the keyspaces of a table's shards.
func (c *cluster) shardsOf(name string) []string {
	table, err := c.client("old").Table(c.Context(), name)
	c.check(err)
	return table.Keyspaces()
}

// awaitGone waits until a cluster no longer lists any of some keyspaces.
func (c *cluster) awaitGone(dir string, names []string) {
	testcluster.Await(c, func() error {
		listed := c.exits(0, "", "keyspace ls --all --dir "+dir)
		if slices.ContainsFunc(names, func(name string) bool { return strings.Contains(listed, name) }) {
			return fmt.Errorf("one of %q is left:\n%s", names, listed)
		}
		return nil
	})
}

// The keyspace "empty" has no page yet, and "half" has one. Of the table, the restore has reached the home, one of
// two shards, and a shard that the backup lacks.
func TestRestoreReplacesAHiddenTarget(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 1, func(*client.Genesis) {})
	table, err := c.client("old").CreateTable(t.Context(), "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 2}})
	c.check(err)
	targets := []string{"--keyspace empty", "--keyspace half", "--table t"}
	for _, target := range targets {
		c.tagma("put k saved " + target)
	}
	c.tagma("backup monday")
	for _, target := range targets {
		c.tagma("put later v " + target)
	}
	c.beginDeleteFirst("empty")
	c.beginDeleteFirst("half").load("half")
	shards := table.Keyspaces()
	surplus := shards[0] + ".0"
	d := c.beginDeleteFirst("default/tables/t/", shards[0], shards[1], surplus)
	d.load(shards[0])
	d.load(surplus)
	c.exits(0, "being restored", "keyspace ls")
	c.exits(4, "repeat its `tagma restore` command with --yes", "doctor")
	c.exits(1, "no running restore", "restore monday --keyspace half --cancel")

	requireReplaced := func(dir string) {
		for _, target := range targets {
			target += " --dir " + dir
			c.exits(1, "has deleted the users", "restore monday --yes "+target)
			c.tagma("restore monday --yes --restore-access " + target)
			c.tagma("put new v " + target)
			if got := c.cli.Output(strings.Fields("get a z " + target)...); strings.Join(strings.Fields(got), " ") != "k saved new v" {
				t.Errorf("%s has %q", target, got)
			}
		}
		c.awaitGone(dir, []string{surplus})
		if status := c.exits(0, "", "status --dir "+dir); strings.Contains(status, "unfinished") {
			t.Errorf("the status is:\n%s", status)
		}
		c.tagma("backup after-" + dir + " --dir " + dir)
		c.tagma("verify after-" + dir)
	}
	c.stop("old/node-*")
	c.exits(0, "--yes --restore-access`", "migrate --from old/node-0 --operator old/operator --dir new --spare-keys --node "+testport.Address(t))
	c.start("new/node-*")
	c.tagma("put early v --keyspace half --dir new") // so it exists again, and is open
	requireReplaced("new")
	c.start("old/node-*") // which is as an upgrade leaves it
	requireReplaced("old")
}
