package series

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/wire"
)

// Cache remembers the last backup that this host has added to a series, so that the next one can
// tell what has changed without reading or decrypting it. It is a local series of one backup, which
// has the digests of rows in place of their values, and a cacheNote for a genesis. The digests give
// the state's trees, so the nodes need to send only what differs from them.
type Cache struct {
	local, series *Writer
	note          cacheNote
	legacyKey     []byte // nil unless the recalled cache is a legacyNote's

	mu     sync.Mutex
	groups map[uint64][]Layer // one layer of digests each: as recalled, until Extend replaces a group's
	failed error              // why the digests of some group were not written
}

const cacheMagic = "tagma backup cache 2"

type cacheNote struct {
	name       string
	recipients wire.Digest
	scrubbed   []scrubPosition // like the chains of index
	index      Index
}

// Code implements codec.Value.
func (n *cacheNote) Code(c *codec.Coder) {
	magic := cacheMagic
	c.Text(&magic, &n.name)
	codec.Hash(&n.recipients, c)
	codec.List(c, &n.scrubbed, directory.MaxNodes, (*scrubPosition).code)
	n.index.Code(c)
	c.Require(magic == cacheMagic && len(n.scrubbed) == len(n.index.Chains))
}

// OpenCache locks the series' subdirectory of dir, which only its owner can read.
func (w *Writer) OpenCache(dir string) (*Cache, error) { return w.openCache(storage.Disk(), dir) }

func (w *Writer) openCache(disk storage.FS, dir string) (_ *Cache, err error) {
	id, err := w.ID()
	if err != nil {
		return nil, err
	}
	local, err := InDir(disk, filepath.Join(dir, "backup-"+hex.EncodeToString(id[:]))).lock(partsDir)
	if err != nil {
		return nil, err
	}
	return &Cache{local: local, series: w, note: cacheNote{recipients: sha256.Sum256([]byte(w.recipients.text))}, groups: map[uint64][]Layer{}}, nil
}

// Close releases the lock.
func (c *Cache) Close() error { return c.local.Close() }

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
	note, legacyKey, err := c.readNote(cached)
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
	groups := map[uint64][]Layer{}
	for _, chain := range cached.Chains {
		if err := c.local.Check(chain.Layers[0].Part); err != nil {
			return nil, err
		}
		groups[chain.Group] = chain.Layers
	}
	c.groups, c.legacyKey = groups, legacyKey
	return note.index.Chains, nil
}

func (c *Cache) readNote(cached *Index) (note cacheNote, legacyKey []byte, _ error) {
	raw, err := c.local.Content(cached.Genesis, maxIndexBytes)
	if err != nil {
		return note, nil, err
	}
	if err = codec.Decode(raw, &note); err != nil {
		note, legacyKey = cacheNote{}, make([]byte, 32)
		err = codec.Decode(raw, legacyNote{&note, (*[32]byte)(legacyKey)})
	}
	if err != nil || !slices.EqualFunc(cached.Chains, note.index.Chains, func(a, b Chain) bool { return a.Group == b.Group }) {
		return note, nil, fmt.Errorf("the cache %s %w", c.local, errFormat)
	}
	return note, legacyKey, nil
}

func (c *Cache) group(id uint64) []Layer {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.groups[id]
}

func (c *Cache) setGroup(id uint64, digests []Layer, failed error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.groups[id], c.failed = digests, cmp.Or(c.failed, failed)
}

// Digests returns a recalled chain's state without its values. It returns nil if the next backup
// needs every value: the chain must start again, or the cache is that of an earlier release.
// The caller compares the root of these entries with the chain's before it uses Select.
func (c *Cache) Digests(chain *Chain) Export {
	if c.legacyKey != nil || len(chain.Layers) >= maxLayers {
		return nil
	}
	return c.local.Entries(&Chain{Layers: c.group(chain.Group)})
}

// Select returns the choice of rows for the next layer of a chain that has Digests. The caller closes it.
func (c *Cache) Select(chain *Chain) *Selection {
	return &Selection{base: baseline{Series: c.local.Series, layers: c.group(chain.Group)}, from: chain.Layers[len(chain.Layers)-1].To}
}

// Extend is Writer.Extend, but does not read layers that came from Recall. It is called once for each
// group, and remembers its state. A failure to write the cache is left for Save to report.
func (c *Cache) Extend(group uint64, layers []Layer, state Export) ([]Layer, error) {
	digests, base := c.group(group), baseline{Series: c.series.Series, layers: layers}
	if digests != nil && len(layers) > 0 {
		base = baseline{Series: c.local.Series, layers: digests}
		if c.legacyKey != nil {
			base.legacy = hmac.New(sha256.New, c.legacyKey)
		}
	}
	extended, err := c.series.extend(layers, base, state)
	if err != nil {
		return nil, err
	}
	part, failed := c.local.stage(func(to io.Writer) error { return writeDigests(to, state) })
	c.setGroup(group, []Layer{{Part: part}}, failed)
	return extended, nil
}

func writeDigests(to io.Writer, state Export) error {
	out, err := newLayerWriter(to)
	if err != nil {
		return err
	}
	err = state(func(x engine.Entry) bool {
		x = x.WithoutValue()
		return out.add(&x, false)
	})
	return cmp.Or(out.close(), err)
}

// Save replaces what the cache remembers with a backup that has been committed.
func (c *Cache) Save(name string, x *Index) (err error) {
	if c.failed != nil {
		return c.failed
	}
	c.note.name, c.note.index, c.note.scrubbed = name, *x, make([]scrubPosition, len(x.Chains))
	cached := &Index{Time: x.Time}
	for _, chain := range x.Chains {
		cached.Chains = append(cached.Chains, Chain{Group: chain.Group, Layers: c.groups[chain.Group]})
	}
	if cached.Genesis, err = c.local.Put(codec.Encode(&c.note)); err != nil {
		return err
	}
	earlier, err := c.local.Names()
	if err != nil {
		return err
	}
	if _, err := c.local.Commit(cached); err != nil {
		return err
	}
	_, err = c.local.Prune(Retention{Delete: earlier}) // by name, since they may be damaged
	return err
}
