//go:build unix

package recoverytest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// restoreWith calls event once, when the restore's progress first meets a condition. It may interrupt the restore.
// Only a restore under the original name has --yes.
func (c *cluster) restoreWith(r node.KeyspaceRestore, when func(sent, total int64) bool, event func(interrupt func())) error {
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	once := sync.OnceFunc(func() { event(cancel) })
	r.Backup, r.Replace, r.Progress = c.path(r.Backup), r.As == "", func(sent, total int64) {
		if when(sent, total) {
			once()
		}
	}
	_, err := node.RestoreKeyspace(ctx, client.Options{Dir: c.path("old/operator"), Timeout: patience}, r)
	return err
}

func atOnce(_, _ int64) bool { return true }

// An account's balance is the length of its value. Its bytes say whether it descends from the backup.
const (
	accounts, balance = 32, 1000
	saved, later      = 's', 'l'
)

type bank struct {
	*cluster
	table     *client.Table
	transfers atomic.Int64
}

func account(i int) []byte { return fmt.Appendf(nil, "account%d/", i%accounts) }

func (b *bank) open(mark byte) {
	b.check(b.table.Update(b.Context(), func(tx *client.Tx) error {
		for i := range accounts {
			tx.Put(account(i), bytes.Repeat([]byte{mark}, balance))
		}
		return nil
	}))
}

func (b *bank) transfer() error {
	from := rand.N(accounts)
	err := b.table.Update(b.Context(), func(tx *client.Tx) error {
		pairs, err := tx.GetAll(account(from), account(from+1+rand.N(accounts-1)))
		if err == nil {
			tx.Put(pairs[0].Key, pairs[0].Value[1:])
			tx.Put(pairs[1].Key, append(pairs[1].Value, pairs[0].Value[0]))
		}
		return err
	})
	if err == nil {
		b.transfers.Add(1)
	}
	return err
}

// teller returns a step that transfers. A switch may fail the one transaction that it interrupts.
func (b *bank) teller(mayFail bool) func() {
	return func() {
		if err := b.transfer(); err != nil && mayFail {
			mayFail = false
			b.Log(err)
		} else if err != nil {
			b.Error(err)
		}
	}
}

// audit requires a snapshot with the right total and one mark, which it returns.
func (b *bank) audit() (mark byte) {
	var all []byte
	s, err := b.table.Snapshot(b.Context())
	if err == nil {
		err = s.Pages(b.Context(), kv.Range{Interval: kv.Prefix([]byte("account"))}, func(page kv.RangeReply, _ int64) error {
			for _, pair := range page.KVs {
				all = append(all, pair.Value...)
			}
			return nil
		})
	}
	if errors.Is(err, kv.CodeCompacted) { // the switch has come between the snapshot and its pages
		return b.audit()
	}
	if restored := bytes.Count(all, []byte{saved}); err != nil || len(all) != accounts*balance || restored%len(all) != 0 {
		b.Errorf("I21: a snapshot has the total %d, of which %d is restored: %v", len(all), restored, err)
		return 0
	}
	return all[0]
}

// beside overwrites the accounts, runs work beside transfers and snapshots, and then requires a mark.
func (b *bank) beside(want byte, work func()) {
	b.open(later)
	var stop atomic.Bool
	var callers sync.WaitGroup
	halt := func() { stop.Store(true); callers.Wait() }
	defer halt()
	for _, step := range []func(){b.teller(want == saved), b.teller(want == saved), func() { b.audit() }} {
		callers.Go(func() {
			for !stop.Load() && !b.Failed() {
				step()
			}
		})
	}
	work()
	before := b.transfers.Load()
	testcluster.Until(b, "more transfers", func() bool { return b.transfers.Load() > before+2 || b.Failed() })
	halt()
	if got := b.audit(); got != want {
		b.Fatalf("the accounts have the mark %q, want %q", got, want)
	}
}

func TestStagedRestoreOfATableBesideTransfers(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 6, twoGroups)
	table, err := c.client("old").CreateTable(t.Context(), "bank", client.TableOptions{TableLayout: client.TableLayout{Shards: 4}})
	c.check(err)
	b, current := &bank{cluster: c, table: table}, c.follow("old")
	var megabyte []kv.Put
	for i := range 1000 {
		megabyte = append(megabyte, kv.Put{Key: fmt.Append(nil, i), Value: make([]byte, 1000)})
	}
	c.check(errors.Join(table.PutAll(t.Context(), megabyte)...))
	b.open(saved)
	c.tagma("backup monday")
	const line = "restore monday --table bank"
	interrupt := func(when func(sent, total int64) bool) {
		r := node.KeyspaceRestore{Backup: "monday", Keyspace: client.DefaultKeyspace, Table: "bank"}
		if err := c.restoreWith(r, when, func(interrupt func()) { interrupt() }); !client.Unknown(err) {
			t.Fatalf("an interrupted restore gives %v", err)
		}
	}
	b.beside(later, func() {
		interrupt(atOnce)
		interrupt(func(sent, total int64) bool { return sent == total })
		c.exits(0, "which is unchanged", line+" --cancel")
		interrupt(func(sent, total int64) bool { return sent > total/3 })
		c.tagma("backup uploading")
	})
	b.beside(saved, func() { t.Log(c.exits(0, "unavailable for at most", line)) })
	b.beside(saved, func() {
		interrupt(func(_, _ int64) bool { return current().Restore.Phase > directory.RestoreUploading })
		c.tagma("backup switching")
		testcluster.Until(c, "the switch", func() bool { return !current().Restore.Running() })
	})
	t.Log(c.exits(0, `bank/" finished`, "events --kind recovery"))
	c.tagma("restore switching --table bank --as copy")
	b.table, err = c.client("old").Table(t.Context(), "copy")
	c.check(err)
	b.audit()

	c.stop("old/node-*")
	c.tagma("restore uploading --spare-keys --dir new --operator old/operator")
	c.start("new/node-*")
	b.table, err = c.client("new").Table(t.Context(), "bank")
	if c.check(err); b.audit() != later {
		t.Error("a backup has the rows of an upload")
	}
	b.beside(saved, func() { c.tagma(line + " --yes --dir new") })
}

func TestStagedRestoreOfAKeyspace(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 1, func(g *client.Genesis) { g.Operators = make([]string, 2) })
	c.tagma("put k precious")
	c.tagma("put k saved")
	c.tagma("backup monday")
	c.tagma("put k later")
	const line = "restore monday --keyspace default"
	r := node.KeyspaceRestore{Backup: "monday", Keyspace: "default"}
	c.interruptRestoreAt(0, r)
	c.exits(0, `"resumed":true`, line+" -w json")
	c.exits(0, "saved", "get k")
	c.exits(0, "nothing was restored", line)

	c.tagma(line + " --as copy")
	c.exits(0, "precious", "get k --rev 2 --keyspace copy")
	c.exits(1, "compacted", "get k --rev 4 --keyspace copy")

	for name, want := range map[string]string{"written": "no longer empty", "interrupted": "unfinished"} {
		err := c.restoreWith(node.KeyspaceRestore{Backup: "monday", Keyspace: "default", As: name}, atOnce, func(interrupt func()) {
			if c.tagma("put k acknowledged --keyspace " + name); name == "interrupted" {
				interrupt()
			}
		})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		c.exits(2, "has data", line+" --as "+name)
		c.exits(0, "acknowledged", "get k --keyspace "+name)
		c.tagma(line + " --yes --as " + name)
		c.exits(0, "saved", "get k --keyspace "+name)
	}

	c.tagma("put k newest")
	c.exits(2, "once all rows of the backup have arrived", line)
	c.interruptRestore(r)
	c.exits(0, `restore of keyspace "default" is unfinished`, "status")
	if told := c.cli.Run("doctor").Text(); !strings.Contains(told, `restore of keyspace "default" is unfinished`) {
		t.Errorf("the doctor does not name the restore:\n%s", told)
	}
	c.tagma(line + " --cancel")
	requireCancelled := func(reason string, event func(func())) {
		if err := c.restoreWith(r, atOnce, event); err == nil || !strings.Contains(err.Error(), "unchanged, because "+reason) {
			t.Errorf("got %v, want %q", err, reason)
		}
		c.exits(0, "newest", "get k")
	}
	r.KeepAccess = true
	requireCancelled("its users", func(func()) { c.tagma("role add clerk") })
	x := c.client("old")
	requireCancelled("the disks", func(func()) { c.fillDisks(x, "other") })
	c.exits(1, "lack the disk space", line+" --yes")
	c.disk.full.Store(false)
	testcluster.Until(c, "room", func() bool { return c.increment(x, "other") == nil })

	c.restoreAboveThreshold1(line)
}

// restoreAboveThreshold1 needs a restore that changes key k to "saved", and has no users.
func (c *cluster) restoreAboveThreshold1(line string) {
	c.tagma("client add --out archiver --rights backup")
	c.tagma("operator threshold 2")
	c.approveRestore(line+" --restore-access", "restore.txt")
	c.exits(1, "another restore", line+" --as other --proposal restore.txt")
	c.tagma(line)
	c.exits(0, "saved", "get k")
	c.exits(1, "compacted", "get k --rev 2")
	c.exits(1, "only once", line+" --proposal restore.txt")

	c.exits(0, "was not compared", line+" --restore-access --propose blind.txt -w json")
	c.exits(1, "a client with the backup right", line+" --keep-access --propose kept.txt")
	line += " --dir archiver --operator old/operator --keep-access"
	c.tagma("role add auditor")
	c.exits(0, "already has the keys", line+" --propose kept.txt")
	c.tagma("proposal sign kept.txt --dir old/operator")
	c.tagma("proposal sign kept.txt --dir old/operator-1")
	c.exits(0, "nothing was restored", line+" --proposal kept.txt")
	c.tagma("put k wrong")
	c.tagma(line + " --proposal kept.txt")
	c.exits(0, "saved", "get k")
	c.exits(0, "auditor", "role list")
}

func TestOvertakenUploadReportsItsOutcome(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 1, func(*client.Genesis) {})
	c.tagma("put k saved")
	c.tagma("backup monday")
	c.tagma("put k later")
	overtake := func(flags string) error {
		return c.restoreWith(node.KeyspaceRestore{Backup: "monday", Keyspace: "default"}, atOnce, func(func()) { c.tagma("restore monday --keyspace default " + flags) })
	}
	for flags, reason := range map[string]string{"--cancel": "an operator asked", "--as copy": "another restore"} {
		if err := overtake(flags); err == nil || client.Unknown(err) || !strings.Contains(err.Error(), "unchanged, because "+reason) {
			t.Errorf("after %s, the first command gives %v", flags, err)
		}
	}
	c.exits(0, "later", "get k")
	c.check(overtake("--yes"))
	c.exits(0, "saved", "get k")
}

// The pages of an open upload already take their space, so its repetition must not ask for that again.
func TestResumedUploadNeedsNoSpaceForItsPages(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	for _, keepAccess := range []bool{false, true} {
		t.Run(fmt.Sprint("keep-access=", keepAccess), func(t *testing.T) {
			c := newCluster(t, 1, func(*client.Genesis) {})
			c.tagma("put k saved")
			c.tagma("backup monday")
			c.tagma("put k other")
			c.tagma("backup tuesday")
			c.tagma("put k later")
			c.tagma("role add clerk") // with which the present users make other pages

			// The backup has only one page, so the repetition sends none.
			c.interruptRestore(node.KeyspaceRestore{Backup: "monday", Keyspace: "default", RestoreAccess: !keepAccess})
			c.fillDisks(c.client("old"), "other")
			flags := fmt.Sprintf(" --keyspace default --yes --restore-access=%t", !keepAccess)
			c.exits(1, "lack the disk space", "restore tuesday"+flags)
			c.exits(0, `"resumed":true`, "restore monday -w json"+flags)
			c.exits(0, "saved", "get k")
		})
	}
}
