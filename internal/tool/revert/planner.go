package revert

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/shell"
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
	p.header, p.unused = t.header(span), true
	w := &planner{plan: p, out: newEncoder(p.file), scratchDir: os.TempDir(), progress: progress}
	w.old = oldValues{read: t.pairsOf(ctx), write: w.addEntry}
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

	mu       sync.Mutex // guards the fields below, and the plan's counts
	out      *encoder
	changes  int64
	progress func(changes int64)
	old      oldValues // of a plan with an Author
	unnamed  int64     // the second of the last change without a writer; 0 if there is none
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
	switch {
	case err != nil:
	case w.unnamed != 0:
		err = unnamedError(w.unnamed)
	default:
		err = w.old.flush()
	}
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
	op := kv.Changes{From: kv.Position{Revision: b.from.Revision + 1}, To: last.Revision, Writers: true}
	if !h.By.IsZero() {
		return w.addClient(ctx, c, b, op)
	}
	changed := newChangedKeys(b, w.scratchDir)
	defer changed.close()
	op.PrevKV = true
	if err := w.read(ctx, c, op, changed.add); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return changed.entries(w.addEntry)
}

// addClient is the rest of addShard for a plan with an Author.
func (w *planner) addClient(ctx context.Context, c *client.Client, b bounds, op kv.Changes) error {
	changed := newClientChanges(b, w.plan.header.By, w.scratchDir)
	defer changed.close()
	if err := w.read(ctx, c, op, changed.add); err != nil {
		return err
	}
	if changed.unnamed != 0 {
		return w.noteUnnamed(ctx, c, changed.unnamed)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.plan.matched += changed.matched
	return changed.each(w.old.add)
}

// noteUnnamed dates a shard's last change without a writer. The other shards go on, because theirs may be later.
func (w *planner) noteUnnamed(ctx context.Context, c *client.Client, revision int64) error {
	result, err := c.Execute(ctx, kv.GetHistory{Revisions: []int64{revision}})
	if err != nil {
		return err
	}
	dated := result.Reply.(kv.HistoryReply).Seconds
	if len(dated) == 0 || dated[0] == 0 {
		return kv.CodeCompacted
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unnamed = max(w.unnamed, dated[0])
	return nil
}

// unnamedError refuses a span with changes that may or may not be the client's. The last of them was made in a second.
func unnamedError(second int64) error {
	next := time.Unix(second+1, 0).UTC().Format(time.RFC3339)
	return advice.Refuse("give --at "+shell.Word(next)+" or a later time, or omit --client to undo the changes of all clients",
		"some changes before %s name no writer, because they precede the upgrade to protocol version 9", next)
}

// read passes a shard's events to add, and reports the progress.
func (w *planner) read(ctx context.Context, c *client.Client, op kv.Changes, add func(*kv.Event) error) error {
	return c.ControlPlane().ChangePages(ctx, op, w.plan.header.keys(), func(events []kv.Event) error {
		for i := range events {
			if err := add(&events[i]); err != nil {
				return err
			}
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.changes += int64(len(events))
		w.progress(w.changes)
		return nil
	})
}

// addEntry needs w.mu while shards are being read.
func (w *planner) addEntry(e *entry) error {
	w.plan.entries++
	return w.out.write(line{Entry: e})
}
