package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/scratch"
	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// Increment is the result of Options.Incremental.
type Increment struct {
	*workcopy.Salvaged
	Name    string  // of the backup's directory in the series
	Written int64   // bytes of new files, without the index
	Damage  []error // one for each damaged file of the series; the new backup needs none of them

	Path     string // of the backup, as commands take it
	Uncached error  // why the cache has made this backup copy or read everything, or may make the next one

	Unchecked []error // why the series was not fully checked, such as an archived file; that is no damage
}

// Incremental adds a backup of a running cluster to the series in a directory or at a URL.
func (b Options) Incremental(ctx context.Context, o client.Options, dir string) (_ *Increment, err error) {
	c, err := connect(ctx, o, b)
	if err != nil {
		return nil, err
	}
	defer c.Conn.Close()
	w, err := createSeries(ctx, dir, b.EncryptTo)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	return c.extendSeries(ctx, w, o.Dir, b.CacheDir)
}

func (c *runningCluster) extendSeries(ctx context.Context, w *series.Writer, clientDir, cacheDir string) (_ *Increment, err error) {
	if err := w.Admit(files.ReadLineage(c.Conn.Genesis(), clientDir).Clusters(), foundedBy(c.Conn.Genesis())); err != nil {
		return nil, explainFull(err, w.Path(""))
	}
	near := w.Path("copy")
	if w.Offsite() {
		near = temporary()
	}
	id, err := w.ID()
	if err != nil {
		return nil, err
	}
	var x *increment
	var scrub *series.Scrub
	err = c.attempt(ctx, func() (err error) {
		if scrub == nil {
			if scrub, err = w.Scrub(ctx); err != nil {
				return err
			}
		}
		x = &increment{cluster: c, series: w, scrub: scrub}
		if err = x.take(ctx, near, cacheDir); err != nil && x.cacheDamage != nil {
			w.Unstage()
			x = &increment{cluster: c, series: w, scrub: scrub, cacheDamage: x.cacheDamage}
			err = x.take(ctx, near, cacheDir)
		}
		return err
	})
	if err != nil {
		if scrub != nil {
			_ = w.SaveDamage() // otherwise the next scrub finds it again
		}
		return nil, err
	}
	x.result.Damage, x.result.Unchecked = scrub.Damage(), scrub.Unchecked()
	x.result.Unrecorded = c.record(ctx, x.saved, directory.BackupRecord{Bytes: x.result.Written, Incremental: true},
		directory.SeriesDamage{Series: binary.BigEndian.Uint64(id[:]), Files: len(x.result.Damage)})
	return &x.result, nil
}

// foundedBy returns a time by which a cluster existed. A genesis has only whole seconds, and the clock of the host
// that has restored it may lag behind the time of the restored state.
func foundedBy(g *client.Genesis) time.Time {
	millis := g.CreatedAt().Add(time.Second).UnixMilli()
	if g.Recovered != nil {
		millis = max(millis, g.Recovered.TimeMillis)
	}
	return time.UnixMilli(millis)
}

// increment is one attempt of Options.Incremental. To fetch only what has changed, it
//
//  1. takes the previous state's trees from the cache, and compares their root with that backup's;
//  2. has a learner fetch the tree nodes that differ, and the rows that a series.Selection chooses;
//  3. compares the new root with the certificate, and every fetched node and row with its parent;
//  4. writes the entries in which the trees differ as a new layer, and adds the new nodes to the cache.
//
// The previous chain adds up to the cache's state, so with that layer it adds up to the certified one.
// Without a cache, a plain series in a directory is unpacked instead, and any other gets a full copy.
type increment struct {
	cluster  *runningCluster
	series   *series.Writer
	scrub    *series.Scrub
	cache    *series.Cache  // nil if it cannot be opened
	recalled bool           // previous came from the cache
	previous []series.Chain // of the backup to build on, without the damaged ones
	saved    *workcopy.State
	result   Increment

	cacheDamage error // that this attempt or the one before has met
}

func (x *increment) take(ctx context.Context, near, cacheDir string) error {
	if err := x.readPrevious(); err != nil {
		return err
	}
	x.recall(cacheDir)
	err := scratch.With(near, func(work string) error { return x.run(ctx, work) })
	if x.cache != nil {
		x.cacheDamage = x.cache.Damage()
		_ = x.cache.Close() // the next backup checks it
	}
	return err
}

func (x *increment) readPrevious() error {
	names, err := x.series.Names()
	for _, name := range slices.Backward(names) {
		index, err := x.series.Index(name)
		if series.StoreFailed(err) {
			return err
		} else if err != nil {
			continue // the scrub has reported it
		}
		if index.Cluster == x.cluster.Conn.Genesis().ID() { // a successor begins with a full copy
			x.previous = index.Chains
		}
		break
	}
	return err
}

// recall replaces the previous backup with the one that the cache remembers. Whatever is wrong
// with the cache only costs traffic.
func (x *increment) recall(dir string) {
	var err error
	first, cost := x.previous == nil, "this backup has read all of the previous one"
	if x.series.Offsite() {
		x.previous, cost = nil, "this backup is a full copy"
	} else if first {
		cost = "the next backup will read all of this one"
	}
	if dir == "" {
		dir, err = os.UserCacheDir()
		dir = filepath.Join(dir, "tagma")
	}
	if err == nil {
		x.cache, err = x.series.OpenCache(dir)
	}
	if err != nil {
		cause, _ := advice.Split(err)
		x.result.Uncached = advice.Wrap(err, "name a writable directory with --cache-dir", "%s, because there is no cache: %s", cost, cause)
	} else if x.cacheDamage != nil {
		x.result.Uncached = fmt.Errorf("%s, because %w", cost, x.cacheDamage)
	} else if chains, err := x.cache.Recall(); err == nil {
		x.previous, x.recalled = chains, true
	} else if !first {
		x.result.Uncached = fmt.Errorf("%s, because %w", cost, err)
	}
}

func (x *increment) run(ctx context.Context, work string) error {
	if err := x.seed(ctx, work); err != nil {
		return err
	}
	return x.fetchAndCommit(ctx, work)
}

func (x *increment) fetchAndCommit(ctx context.Context, work string) error {
	s, err := x.cluster.state(ctx, work, workcopy.Intact)
	if err != nil {
		return err
	}
	m := s.Proof.(*manifest)
	index, check := newIndex(s), s.MachineCheck()
	index.Machine, index.Manifest = machineid.Label(check.Recorded, check.Bumps), codec.Encode(&m.groups)
	index.Partial, index.Chains = m.partial, make([]series.Chain, len(s.Parts))
	if index.Genesis, err = x.series.Put(s.Genesis.Encode()); err != nil {
		return explainFull(err, x.series.String())
	}
	err = jobs.Each(ctx, jobs.Extend, len(s.Parts), func(ctx context.Context, i int) (err error) {
		p := s.Parts[i]
		index.Chains[i] = series.Chain{Group: p.Group, Seq: uint64(p.State.Seq), Root: p.State.Root, Record: m.groups[i].Certificate.Record}
		index.Chains[i].Layers, err = x.extend(ctx, p)
		return err
	})
	if err == nil && x.cache != nil {
		err = x.cache.Damage() // copying the trees may have met it, and would do so in every later backup
	}
	if err != nil {
		return err
	}
	if x.result.Name, err = x.series.Commit(index); err != nil {
		return explainFull(err, x.series.String())
	}
	s.Encrypted = x.series.Encrypted()
	x.saved, x.result.Salvaged, x.result.Written, x.result.Path = s, s.Result(), index.Written, x.series.Path(x.result.Name)
	if x.cache != nil {
		if err := x.cache.Save(x.result.Name, index); err != nil {
			x.result.Uncached = fmt.Errorf("the next backup may copy everything, because the cache was not updated: %w", err)
		}
	}
	return nil
}

// seed gives each group's working copy the state of the previous backup, so that the members send
// only what has changed. A group whose files or cache are damaged starts empty, and is copied in full.
func (x *increment) seed(ctx context.Context, work string) error {
	seeds := make([]seeded, len(x.previous))
	err := jobs.Each(ctx, jobs.Seed, len(x.previous), func(ctx context.Context, i int) error {
		dir := datadir.GroupDir(work, x.previous[i].Group)
		s := x.seedGroup(ctx, &x.previous[i], dir)
		seeds[i] = s
		err := cmp.Or(s.damage, s.uncached)
		if _, unreadable := errors.AsType[*series.FileError](err); !unreadable && !errors.Is(err, series.ErrLayers) {
			return err
		}
		return asowner.RemoveAll(filepath.Join(dir, datadir.RowsDir))
	})
	if err != nil {
		return err
	}
	var intact []series.Chain
	x.cluster.seeded, x.cluster.selections = map[uint64]int{}, map[uint64]*series.Selection{}
	for i, c := range x.previous {
		switch s := seeds[i]; {
		case s.damage != nil:
			if err := x.scrub.Note(s.damage); err != nil {
				return err
			}
		case s.uncached != nil:
			x.result.Uncached = fmt.Errorf("this backup has a full copy of group %d, because %w", c.Group, s.uncached)
		default:
			intact, x.cluster.seeded[c.Group] = append(intact, c), s.entries
			x.cluster.selections[c.Group] = s.selection
		}
	}
	x.previous = intact
	return nil
}

// seeded is the result of seedGroup.
type seeded struct {
	entries   int
	selection *series.Selection // nil unless the working copy has trees without rows
	damage    error             // from reading the series
	uncached  error             // from reading the cache
}

func (x *increment) seedGroup(ctx context.Context, c *series.Chain, dir string) (s seeded) {
	if s.damage = eachPart(c.Parts(), x.scrub.Check); s.damage != nil {
		return s
	}
	store := groupStore{dir: dir, group: c.Group, owner: x.cluster.owner}
	if !x.recalled {
		if s.damage = checkParts(x.series.Series, c.Parts()); s.damage == nil {
			s.damage = store.with(func(e *engine.Engine) (err error) {
				s.entries, err = x.series.Load(ctx, c, e)
				return err
			})
		}
		return s
	}
	s.selection = x.cache.Select(*c)
	if s.selection != nil {
		store.selection = s.selection
		s.uncached = store.with(func(e *engine.Engine) error {
			err := s.selection.Seed(e)
			s.entries = int(e.Trees().Rows())
			return err
		})
	}
	return s
}

// extend stages what a verified working copy has changed.
func (x *increment) extend(ctx context.Context, p workcopy.Part) (layers []series.Layer, err error) {
	if at := slices.IndexFunc(x.previous, func(c series.Chain) bool { return c.Group == p.Group }); at >= 0 {
		layers = x.previous[at].Layers
	}
	store := groupStore{dir: p.Store.Dir, group: p.Group, selection: x.cluster.selections[p.Group]}
	err = store.with(func(e *engine.Engine) (err error) {
		if x.cache != nil {
			layers, err = x.cache.Extend(ctx, p.Group, layers, e, store.selection)
		} else {
			layers, err = x.series.Extend(layers, series.ExportOf(ctx, e))
		}
		return explainFull(err, x.series.String())
	})
	return layers, err
}

// groupStore is the closed working copy of a group.
type groupStore struct {
	dir       string
	group     uint64
	selection *series.Selection // may be nil
	owner     auth.Signer       // whose learner trusts the trees that are loaded; may be nil
}

// with opens the store, and flushes it afterwards.
func (s groupStore) with(use func(*engine.Engine) error) (err error) {
	if err := asowner.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	rows, err := storage.OpenPebble(storage.Disk(), filepath.Join(s.dir, datadir.RowsDir), workcopy.RowsMemory)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	o := engine.Options{Store: s.selection.Store(rows), Group: s.group}
	if s.owner != nil {
		o.Owner = wire.Digest(s.owner.Public())
	}
	e, err := engine.Open(o)
	if err != nil {
		return err
	}
	if err := use(e); err != nil {
		return err
	}
	_, err = rows.Flush()
	return err
}
