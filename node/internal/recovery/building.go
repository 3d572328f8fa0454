package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/scratch"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// builderMemory leaves most of the node's memory to its other groups.
var builderMemory = storage.PebbleOptions{MemTableBytes: 16 << 20, CacheBytes: 16 << 20}

// usualLog is more than a WAL holds, in bytes, unless it must retain many large batches.
const usualLog = 160 << 20

// building is a new member's task: it runs a salvage.Builder, and makes the result a seed.
type building struct {
	agent     *Agent
	directory *directory.Snapshot
	old       *directory.Group
	number    uint64 // among the agent's

	fetched *storage.PebbleRows // nil while it is closed
}

func (b *building) path(name string) string { return filepath.Join(b.agent.dir(b.old.ID), name) }

func (b *building) run(ctx context.Context, t *task) {
	o, built := b.agent.o, b.path("built")
	o.Log.Info("rebuilding a condemned group", "group", b.old.ID, "successor", b.old.Successor)
	var result *directory.Attestation
	err := contained(func() (err error) { result, err = b.build(ctx, t, built); return err })
	reported := make(chan struct{})
	o.InRound(func(n *multihost.Node) {
		defer close(reported)
		if t.over() {
			return
		}
		if err == nil {
			err = datadir.PlaceSeed(o.Dir, b.old.Successor, result.Base, built)
		}
		if err = scratch.ExplainFull(err, o.Dir); err != nil {
			o.Log.Warn("cannot rebuild a condemned group", "group", b.old.ID, "error", err)
		} else {
			o.Log.Info("rebuilt a condemned group", "group", b.old.ID, "root", result.Base.Root, "lossy", result.Lossy)
		}
		n.Rebuilt(b.old.ID, result, err)
	})
	select { // the task must not look stopped before the round
	case <-reported:
	case <-ctx.Done():
	}
}

func (b *building) build(ctx context.Context, t *task, built string) (_ *directory.Attestation, err error) {
	a := b.agent
	x := &workcopy.Store{Genesis: a.o.Genesis, Group: b.old, Check: &datadir.MachineCheck{Machine: a.o.Machine}}
	job := salvage.Job{Directory: b.directory, Group: b.old.ID, Send: t.outbox.add, Store: b.openFetched, Boot: uint64(time.Now().Unix())<<6 + b.number%(1<<6),
		MaxOffer: max(usualLog, uint64(a.o.Memory)/8)}
	if job.Options, err = x.HostOptions(); err != nil {
		return nil, err
	}
	job.Options.Migrate = nil // it opens only stores that it has written
	builder := salvage.NewBuilder(job)
	defer func() {
		builder.Close()
		err = cmp.Or(err, b.closeFetched())
	}()
	if err := fetch(ctx, t, builder); err != nil {
		return nil, err
	}
	if err := cmp.Or(asowner.RemoveAll(built), asowner.MkdirAll(filepath.Dir(built), 0o700)); err != nil {
		return nil, err
	}
	into, err := storage.OpenPebble(storage.Disk(), built, builderMemory)
	if err != nil {
		return nil, err
	}
	defer func() { err = cmp.Or(err, into.Close()) }()
	return builder.Finish(into)
}

// fetch gives a builder its packets and the time until it has all.
func fetch(ctx context.Context, t *task, builder *salvage.Builder) error {
	const tick = files.TickMillis * time.Millisecond
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for began := time.Now(); ; {
		fetched, err := builder.Tick(message.Ticks(time.Since(began) / tick))
		if t.progress.Store(&progress{builder.Bytes(), builder.Awaited()}); fetched || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case x := <-t.receive():
			builder.Receive(x.survivor, x.packet)
		case <-ticker.C:
		}
	}
}

// openFetched is salvage.Job.Store. It keeps what an earlier builder has fetched.
func (b *building) openFetched(slot message.Seq) (_ salvage.Store, err error) {
	dir := b.path("fetched")
	if err := cmp.Or(b.closeFetched(), asowner.MkdirAll(filepath.Dir(dir), 0o700)); err != nil {
		return nil, err
	}
	if slot > 0 {
		b.fetched, err = storage.OpenPebble(storage.Disk(), dir, builderMemory)
		if err == nil && b.fetched.Applied() <= uint64(slot) {
			return b.fetched, nil
		} else if err != nil && !errors.Is(err, storage.ErrDamaged) {
			return nil, err
		}
	}
	if err := cmp.Or(b.closeFetched(), asowner.RemoveAll(dir)); err != nil {
		return nil, err
	}
	if b.fetched, err = storage.OpenPebble(storage.Disk(), dir, builderMemory); err != nil {
		return nil, err
	}
	return b.fetched, nil
}

// closeFetched keeps the rows for the next builder, unless they are corrupt.
func (b *building) closeFetched() error {
	rows := b.fetched
	if rows == nil {
		return nil
	}
	b.fetched = nil
	_, err := rows.Flush()
	if err = cmp.Or(err, rows.Close()); errors.Is(err, storage.ErrDamaged) {
		return errors.Join(err, asowner.RemoveAll(b.path("fetched")))
	}
	return err
}

// errPanic is within the error of contained.
var errPanic = errors.New("the data cannot be read")

// contained turns a panic into an error. Rows that nothing has verified yet may cause one,
// and a node's other groups must not stop for it.
func contained(run func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%w: %v", errPanic, cause)
		}
	}()
	return run()
}
