package restore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// A restore deletes every write since its backup, although most of them are usually good. A dry run shows the
// operator what is at stake, and hands over those writes:
//
//  1. It downloads the certified state of the target's groups, as the checks of a real restore do.
//  2. It looks each present key up in the backup, and each of the backup's keys in the present state.
//     The two may have other shards.
//  3. It replays each shard's history from the backup's revision on. A present value that this history lacks,
//     because it was compacted, comes before it. A value with a lease gets the time at which that lease ends, because
//     the restore deletes the lease, and a lock that was loaded without one would never expire.
//
// For example, the backup has a=1 and b=1. Then a=2, c=1 and a=garbage are written, and b is deleted. The restore would
// overwrite a, delete c and bring b back. The later writes are a=2, c=1 and a=garbage: an operator who drops the last
// one, and loads the others after the restore, loses nothing.

// Effect is what a restore does to one key.
type Effect string

// The effects.
const (
	Deletes    Effect = "delete"    // the backup lacks the key
	Overwrites Effect = "overwrite" // the backup has another value or lease
	Recreates  Effect = "recreate"  // only the backup has the key
)

// DryRun asks for a restore that changes nothing. Each function may be nil, and an error of one ends the run.
type DryRun struct {
	// Key is told each key that the restore would change, in no particular order.
	Key func(effect Effect, key []byte) error
	// Write is told the values that were put since the backup, those of one key oldest first. expires is when
	// the value's lease ends. It is zero for a value without a lease, and has passed if the lease has ended.
	Write func(key, value []byte, expires time.Time) error
	// Schema is called first, with the stored schema of the present table and then that of the backup, for each
	// that is a DynamoDB table. Key and Write get the rows of such a table, and not its items.
	Schema func(stored []byte) error
}

// dryRun compares the target with the open backup.
func (p *preparation) dryRun(ctx context.Context) error {
	if p.kind != machineid.KeyValue {
		return advice.Refuse("restore it under another name with --as, and compare the two", "--dry-run must read keys, which needs the built-in key-value machine")
	}
	s := p.upload.directory
	groups, err := p.groupsOfTarget(ctx, s)
	if err != nil {
		return err
	}
	return p.withPresent(ctx, s, groups, func(present *savedKeyspaces) (err error) {
		now, err := p.compareWith(ctx, present)
		if err != nil {
			return err
		}
		if _, err := (accessChooser{preparation: p}).choose(now); err != nil {
			return err
		}
		p.result.Unchanged = p.changesNothing()
		d := &difference{key: p.DryRun.Key, save: p.DryRun.Write}
		if d.saved, err = openDataset(p.saved.rows, string(p.command.Source), p.command.Table); err != nil {
			return err
		}
		if d.present, err = openDataset(present.rows, string(p.command.Target), p.command.Table); err != nil {
			return advice.Wrap(err, "repeat the command when `tagma status` shows no restore or move", "%s is being deleted, restored or split", p.targetName())
		}
		if err := d.tellSchemas(p.DryRun.Schema); err != nil {
			return err
		}
		err = d.report(ctx)
		p.result.HistoryCompacted = d.historyCompacted
		if _, refused := errors.AsType[kv.Code](err); refused {
			return advice.Wrap(err, "stop the applications that write to it, and repeat the command", "cannot read %s: %v", p.targetName(), err)
		}
		return err
	})
}

// groupsOfTarget returns the groups of the plan, and those of any shards that a table has gained since the backup.
func (p *preparation) groupsOfTarget(ctx context.Context, s *directory.Snapshot) ([]*directory.Group, error) {
	groups := p.plan.groups(s)
	if !p.command.Table {
		return groups, nil
	}
	isShard := func(k control.KeyspaceUsage) bool { return strings.HasPrefix(k.Name, string(p.command.Target)) }
	for _, g := range s.LiveGroups() {
		if slices.Contains(groups, g) {
			continue
		}
		list, err := p.cluster.Conn.Keyspaces(ctx, g.ID, g.Ranges)
		if err != nil {
			return nil, err
		} else if slices.ContainsFunc(list, isShard) {
			groups = append(groups, g)
		}
	}
	return groups, nil
}

// difference reports how a dataset has changed since a backup.
type difference struct {
	key              func(Effect, []byte) error                       // may be nil
	save             func(key, value []byte, expires time.Time) error // may be nil
	saved, present   *dataset
	historyCompacted bool // some of the writes since the backup may be missing
}

// tellSchemas calls DryRun.Schema, which may be nil.
func (d *difference) tellSchemas(tell func(stored []byte) error) error {
	for _, rows := range []*dataset{d.present, d.saved} {
		if tell == nil || rows.table.Separator != schema.Separator || rows.table.RouteDepth != 1 {
			continue
		}
		pair, err := rows.get(schema.Row)
		if err != nil {
			return err
		} else if pair == nil {
			continue
		}
		if _, notSchema := schema.Decode(pair.Value); notSchema != nil { // an application may use the same key
			continue
		}
		if err := tell(pair.Value); err != nil {
			return err
		}
	}
	return nil
}

func (d *difference) report(ctx context.Context) error {
	for _, l := range d.present.leaves {
		if err := d.reportPresent(ctx, l); err != nil {
			return err
		}
	}
	for _, l := range d.saved.leaves {
		err := eachKey(ctx, l.rows, func(was *kv.KV) error {
			is, err := d.present.get(was.Key)
			if err != nil || is != nil {
				return err
			}
			return d.tellKey(Recreates, was.Key)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// reportPresent reports the keys of a present shard that the restore would change, and the shard's later writes.
func (d *difference) reportPresent(ctx context.Context, l *leaf) error {
	since := d.saved.revisionAt(d.present.table.ID, l.place)
	from, err := firstRetained(l.rows, since)
	if err != nil {
		return err
	}
	d.historyCompacted = d.historyCompacted || from > since+1
	err = eachKey(ctx, l.rows, func(is *kv.KV) error {
		was, err := d.saved.get(is.Key)
		if err != nil || was != nil && bytes.Equal(was.Value, is.Value) && was.Lease == is.Lease {
			return err
		}
		effect := Overwrites
		if was == nil {
			effect = Deletes
		}
		if err := d.tellKey(effect, is.Key); err != nil || d.save == nil || is.Mod >= from {
			return err
		}
		return d.savePut(l, is)
	})
	if err != nil || d.save == nil {
		return err
	}
	return eachPut(ctx, l.rows, from, func(put *kv.KV) error { return d.savePut(l, put) })
}

// savePut hands over a value of a shard with the end of its lease, or with the present time if that has ended.
// The rows do not say for how long moves have stopped the shard's lease clock, so the end is early by that time.
func (d *difference) savePut(l *leaf, put *kv.KV) error {
	if put.Lease == 0 {
		return d.save(put.Key, put.Value, time.Time{})
	}
	now := time.Now().UnixMilli()
	call := machine.Call{Protocol: machine.ProtocolOf(l.rows), Time: now, Op: kv.TimeToLive{ID: put.Lease}.Encode()}
	result, err := kv.DecodeResult(kv.Machine{}.Execute(l.rows, call)) // it writes nothing, but Read refuses what depends on the time
	if err != nil {
		return err
	} else if result.Code != kv.CodeOK && result.Code != kv.CodeLeaseNotFound {
		return result.Code
	}
	lease, _ := result.Reply.(kv.LeaseReply)
	return d.save(put.Key, put.Value, time.UnixMilli(now+lease.Left))
}

func (d *difference) tellKey(effect Effect, key []byte) error {
	if d.key == nil {
		return nil
	}
	return d.key(effect, key)
}

func revisionOf(rows machine.Rows) int64 { return int64(kv.Machine{}.Version(rows)) }

// firstRetained returns the first revision after since whose changes can be read.
func firstRetained(rows machine.Rows, since int64) (int64, error) {
	for from := since + 1; ; {
		result, err := read(rows, kv.Changes{From: kv.Position{Revision: from}})
		if result.Code != kv.CodeCompacted || result.Compacted <= from {
			return from, err
		}
		from = result.Compacted
	}
}

func eachKey(ctx context.Context, rows machine.Rows, visit func(*kv.KV) error) error {
	keys := &keyReader{rows: rows, from: []byte{0}}
	for x := keys.next(); x != nil && ctx.Err() == nil; x = keys.next() {
		if err := visit(x); err != nil {
			return err
		}
	}
	return errors.Join(keys.err, ctx.Err())
}

// eachPut visits the puts from a revision on, oldest first.
func eachPut(ctx context.Context, rows machine.Rows, from int64, visit func(*kv.KV) error) error {
	to := revisionOf(rows)
	for at := (kv.Position{Revision: from}); at.Revision <= to && ctx.Err() == nil; {
		page, err := ask[kv.ChangesReply](rows, kv.Changes{From: at, To: to})
		if err != nil {
			return err
		} else if page.Next == at {
			return advice.Refuse("repeat the command", "a large delete of revision %d is still under way", at.Revision)
		}
		for _, e := range page.Events {
			if e.Deleted {
				continue
			}
			if err := visit(&e.KV); err != nil {
				return err
			}
		}
		at = page.Next
	}
	return ctx.Err()
}
