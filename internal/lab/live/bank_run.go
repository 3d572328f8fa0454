package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

const (
	bankLiar        = 2
	bankRoots       = 4 // shards with which the table starts
	snapshotPause   = 3 * time.Second
	snapshotTime    = 30 * time.Second // for several attempts
	historiesAtOnce = 3
	minSnapshots    = 3
	// accountBytes is less than an account takes in a shard, so the first shards are too large.
	accountBytes = 64
)

// bankRun holds the settings of a checked run under faults.
type bankRun struct {
	*bank
	nodes, callers, accounts int
	time, period             time.Duration
}

func bankRunCmd(b *bank) *cobra.Command {
	x := &bankRun{bank: b}
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Check totals and histories under splits, moves, slow links, kills, a liar and a hostile client",
		Long: `Run has callers in four client processes transfer between random accounts. Meanwhile shards
split and move, and nodes and client processes are killed. Node 2 lies. Each link has a latency
of 2 to 20 ms, and those of one node at a time are congested. A hostile client stops, sends
only some parts, sends conflicting parts, cancels, and replays old parts.

It requires that every snapshot has the right total and all acknowledged transfers, as has a
backup that is taken under load and restored. Histories of transactions, gets and puts on four
keys must be strictly serializable. The hostile client must cause no half commit, and its locks
must end within 8 s of their deadline while no node is down. The run also fails unless each
kind of fault and check has occurred during the transfers.`,
		Example: "  tagma-live bank run\n  tagma-live bank run --nodes 8 --callers 8 --accounts 1000 --period 1s --time 1m",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := x.check(); err != nil {
				return err
			}
			// The nodes share this machine's CPUs.
			flags := []string{"--renewal=false", "--set", "view-timeout=2s"}
			return x.on(cmd.Context(), setup{nodes: x.nodes, flags: flags, proxies: true}, func(c *testbed.Cluster) error { return x.run(cmd.Context(), c) })
		},
	}
	f := cmd.Flags()
	f.IntVar(&x.nodes, "nodes", 12, "`number` of nodes")
	f.IntVar(&x.callers, "callers", 64, "`number` of callers that transfer, a multiple of 4")
	f.IntVar(&x.accounts, "accounts", 10_000, "`number` of accounts")
	f.DurationVar(&x.time, "time", 150*time.Second, "`duration` of the faults")
	f.DurationVar(&x.period, "period", 0, "least `time` between the transfers of one caller")
	return cmd
}

func (x *bankRun) check() error {
	switch {
	case x.callers < tellerProcesses || x.callers%tellerProcesses != 0:
		return fmt.Errorf("--callers must be a positive multiple of %d", tellerProcesses)
	case x.accounts < 1000 || x.accounts > 1_000_000:
		return errors.New("--accounts must be from 1000 to 1000000")
	case x.time < 30*time.Second || x.period < 0:
		return errors.New("--time must be at least 30s, for each kind of fault, and --period must not be negative")
	}
	return checkNodes(x.nodes)
}

// bankTrial is one run. Each field that changes is atomic, or belongs to one task, until all have ended.
type bankTrial struct {
	*bankRun
	faults   *bankSchedule
	client   bankClient
	forger   *forger
	branches branches

	snapshots, failedSnapshots int
	histories, steps, across   atomic.Int64 // the last counts their commits across groups
	attempts                   [][]attempt
	backedUp                   int // transfers that were acknowledged before the backup
	shards                     int
}

func (x *bankRun) run(ctx context.Context, c *testbed.Cluster) error {
	t := &bankTrial{bankRun: x, faults: &bankSchedule{Cluster: c, logf: x.logf}, attempts: make([][]attempt, len(frauds))}
	addresses, err := c.AddClientProxies()
	if err != nil {
		return err
	}
	c.SlowLinks(minLatency, maxLatency)
	t.branches.job = tellers{c.Dir, addresses, x.callers / tellerProcesses, x.accounts, x.period}
	c.Nodes[bankLiar].Misbehave("lie")
	if err := cmp.Or(c.Up(ctx), x.openAccounts(ctx, c)); err != nil {
		return err
	}
	if t.client, err = openBank(ctx, client.Options{Dir: c.Dir, Addresses: addresses, Timeout: opTime}); err != nil {
		return err
	}
	defer t.client.Close()
	if t.forger, err = openForger(ctx, c); err != nil {
		return err
	}
	defer t.forger.Close()
	if err := t.transfer(ctx); err != nil {
		return err
	}
	x.logf("the transfers have ended; their last failure was: %s", cmp.Or(t.branches.sum.Failure, "none"))
	unhealthy := c.AwaitHealth(ctx, bankLiar)
	if err := x.audit(ctx, c, "the last snapshot", t.branches.sum.Committed); err != nil {
		return err
	}
	violated := t.judge()
	violated.unless(unhealthy == nil, "not healthy: %v", unhealthy)
	if err := t.print(); err != nil {
		return err
	}
	t.client.Close()
	t.forger.Close()
	restored := t.restore(ctx, c)
	violated.unless(restored == nil, "%v", restored)
	return cmp.Or(ctx.Err(), violated.of(c, "bank"))
}

func (x *bankRun) openAccounts(ctx context.Context, c *testbed.Cluster) error {
	b, err := createBank(ctx, c.Dir, client.TableLayout{Shards: bankRoots})
	if err != nil {
		return err
	}
	defer b.Close()
	return model.OpenAccounts(ctx, b.table, x.accounts)
}

// transfer runs all tasks. The tellers stop last, so whatever the others count was under load.
func (t *bankTrial) transfer(parent context.Context) error {
	ctx, fail := context.WithCancelCause(parent)
	defer fail(nil)
	start := func(group *sync.WaitGroup, name string, task func() error) {
		group.Go(func() {
			if err := task(); err != nil {
				fail(fmt.Errorf("%s: %w", name, err))
			}
		})
	}
	transferring, stop := context.WithCancel(ctx)
	defer stop()
	during, cancel := context.WithTimeout(ctx, t.time)
	defer cancel()
	var transfers, others sync.WaitGroup
	t.logf("the transfers begin")
	start(&transfers, "transfers", func() error { return t.branches.run(ctx, transferring) })
	start(&others, "links", func() error { return t.faults.congest(during) })
	start(&others, "kills", func() error { return t.faults.killNodes(during, t.client) })
	start(&others, "moves", func() error { return t.faults.moveShards(during, t.client) })
	start(&others, "splits", func() error { return t.split(ctx, during) })
	start(&others, "snapshots", func() error { return t.takeSnapshots(ctx, during) })
	for range historiesAtOnce {
		start(&others, "histories", func() error { return t.checkHistories(ctx, during) })
	}
	start(&others, "backup", func() error { return t.backUp(ctx, during) })
	for kind, x := range frauds {
		start(&others, "a client that "+x.name, func() (err error) {
			t.attempts[kind], err = t.forger.repeat(ctx, during, kind)
			return err
		})
	}
	others.Wait()
	stop()
	transfers.Wait()
	return context.Cause(ctx)
}

// split has the shards split while they are in use, and again as their history grows.
func (t *bankTrial) split(ctx, during context.Context) error {
	sleep(during, t.time/20)
	if _, err := t.faults.Tagma(ctx, nil, "config", "set", "shard-bytes", fmt.Sprint(t.accounts*accountBytes/bankRoots), "--timeout", patience.String()); err != nil {
		return err
	}
	<-during.Done()
	shards, err := t.forger.table.Shards(ctx)
	t.shards = len(shards)
	return err
}

func (t *bankTrial) takeSnapshots(ctx, during context.Context) error {
	for sleep(during, snapshotPause) {
		acknowledged, began := int(t.branches.acknowledged.Load()), time.Now()
		reading, cancel := context.WithTimeout(ctx, snapshotTime)
		b, err := model.ReadBooks(reading, t.client.table)
		cancel()
		if err != nil { // a fault may be in the way
			t.failedSnapshots++
			t.logf("a snapshot has failed after %.1f s: %v", time.Since(began).Seconds(), err)
			continue
		}
		if err := b.Check(t.accounts, acknowledged); err != nil {
			return err
		}
		t.snapshots++
		t.logf("a snapshot took %.1f s, and has %d transfers and the right total", time.Since(began).Seconds(), b.Transfers())
	}
	return nil
}

func (t *bankTrial) checkHistories(ctx, during context.Context) error {
	for during.Err() == nil {
		h, across := recordTxns(ctx, during, t.client, int(t.histories.Add(1)))
		if err := h.checkAgainst(model.Serial, t.faults.Dir); err != nil {
			return err
		}
		t.steps.Add(int64(len(h.ops)))
		t.across.Add(int64(across))
	}
	return nil
}

func backupDir(c *testbed.Cluster) string { return filepath.Join(c.Dir, "backup") }

func (t *bankTrial) backUp(ctx, during context.Context) error {
	sleep(during, t.time/2)
	t.backedUp = int(t.branches.acknowledged.Load())
	t.logf("the backup begins")
	_, err := t.faults.Tagma(ctx, nil, "backup", backupDir(t.faults.Cluster), "--timeout", patience.String())
	t.logf("the backup has ended")
	return err
}

// audit checks a snapshot of a cluster that has no faults and no callers.
func (x *bankRun) audit(ctx context.Context, c *testbed.Cluster, what string, acknowledged int) error {
	conn, err := openBank(ctx, client.Options{Dir: c.Dir, Timeout: patience})
	if err != nil {
		return err
	}
	defer conn.Close()
	b, err := model.ReadBooks(ctx, conn.table)
	if err == nil {
		err = b.Check(x.accounts, acknowledged)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	x.logf("%s has %d transfers and the right total", what, b.Transfers())
	return nil
}

// restore replaces the cluster by one from its backup, at the same addresses.
func (t *bankTrial) restore(ctx context.Context, old *testbed.Cluster) error {
	old.Close()
	dir := filepath.Join(old.Dir, "restored")
	if err := launch.Run(ctx, old.Binary, "restore", backupDir(old), "--operator", filepath.Join(old.Dir, "operator"), "--dir", dir); err != nil {
		return err
	}
	c, err := testbed.Open(old.Binary, dir)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Up(ctx); err != nil {
		return err
	}
	if err := t.audit(ctx, c, "the restored backup", t.backedUp); err != nil {
		return err
	}
	return t.printf("restore total=%d transfers_before_backup=%d", t.accounts*model.OpeningBalance, t.backedUp)
}

// locks returns how many of a fraud's locks had no node down after their deadline, the longest that
// one of those has outlasted it, and the longest of all.
func (t *bankTrial) locks(attempts []attempt) (undisturbed int, longest, longestOfAll time.Duration) {
	for _, a := range attempts {
		overdue, allUp := a.overdue(t.faults.outages)
		if longestOfAll = max(longestOfAll, overdue); a.locked && allUp {
			undisturbed, longest = undisturbed+1, max(longest, overdue)
		}
	}
	return undisturbed, longest, longestOfAll
}

func (t *bankTrial) judge() (violated findings) {
	violated.unless(t.shards > bankRoots, "no shard has split")
	violated.unless(t.faults.moves > 0, "no shard has moved")
	violated.unless(len(t.faults.outages) > 0, "no node was killed")
	violated.unless(t.branches.kills > 0, "no client was killed")
	violated.unless(t.branches.sum.AcrossGroups > 0, "no transfer has committed across groups")
	violated.unless(t.backedUp > 0, "no transfer preceded the backup")
	violated.unless(t.snapshots >= minSnapshots, "only %d snapshots have succeeded", t.snapshots)
	violated.unless(t.across.Load() > 0, "no history has a commit across groups")
	violated.unless(slices.ContainsFunc(slices.Concat(t.attempts...), func(a attempt) bool { return a.committed }), "no transaction of the hostile client has committed")
	suspects := t.client.Suspects()
	violated.unless(slices.Equal(suspects, []int{bankLiar}), "the client suspects the nodes %v, and not just the liar", suspects)
	for kind, x := range frauds {
		measured, longest, _ := t.locks(t.attempts[kind])
		violated.unless(measured > 0, "no lock of a client that %s was measured", x.name)
		violated.unless(longest <= lockBound, "a lock of a client that %s has outlasted its deadline by %v", x.name, longest)
	}
	return violated
}

func (t *bankTrial) print() error {
	sum, all, committed := t.branches.sum, slices.Concat(t.attempts...), 0
	for _, a := range all {
		if a.committed {
			committed++
		}
	}
	measured, longest, longestOfAll := t.locks(all)
	return errors.Join(
		t.printf("transfers nodes=%d callers=%d accounts=%d committed=%d across_groups=%d unknown=%d not_done=%d", t.nodes, t.callers, t.accounts, sum.Committed, sum.AcrossGroups, sum.Unknown, sum.NotDone),
		t.printf("faults shards=%d->%d moves=%d node_kills=%d client_kills=%d", bankRoots, t.shards, t.faults.moves, len(t.faults.outages), t.branches.kills),
		t.printf("checks snapshots=%d failed_snapshots=%d histories=%d operations=%d commits_across_groups=%d", t.snapshots, t.failedSnapshots, t.histories.Load(), t.steps.Load(), t.across.Load()),
		t.printf("hostile attempts=%d committed=%d measured=%d longest_overdue_s=%.1f bound_s=%.0f with_a_node_down_s=%.1f", len(all), committed, measured, longest.Seconds(), lockBound.Seconds(), longestOfAll.Seconds()))
}
