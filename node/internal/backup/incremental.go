package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/remote"
	"github.com/tagma-db/tagma/node/internal/scratch"
	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
	"github.com/tagma-db/tagma/storage"
)

// Increment is the result of Options.Incremental.
type Increment struct {
	*workcopy.Salvaged
	Name    string  // of the backup's directory in the series
	Written int64   // bytes of new files, without the index
	Damage  []error // in the previous backup, whose affected groups were copied in full
}

// Incremental adds a backup of a running cluster to the series in dir.
func (b Options) Incremental(ctx context.Context, o client.Options, dir string) (_ *Increment, err error) {
	c, err := connect(ctx, o, b)
	if err != nil {
		return nil, err
	}
	defer c.Conn.Close()
	w, err := series.InDir(storage.Disk(), filepath.Clean(dir)).Create()
	if err != nil {
		return nil, scratch.ExplainFull(err, dir)
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	x := &increment{cluster: c, series: w}
	if err := x.readPrevious(); err != nil {
		return nil, err
	}
	err = c.attempt(ctx, func() error {
		return scratch.With(filepath.Join(dir, "copy"), func(work string) error { return x.run(ctx, work) })
	})
	if err != nil {
		return nil, err
	}
	x.result.Unrecorded = c.record(ctx, x.saved, directory.BackupRecord{Bytes: x.result.Written, Incremental: true})
	return &x.result, nil
}

// increment is one run of Options.Incremental.
type increment struct {
	cluster  *runningCluster
	series   *series.Writer
	previous []series.Chain // of the newest backup, without the damaged ones
	saved    *workcopy.State
	result   Increment
}

func (x *increment) readPrevious() error {
	names, err := x.series.Names()
	for _, name := range slices.Backward(names) {
		index, err := x.series.Index(name)
		if err != nil {
			x.result.Damage = append(x.result.Damage, err)
			continue
		}
		if id := x.cluster.Conn.Genesis().ID(); index.Cluster != id {
			return advice.Refuse("name a new directory; a restored cluster starts a series of its own", "%s has backups of cluster %s, and this is %s", x.series, index.Cluster, id)
		}
		x.previous = index.Chains
		break
	}
	return err
}

func (x *increment) run(ctx context.Context, work string) error {
	if err := x.seed(ctx, work); err != nil {
		return err
	}
	s, err := x.cluster.state(ctx, work)
	if err != nil {
		return err
	}
	m := s.Proof.(*manifest)
	index := &series.Index{Cluster: s.Genesis.ID(), Time: s.Oldest(), Machine: s.MachineCheck().Recorded.String(),
		Manifest: codec.Encode(&m.groups), Partial: m.partial, Chains: make([]series.Chain, len(s.Parts))}
	index.SetLacking(s.Restoring)
	if index.Genesis, err = x.series.Put(s.Genesis.Encode()); err != nil {
		return err
	}
	err = remote.InParallel(ctx, len(s.Parts), func(ctx context.Context, i int) (err error) {
		p := s.Parts[i]
		index.Chains[i] = series.Chain{Group: p.Group, Seq: uint64(p.State.Seq), Root: p.State.Root, Record: m.groups[i].Certificate.Record}
		index.Chains[i].Layers, err = x.extend(ctx, p)
		return err
	})
	if err != nil {
		return err
	}
	x.result.Name, err = x.series.Commit(index)
	x.saved, x.result.Salvaged, x.result.Written = s, s.Result(), index.Written
	return err
}

// seed unpacks the previous backup, so that the members send only what has changed. It also
// proves that the new backup can build on those files.
func (x *increment) seed(ctx context.Context, work string) error {
	damage, entries := make([]error, len(x.previous)), make([]int, len(x.previous))
	err := remote.InParallel(ctx, len(x.previous), func(ctx context.Context, i int) (err error) {
		c := &x.previous[i]
		dir := datadir.GroupDir(work, c.Group)
		if err = checkParts(x.series.Series, c.Parts()); err == nil {
			entries[i], err = unpack(ctx, x.series.Series, c, dir)
		}
		if _, unreadable := errors.AsType[*series.FileError](err); !unreadable && !errors.Is(err, errLayers) {
			return err
		}
		damage[i] = err
		return os.RemoveAll(filepath.Join(dir, datadir.RowsDir))
	})
	var intact []series.Chain
	x.cluster.seeded = map[uint64]int{}
	for i, c := range x.previous {
		if damage[i] != nil {
			x.result.Damage = append(x.result.Damage, damage[i])
		} else {
			intact, x.cluster.seeded[c.Group] = append(intact, c), entries[i]
		}
	}
	x.previous = intact
	return err
}

// extend stages what a verified working copy has changed.
func (x *increment) extend(ctx context.Context, p workcopy.Part) (layers []series.Layer, err error) {
	if at := slices.IndexFunc(x.previous, func(c series.Chain) bool { return c.Group == p.Group }); at >= 0 {
		layers = x.previous[at].Layers
	}
	err = withEngine(p.Store.Dir, p.Group, func(e *engine.Engine) (err error) {
		layers, err = x.series.Extend(layers, func(yield func(engine.Entry) bool) error {
			e.Export(func(x engine.Entry) bool { return ctx.Err() == nil && yield(x) })
			return cmp.Or(ctx.Err(), e.Err())
		})
		return err
	})
	return layers, err
}

// withEngine opens the store of a group in dir, and flushes it afterwards.
func withEngine(dir string, group uint64, use func(*engine.Engine) error) (err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	rows, err := storage.OpenPebble(storage.Disk(), filepath.Join(dir, datadir.RowsDir), workcopy.RowsMemory)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	e, err := engine.Open(engine.Options{Store: rows, Group: group})
	if err != nil {
		return err
	}
	if err := use(e); err != nil {
		return err
	}
	_, err = rows.Flush()
	return err
}

var errLayers = errors.New("the layers do not add up to the state root")

// unpack creates the store of a chain's group in dir, and returns the number of its entries.
func unpack(ctx context.Context, s series.Series, c *series.Chain, dir string) (entries int, err error) {
	err = withEngine(dir, c.Group, func(e *engine.Engine) error {
		var errRead error
		root, err := e.Load(c.Seq, c.Record, func(yield func(engine.Entry) bool) {
			errRead = s.Read(c, func(x engine.Entry) bool {
				entries++
				return ctx.Err() == nil && yield(x)
			})
		})
		if failed := cmp.Or(ctx.Err(), errRead, e.Err()); failed != nil {
			return failed
		}
		if err != nil || root != c.Root {
			return errors.Join(fmt.Errorf("%s, group %d: %w", s, c.Group, errLayers), err)
		}
		return nil
	})
	return entries, err
}
