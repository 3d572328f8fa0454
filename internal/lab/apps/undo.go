package apps

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/tool/revert"
	"github.com/tagma-db/tagma/kv"
)

// EventRevert counts the reverts that were checked to their end.
const EventRevert = "reverts"

// undo makes a mistake in the shop or the bank, reads the time before it, and reverts to that beside a rival.
// Each step has a new prefix, so the late writes of one that has failed do not matter.
type undo struct {
	*Run
	data   *Dataset
	table  *client.Table // nil in the shop
	prefix string
	by     revert.Author // zero unless the revert names this client
	marked bool          // the versions have writers, which mark those of transactions
}

// keyValues has keys without their prefix. As writes, an empty value is a delete.
type keyValues map[string]string

var (
	undoGood  = keyValues{"same": "good", "changed": "good", "deleted": "good", "rewritten": "good", "flickers": "good"}
	undoBad   = keyValues{"changed": "bad", "deleted": "", "rewritten": "bad", "flickers": "", "new": "bad"}
	undoRival = []keyValues{{"rewritten": "rival", "flickers": "rival"}, {"flickers": ""}}
)

func (r *Run) undoMistakes() Step {
	return func(ctx context.Context) error {
		u := &undo{Run: r, data: []*Dataset{r.Shop, r.Bank}[rand.IntN(2)], prefix: r.Unique("undo")}
		called := model.Now()
		err := u.step(ctx)
		return excuse(err, u.data.Ledger.RolledBack(called) || r.Excuses(Rebuilt, called))
	}
}

func (u *undo) step(ctx context.Context) error {
	if !u.data.IsTable {
		return u.mistakeAndRevert(ctx)
	}
	return u.data.WithTable(ctx, func(t *client.Table) error {
		u.table = t
		return u.mistakeAndRevert(ctx)
	})
}

func (u *undo) mistakeAndRevert(ctx context.Context) error {
	if err := u.write(ctx, undoGood); err != nil {
		return err
	}
	at, err := u.mark(ctx)
	if err != nil {
		return err
	}
	if err := u.write(ctx, undoBad); err != nil {
		return err
	}
	if err := u.checkWriter(ctx); err != nil {
		return err
	}
	then, err := u.readAt(ctx, at)
	if err != nil {
		return err
	}
	if !maps.Equal(then, undoGood) {
		return model.Durability.Violated("at %v, the keys %s had %v", at, u.prefix, then)
	}
	if err := u.revertBesideRival(ctx, at); err != nil {
		return err
	}
	if err := u.revertBesideTransfer(ctx, at); err != nil {
		return err
	}
	return u.data.With(ctx, func(s Store) error {
		_, _, err := s.Delete(ctx, kv.DeleteRange{Interval: u.keys()})
		return u.countSuccess(EventRevert, err)
	})
}

func (u *undo) keys() kv.Interval { return kv.Prefix([]byte(u.prefix)) }

func (u *undo) write(ctx context.Context, writes keyValues) error {
	for key, value := range writes {
		var op kv.Op = kv.Put{Key: []byte(u.prefix + key), Value: []byte(value)}
		if value == "" {
			op = kv.DeleteRange{Interval: kv.Key([]byte(u.prefix + key))}
		}
		route, err := u.data.route(ctx, []byte(u.prefix+key))
		if err != nil {
			return err
		}
		if _, err := route.Execute(ctx, op); err != nil {
			return err
		}
	}
	return nil
}

// checkWriter requires that a key's history begins with the mistake, and names this client.
// Half of the reverts then undo only that writer, which must give the same keys.
func (u *undo) checkWriter(ctx context.Context) error {
	key := []byte(u.prefix + "changed")
	route, err := u.data.route(ctx, key)
	if err != nil {
		return err
	}
	h, err := route.KeyHistory(ctx, key, "")
	if errors.Is(err, kv.CodeMalformed) { // the cluster is not upgraded yet
		return nil
	} else if err != nil {
		return err
	}
	if len(h.Versions) == 0 || string(h.Versions[0].KV.Value) != undoBad["changed"] {
		return model.Durability.Violated("the history of %s is %+v", key, h)
	}
	u.marked = h.Versions[0].Writer != nil
	if w := h.Versions[0].Writer; w != nil && w.Client != kv.WriterKey(route.ControlPlane().Key()) {
		return model.Durability.Violated("the history of %s names the writer %+v", key, w)
	} else if w != nil && rand.IntN(2) == 0 {
		u.by.Client = w.Client
	}
	return nil
}

// mark returns a second that follows the writes so far by the clocks of their groups, once all groups have reached it.
func (u *undo) mark(ctx context.Context) (at time.Time, _ error) {
	for key := range undoGood {
		route, err := u.data.route(ctx, []byte(u.prefix+key))
		if err != nil {
			return at, err
		}
		now, err := route.Now(ctx)
		if err != nil {
			return at, err
		}
		if next := now.Truncate(time.Second).Add(time.Second); next.After(at) {
			at = next
		}
	}
	for deadline := time.Now().Add(CallTimeout); async.Sleep(ctx, time.Second); {
		_, err := u.readAt(ctx, at)
		if refusal, ok := errors.AsType[*client.TimeError](err); !ok || refusal.Reason != client.TimeNotReached || time.Now().After(deadline) {
			return at, err
		}
	}
	return at, ctx.Err()
}

func (u *undo) readAt(ctx context.Context, at time.Time) (keyValues, error) {
	var pairs []kv.KV
	op := kv.Range{Interval: u.keys()}
	if u.table != nil {
		cursor, err := u.table.CursorAt(ctx, op.Interval, at)
		if err != nil {
			return nil, err
		}
		_, err = u.table.List(ctx, op, cursor, Collect(&pairs))
		return u.valuesOf(pairs), err
	}
	moment, err := u.data.Keyspace().MomentAt(ctx, at)
	if err != nil {
		return nil, err
	}
	op.Revision, op.Before = moment.Revision, moment.Before
	err = u.data.Keyspace().Pages(ctx, op, Collect(&pairs))
	return u.valuesOf(pairs), err
}

func (u *undo) valuesOf(pairs []kv.KV) keyValues {
	found := keyValues{}
	for _, pair := range pairs {
		found[string(pair.Key[len(u.prefix):])] = string(pair.Value)
	}
	return found
}

func (u *undo) target() (*revert.Target, error) {
	if u.table != nil {
		return revert.Open(u.data.Client, u.table, revert.Scope{Table: u.data.Name, Prefix: []byte(u.prefix)}, false)
	}
	return revert.Open(u.data.Keyspace(), nil, revert.Scope{Keyspace: u.data.Name, Prefix: []byte(u.prefix)}, false)
}

// revertBesideRival gives up the first run of the plan at a random moment, and then repeats it.
func (u *undo) revertBesideRival(ctx context.Context, at time.Time) error {
	target, err := u.target()
	if err != nil {
		return err
	}
	plan, err := target.Plan(ctx, "", revert.Span{At: at, By: u.by}, func(int64) {})
	if err != nil {
		return err
	}
	defer plan.Close()
	rival := make(chan error, 1)
	go func() { rival <- errors.Join(u.write(ctx, undoRival[0]), u.write(ctx, undoRival[1])) }()
	left := map[string]revert.Reason{}
	o := revert.Options{Write: true, Report: func(r revert.Result) error {
		left[string(r.Key[len(u.prefix):])] = r.Reason
		return nil
	}}
	hasty, cancel := context.WithTimeout(ctx, rand.N(100*time.Millisecond))
	_, _ = target.Run(hasty, plan, o) // as a command that is killed
	cancel()
	if err := <-rival; err != nil {
		return err
	}
	if _, err := target.Run(ctx, plan, o); err != nil {
		return err
	}
	return u.checkReverted(ctx, left)
}

func (u *undo) checkReverted(ctx context.Context, left map[string]revert.Reason) error {
	pairs, err := u.data.read(ctx, u.prefix)
	if err != nil {
		return err
	}
	got, want := u.valuesOf(pairs), keyValues{"same": "good", "changed": "good", "deleted": "good", "rewritten": "rival"}
	if left["deleted"] == revert.Unproven { // after a compaction
		delete(got, "deleted")
		delete(want, "deleted")
	}
	if !maps.Equal(got, want) || left["rewritten"] == "" || left["flickers"] == "" {
		return model.Durability.Violated("a revert of %s has listed %v, and left the keys %v", u.prefix, left, got)
	}
	return nil
}
