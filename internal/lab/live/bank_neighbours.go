package live

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	honestTimeout = 5 * time.Second
	controlTime   = 4 * time.Second // for which writers run undisturbed
)

// judgeWriters prints how much of their rate writers have kept beside neighbours, and checks their calls.
func (t *fairnessTrial) judgeWriters(name string, control, beside, neighbours callCounts, target float64) error {
	return errors.Join(control.check("the undisturbed writers"), beside.check("the writers beside "+name),
		t.printf("%s beside_per_s=%.1f control_per_s=%.1f ratio=%.2f target_min=%.2f failed=%d longest_s=%.2f neighbours_per_s=%.1f neighbours_longest_s=%.2f",
			name, beside.rate(), control.rate(), beside.rate()/control.rate(), target, beside.failed, beside.longest.Seconds(), neighbours.rate(), neighbours.longest.Seconds()))
}

// readers compares a writer beside transactions that read its keys, and beside those that read others.
func (t *fairnessTrial) readers(ctx context.Context) error {
	reader, err := openBank(ctx, client.Options{Dir: t.cluster.Dir, Timeout: patience})
	if err != nil {
		return err
	}
	defer reader.Close()
	reading := func(name string) workload {
		both := kv.Txn{Then: []kv.Op{kv.Range{Interval: kv.Key([]byte(t.home + name))}, kv.Range{Interval: kv.Key([]byte(t.away + name))}}}
		return workload{callers: 4, timeout: 30 * time.Second, call: func(ctx context.Context, _, _ int) error {
			reply, _, err := reader.table.Txn(ctx, both)
			if err == nil && totalOf(reply.Replies[0].(kv.RangeReply).KVs...)+totalOf(reply.Replies[1].(kv.RangeReply).KVs...) != 0 {
				return fmt.Errorf("a transaction has read half a transfer: %+v", reply)
			}
			return err
		}}
	}
	writer := workload{callers: 1, timeout: honestTimeout, call: func(ctx context.Context, _, _ int) error { return t.payOne(ctx, t.home+"x", t.away+"x") }}
	control, others := writer.runBeside(ctx, controlTime, reading("other"))
	beside, reads := writer.runBeside(ctx, 15*time.Second, reading("x"))
	return errors.Join(t.judgeWriters(t.name, control, beside, reads, 0.25), others.check("the readers of other keys"), reads.check("the readers"))
}

// scans compares writers beside a read-only key that counts their table's keys, and beside one that counts another's.
func (t *fairnessTrial) scans(ctx context.Context) error {
	dir := filepath.Join(t.cluster.Dir, "reports")
	if _, err := t.cluster.Tagma(ctx, nil, "client", "add", "--out", dir, "--read-only", "--wait"); err != nil {
		return err
	}
	if _, err := t.CreateTable(ctx, "other", client.TableOptions{TableLayout: client.TableLayout{Shards: 2, RouteSeparator: "/"}}); err != nil {
		return err
	}
	reader, err := openBank(ctx, client.Options{Dir: dir, Timeout: patience})
	if err != nil {
		return err
	}
	defer reader.Close()
	other, err := reader.Table(ctx, "other")
	if err != nil {
		return err
	}
	scanning := func(table *client.Table, timeout time.Duration) workload {
		return workload{callers: 4, timeout: timeout, pause: 50 * time.Millisecond, call: func(ctx context.Context, _, _ int) error {
			_, _, err := table.Range(ctx, kv.Range{Interval: kv.Interval{Key: []byte("a"), End: fmt.Append(nil, "z", rand.N(1000))}, CountOnly: true})
			return err
		}}
	}
	writers := workload{callers: 8, timeout: honestTimeout, call: func(ctx context.Context, caller, n int) error {
		return t.putBoth(ctx, fmt.Sprint(t.home, caller, "-", n%64), fmt.Sprint(t.away, caller, "-", n%64))
	}}
	control, others := writers.runBeside(ctx, controlTime, scanning(other, honestTimeout))
	beside, scans := writers.runBeside(ctx, 10*time.Second, scanning(reader.table, honestTimeout))
	err = errors.Join(t.judgeWriters(t.name, control, beside, scans, 0.5), others.check("the scanners of another table"), scans.check("the scanners"))
	beside, scans = writers.runBeside(ctx, 10*time.Second, scanning(reader.table, 25*time.Millisecond)) // these may time out
	return errors.Join(err, t.judgeWriters("scans-25ms", control, beside, scans, 0.5))
}

func (t *fairnessTrial) snapshots(ctx context.Context) error {
	reader, err := openBank(ctx, client.Options{Dir: t.cluster.Dir, Timeout: patience})
	if err != nil {
		return err
	}
	defer reader.Close()
	writers := workload{callers: 8, timeout: honestTimeout, call: func(ctx context.Context, _, _ int) error {
		return t.putBoth(ctx, t.newKey(t.home), t.newKey(t.away))
	}}
	control := writers.run(ctx, controlTime)
	beside, snapshots := writers.runBeside(ctx, 10*time.Second, workload{callers: 2, timeout: 30 * time.Second, call: func(ctx context.Context, _, _ int) error {
		_, err := reader.table.Snapshot(ctx)
		return err
	}})
	return errors.Join(t.judgeWriters(t.name, control, beside, snapshots, 0.5), snapshots.check("the callers of Snapshot"))
}

// abandoned has a user who may only read a key lock it, again and again. The writer shares the user's client key.
func (t *fairnessTrial) abandoned(ctx context.Context) error {
	if err := t.DeleteTable(ctx, bankTable); err != nil { // it has no authentication, so its keyspace can have none
		return err
	}
	root, viewer, err := t.guard(ctx, "default")
	if err != nil {
		return err
	}
	put := kv.Put{Key: []byte("price"), Value: []byte("1")}
	writer := workload{callers: 1, timeout: honestTimeout, call: func(ctx context.Context, _, _ int) error { return writePair(ctx, root, put) }}
	control := writer.run(ctx, controlTime)
	beside, parts := writer.runBeside(ctx, 20*time.Second, workload{callers: 1, timeout: patience, pause: 100 * time.Millisecond, call: func(ctx context.Context, _, _ int) error {
		return model.Abandon(ctx, viewer, filepath.Join(t.cluster.Dir, "client"), kv.Txn{Then: []kv.Op{kv.Range{Interval: kv.Key(put.Key)}}}, "default", "elsewhere")
	}})
	if parts.succeeded == 0 {
		return fmt.Errorf("no part was accepted, so no lock was abandoned: %w", parts.lastError)
	}
	return errors.Join(control.check("the undisturbed writer"), beside.check("the writer"),
		t.printf("%s longest_s=%.2f target_max=2 beside_per_s=%.1f control_per_s=%.1f failed=%d abandoned_parts=%d",
			t.name, beside.longest.Seconds(), beside.rate(), control.rate(), beside.failed, parts.succeeded))
}
