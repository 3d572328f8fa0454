package revert

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// Plan reads the changes of a span, and saves what undoes them at path, where there must be no file.
// Without a path, the plan serves only for a preview. progress gets the number of changes read so far, one call at a time.
func (t *Target) Plan(ctx context.Context, path string, span Span, progress func(changes int64)) (*Plan, error) {
	if err := t.checkSchemaFormat(ctx); err != nil {
		return nil, err
	}
	p, commit, err := create(path)
	if err != nil {
		return nil, err
	}
	p.header = t.header(span)
	w := &planner{plan: p, out: newEncoder(p.file), scratchDir: os.TempDir(), progress: progress}
	if path != "" {
		w.scratchDir = filepath.Dir(path)
	}
	if err = w.write(ctx, t); err == nil {
		err = commit()
	}
	if err != nil {
		p.Close()
		return nil, explainWrite(err, path)
	}
	return p, nil
}

// planner writes the entries of all shards into one plan.
type planner struct {
	plan       *Plan
	scratchDir string

	mu       sync.Mutex // guards the fields below, and the plan's count
	out      *encoder
	changes  int64
	progress func(changes int64)
}

func (w *planner) write(ctx context.Context, t *Target) error {
	h := &w.plan.header
	if err := w.out.write(line{Header: h}); err != nil {
		return err
	}
	boundsOf, whole, err := t.resolve(ctx, h)
	if err != nil {
		return err
	}
	w.plan.maySplit = !whole
	err = t.eachShard(ctx, h.keys(), func(p shard.Place, c *client.Client) error { return w.addShard(ctx, c, boundsOf(p)) })
	if errors.Is(err, kv.CodeCompacted) {
		return advice.Wrap(err, "choose a later time, or use a backup", "the history was compacted while the revert was being planned")
	}
	if err != nil {
		return err
	}
	return w.out.seal()
}

// addShard adds all entries of a shard or none, because after a split its children are planned afresh.
func (w *planner) addShard(ctx context.Context, c *client.Client, b bounds) error {
	h := &w.plan.header
	if !b.known() {
		return errRestored
	}
	// The history silently leaves out the keys that a user may not read.
	last, err := c.Execute(ctx, kv.Access{Do: kv.AccessCheck, Permission: kv.Permission{Interval: h.keys(), Read: true}})
	if err != nil || b.from.Revision >= last.Revision {
		return err
	}
	changed := newChangedKeys(b, w.scratchDir)
	defer changed.close()
	op := kv.Changes{From: kv.Position{Revision: b.from.Revision + 1}, To: last.Revision, PrevKV: true, Writers: true}
	err = c.ControlPlane().ChangePages(ctx, op, h.keys(), func(events []kv.Event) error {
		for i := range events {
			if err := changed.add(&events[i]); err != nil {
				return err
			}
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.changes += int64(len(events))
		w.progress(w.changes)
		return nil
	})
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return changed.entries(func(e *entry) error {
		w.plan.entries++
		return w.out.write(line{Entry: e})
	})
}
