package series

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"path/filepath"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/wire"
)

// Cache remembers the last backup that this host has added to an offsite series, so that the
// next one can tell what has changed without decrypting it. It is a local series of one backup,
// whose entries have fingerprints for values, and which has a cacheNote for a genesis.
type Cache struct {
	local, series *Writer
	note          cacheNote

	mu     sync.Mutex
	prints map[uint64][]Layer // by group
	failed error              // why some of those were not written
}

type cacheNote struct {
	name       string
	recipients wire.Digest
	key        [32]byte // of the fingerprints, which are too short to resist chosen values without one
	index      Index
}

// Code implements codec.Value.
func (n *cacheNote) Code(c *codec.Coder) {
	c.Text(&n.name)
	codec.Hash(&n.recipients, c)
	codec.Hash(&n.key, c)
	n.index.Code(c)
}

// OpenCache locks the series' subdirectory of dir, which only its owner can read.
func (w *Writer) OpenCache(dir string) (_ *Cache, err error) {
	location := w.endpoint + " " + w.String()
	if w.endpoint == "" {
		if location, err = filepath.Abs(w.String()); err != nil {
			return nil, err
		}
	}
	id := sha256.Sum256([]byte(location))
	local, err := InDir(storage.Disk(), filepath.Join(dir, "backup-"+hex.EncodeToString(id[:8]))).lock(partsDir)
	if err != nil {
		return nil, err
	}
	c := &Cache{local: local, series: w, note: cacheNote{recipients: sha256.Sum256([]byte(w.recipients.text))}, prints: map[uint64][]Layer{}}
	_, _ = rand.Read(c.note.key[:]) // it never fails
	return c, nil
}

// Close releases the lock.
func (c *Cache) Close() error { return c.local.Close() }

// Recall returns the chains on which the next backup can build, or the reason why there are none.
// The caller checks their parts.
func (c *Cache) Recall() ([]Chain, error) {
	names, err := c.local.Names()
	if err != nil || len(names) == 0 {
		return nil, cmp.Or(err, fmt.Errorf("the cache %s does not know an earlier backup", c.local))
	}
	prints, err := c.local.Index(names[len(names)-1])
	if err != nil {
		return nil, err
	}
	var note cacheNote
	raw, err := c.local.Content(prints.Genesis, maxIndexBytes)
	if err = cmp.Or(err, codec.Decode(raw, &note)); err != nil {
		return nil, err
	} else if note.recipients != c.note.recipients {
		return nil, errors.New("the recipients have changed")
	}
	// Parts that no index lists may be about to be deleted by a prune that has lost its lock.
	if listed, err := c.series.Index(note.name); err != nil || !slices.Equal(listed.Parts(), note.index.Parts()) {
		return nil, fmt.Errorf("the last backup from this host, %s, is gone or damaged", note.name)
	}
	for _, chain := range prints.Chains {
		if err := c.local.Check(chain.Layers[0].Part); err != nil {
			return nil, err
		}
		c.prints[chain.Group] = chain.Layers
	}
	c.note = note
	return note.index.Chains, nil
}

// Extend is Writer.Extend for a group's layers from Recall, or none. It is called once for each group.
// A failure to write the cache is left for Save to report.
func (c *Cache) Extend(group uint64, layers []Layer, state Export) ([]Layer, error) {
	base := baseline{Series: c.local.Series, prints: &fingerprints{mac: hmac.New(sha256.New, c.note.key[:])}}
	if len(layers) > 0 {
		c.mu.Lock()
		base.layers = c.prints[group]
		c.mu.Unlock()
	}
	extend := sync.OnceValues(func() ([]Layer, error) { return c.series.extend(layers, base, state) })
	part, err := c.local.stage(func(to io.Writer) error {
		out, err := newLayerWriter(to)
		if err != nil {
			return err
		}
		base.prints.out = out
		_, err = extend()
		return cmp.Or(err, out.close())
	})
	c.mu.Lock()
	c.prints[group], c.failed = []Layer{{Part: part}}, cmp.Or(c.failed, err)
	c.mu.Unlock()
	return extend() // it has not run yet if the cache's file could not be created
}

// Save replaces what the cache remembers with a backup that has been committed.
func (c *Cache) Save(name string, x *Index) (err error) {
	if c.failed != nil {
		return c.failed
	}
	c.note.name, c.note.index = name, *x
	prints := &Index{Time: x.Time}
	for _, chain := range x.Chains {
		prints.Chains = append(prints.Chains, Chain{Group: chain.Group, Layers: c.prints[chain.Group]})
	}
	if prints.Genesis, err = c.local.Put(codec.Encode(&c.note)); err != nil {
		return err
	}
	if _, err := c.local.Commit(prints); err != nil {
		return err
	}
	_, err = c.local.Prune(Retention{Keep: 1})
	return err
}

const macBytes = 12

// fingerprints stand for values in a Cache. Each is the start of the value's HMAC, and its length as a varint.
type fingerprints struct {
	mac hash.Hash
	buf []byte
	out *layerWriter // gets them; may be nil

	// The first pass over a state hashes its values, and the second repeats the results.
	matched []byte // a bit for each entry, in their order
	entries int    // so far in this pass
	rewound bool
}

func (f *fingerprints) rewind() { f.entries, f.rewound = 0, true }

// same is baseline.same for a baseline of fingerprints.
func (f *fingerprints) same(before, x *engine.Entry) bool {
	at, bit := f.entries/8, byte(1)<<(f.entries%8)
	if f.entries++; at == len(f.matched) {
		f.matched = append(f.matched, 0)
	}
	if !f.rewound {
		if now := f.of(x); before != nil && bytes.Equal(before.Value, now) {
			f.matched[at] |= bit
		}
	}
	return before != nil && f.matched[at]&bit != 0
}

// of returns a fingerprint that is valid until the next call.
func (f *fingerprints) of(x *engine.Entry) []byte {
	f.mac.Reset()
	f.mac.Write(x.Value)
	f.buf = binary.AppendUvarint(f.mac.Sum(f.buf[:0])[:macBytes], uint64(len(x.Value)))
	if f.out != nil {
		f.out.add(&engine.Entry{Key: x.Key, Kind: x.Kind, Value: f.buf}, false) // its close reports a failure
	}
	return f.buf
}

// sizeBehind returns the size of the entry for which one with a fingerprint stands.
func sizeBehind(x *engine.Entry) int64 {
	length, _ := binary.Uvarint(x.Value[min(macBytes, len(x.Value)):])
	return size(&engine.Entry{Key: x.Key}) + int64(min(length, maxValue))
}
