package series

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// Cache remembers the last backup that this host has added to a series, so that the next one can
// tell what has changed without reading or decrypting it. It has a treeFile for each group, with the
// keys and the digests of their values, so the nodes need to send only what differs from those trees.
// The rest is a local series of one backup, which has a cacheNote for a genesis.
type Cache struct {
	local, series *Writer
	dir           dir
	note          cacheNote
	generation    uint64 // of new tree files, so that each replaces what a failed backup has left

	files    map[uint64]*treeFile // by group, as recalled
	recalled bool

	mu      sync.Mutex
	written map[uint64]cachedTrees // by Extend, until a note may list them
	failed  error                  // why the trees of some group were not written
}

const cacheMagic = "tagma backup cache 3"

type cacheNote struct {
	name       string
	recipients wire.Digest
	trees      []cachedTrees // like the chains of index
	index      Index
}

// Code implements codec.Value.
func (n *cacheNote) Code(c *codec.Coder) {
	magic := cacheMagic
	c.Text(&magic, &n.name)
	codec.Hash(&n.recipients, c)
	codec.List(c, &n.trees, directory.MaxNodes, (*cachedTrees).code)
	n.index.Code(c)
	c.Require(magic == cacheMagic && len(n.trees) == len(n.index.Chains))
}

// OpenCache locks the series' subdirectory of dir, which only its owner can read.
func (w *Writer) OpenCache(dir string) (*Cache, error) { return w.openCache(storage.Disk(), dir) }

func (w *Writer) openCache(disk storage.FS, parent string) (_ *Cache, err error) {
	id, err := w.ID()
	if err != nil {
		return nil, err
	}
	c := &Cache{series: w, dir: dir{disk, filepath.Join(parent, "backup-"+hex.EncodeToString(id[:]))},
		note: cacheNote{recipients: sha256.Sum256([]byte(w.recipients.text))}, files: map[uint64]*treeFile{}, written: map[uint64]cachedTrees{}}
	if c.local, err = (Series{store: c.dir}).lock(partsDir, treesDir); err != nil {
		return nil, err
	}
	names, err := c.local.Names()
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	c.generation = nextNumber(names)
	return c, nil
}

// Close deletes the new files that were not saved, and releases the lock.
func (c *Cache) Close() error {
	c.closeFiles()
	for group, trees := range c.written {
		if trees.generation == c.generation {
			_ = c.dir.fs.Remove(c.dir.Path(trees.object(group))) // otherwise the next backup deletes it
		}
	}
	return c.local.Close()
}

func (c *Cache) closeFiles() {
	for _, f := range c.files {
		_ = f.file.Close() // it was only read
	}
	clear(c.files)
}

// Damage returns why a tree node could not be read. That shows only when the node is needed, and the
// backup must then start over without Recall. No working copy may be open.
func (c *Cache) Damage() (err error) {
	for _, f := range c.files {
		err = cmp.Or(err, f.damage)
	}
	return err
}

// Recall returns the chains on which the next backup can build, or the reason why there are none.
// The caller checks their parts with a Scrub.
func (c *Cache) Recall() ([]Chain, error) {
	names, err := c.local.Names()
	if err != nil || len(names) == 0 {
		return nil, cmp.Or(err, fmt.Errorf("the cache %s does not know an earlier backup", c.local))
	}
	cached, err := c.local.Index(names[len(names)-1])
	if err != nil {
		return nil, err
	}
	note, err := c.readNote(cached)
	if err != nil {
		return nil, err
	} else if note.recipients != c.note.recipients {
		return nil, errors.New("the recipients have changed")
	} else if note.index.Cluster != c.series.cluster {
		return nil, errors.New("the last backup from this host is of an earlier cluster")
	}
	// Parts that no index lists may be about to be deleted by a prune that has lost its lock.
	if listed, err := c.series.Index(note.name); err != nil || !slices.Equal(listed.Parts(), note.index.Parts()) {
		return nil, fmt.Errorf("the last backup from this host, %s, is gone or damaged", note.name)
	}
	for i, trees := range note.trees {
		group := note.index.Chains[i].Group
		f, err := openTreeFile(c.dir, group, trees)
		if err != nil {
			return nil, err
		}
		c.files[group] = f
	}
	c.recalled = true
	return note.index.Chains, nil
}

func (c *Cache) readNote(cached *Index) (note cacheNote, _ error) {
	raw, err := c.local.Content(cached.Genesis, maxIndexBytes)
	if err != nil {
		return note, err
	}
	if codec.Decode(raw, &note) != nil {
		return note, fmt.Errorf("the cache %s %w", c.local, errFormat)
	}
	return note, nil
}

// Select returns the choice of rows for the next layer of a recalled chain. It returns nil if the backup
// needs every value, because the chain must start again.
func (c *Cache) Select(chain Chain) *Selection {
	if len(chain.Layers) >= maxLayers {
		return nil
	}
	return &Selection{cache: c.local.Series, chain: chain, file: c.files[chain.Group], from: chain.Layers[len(chain.Layers)-1].To}
}

// Extend is Writer.Extend for a state that was copied with a selection, which may be nil. It does not
// read layers that came from Recall. It is called once for each group, and remembers its trees. A
// failure to write the cache is left for Save to report.
func (c *Cache) Extend(ctx context.Context, group uint64, layers []Layer, e *engine.Engine, s *Selection) (_ []Layer, err error) {
	trees := cachedTrees{generation: c.generation}
	switch {
	case s == nil:
		layers, trees.stateBytes, err = c.series.extend(layers, ExportOf(ctx, e))
	case s.whole:
		layers, trees.stateBytes, err = c.series.extend(nil, ExportOf(ctx, e))
	default:
		if !s.file.wasteful(e.Trees().Rows()) {
			trees = s.file.cachedTrees
		}
		trees.stateBytes = s.churn.total
		layers, err = c.series.addLayer(layers, s.churn.repeats(), func(out *layerBuilder) error { return s.fill(ctx, e, out) })
	}
	if err != nil {
		return nil, err
	}
	failed := c.writeTrees(ctx, group, &trees, e)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written[group], c.failed = trees, cmp.Or(c.failed, failed)
	return layers, ctx.Err()
}

func (c *Cache) writeTrees(ctx context.Context, group uint64, trees *cachedTrees, e *engine.Engine) (err error) {
	var f vfs.File
	path, isNew := c.dir.Path(trees.object(group)), trees.generation == c.generation
	if isNew {
		f, err = c.dir.fs.Create(path, "backup")
	} else {
		f, err = c.dir.fs.OpenReadWrite(path, "backup")
	}
	if err == nil {
		err = trees.write(ctx, f, e)
	}
	if err != nil && isNew {
		_ = c.dir.fs.Remove(path) // it may have filled the disk; otherwise the next backup deletes it
	}
	return err
}

// Save replaces what the cache remembers with a backup that has been committed.
func (c *Cache) Save(name string, x *Index) (err error) {
	c.closeFiles() // some systems cannot remove an open file
	if c.failed != nil && !c.recalled {
		_ = c.removeTreesExcept(nil) // useless files must not take the room of their successors for ever
	}
	if err := cmp.Or(c.failed, storage.SyncDir(c.dir.fs, c.dir.Path(treesDir))); err != nil {
		return err
	}
	c.note.name, c.note.index = name, *x
	cached, used := &Index{Time: x.Time}, map[string]bool{}
	for _, chain := range x.Chains {
		trees := c.written[chain.Group]
		c.note.trees, used[trees.object(chain.Group)] = append(c.note.trees, trees), true
	}
	if cached.Genesis, err = c.local.Put(codec.Encode(&c.note)); err != nil {
		return err
	}
	earlier, err := c.local.Names()
	if err != nil {
		return err
	}
	clear(c.written)
	if _, err := c.local.Commit(cached); err != nil {
		return err
	}
	if _, err := c.local.Prune(Retention{Delete: earlier}); err != nil { // by name, since they may be damaged
		return err
	}
	return c.removeTreesExcept(used)
}

func (c *Cache) removeTreesExcept(used map[string]bool) error {
	files, err := c.dir.List(treesDir)
	for _, file := range files {
		if object := treesDir + "/" + file; !used[object] {
			err = cmp.Or(err, c.dir.fs.Remove(c.dir.Path(object)))
		}
	}
	return err
}
