package series

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"time"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/damage"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/engine"
)

const (
	indexMagic    = "tagma backup index 1\n"
	extendedMagic = "tagma backup index 2\n" // of an index that has an archive or is encrypted
	maxIndexBytes = 2 * directory.MaxBytes
	maxRecord     = 1 << 10 // bytes
)

// Index describes one backup.
type Index struct {
	Cluster  wire.Digest
	Time     int64  // of the oldest group's state, in milliseconds since 1970
	Written  int64  // bytes of the parts that this backup has added
	Machine  string // a machineid.Label
	Genesis  Part
	Manifest []byte      // an encoded directory.Manifest
	Chains   []Chain     // ascending by group
	Partial  bool        // it may hold a transaction in only some of its keyspaces
	lacking  codec.Spare // see SetLacking; release ac287e0 leaves it empty, and ignores it

	Archive Archive // replaces Machine, Genesis, Manifest and Chains
	sealed  []byte  // in an outline: the whole index as an age file
}

// Groups returns the number of groups in the backup.
func (x *Index) Groups() int { return len(x.Chains) + x.Archive.Groups }

// stamp returns the time as the backup's name has it.
func (x *Index) stamp() string { return time.UnixMilli(x.Time).UTC().Format("20060102T150405Z") }

// extended is an index in the second format.
type extended struct{ *Index }

func (x *Index) isExtended() bool { return x.Archive.Groups > 0 || len(x.sealed) > 0 }

// Code implements codec.Value.
func (x extended) Code(c *codec.Coder) {
	x.Archive.code(c)
	codec.Numbers(c, &x.Archive.Groups)
	c.Bytes(&x.sealed, maxIndexBytes)
	x.Index.Code(c)
	c.Require(x.isExtended() && (x.Archive == Archive{} || x.Archive.Groups > 0 && len(x.Chains) == 0))
}

// Part is a file, which is named after the digest of its stored bytes.
type Part struct {
	Digest wire.Digest
	Size   int64
}

// Chain is the state of one group.
type Chain struct {
	Group, Seq uint64
	Root       wire.Digest
	Record     []byte  // the group's record after slot Seq
	Layers     []Layer // oldest first, 1 to maxLayers
}

// Layer has the changes since the layer before it, and every entry with From ≤ key < To.
// An empty bound is none.
type Layer struct {
	Part
	From, To []byte
}

// Code implements codec.Value.
func (x *Index) Code(c *codec.Coder) {
	codec.Hash(&x.Cluster, c)
	codec.Numbers(c, &x.Time, &x.Written)
	c.Text(&x.Machine)
	x.Genesis.code(c)
	c.Bytes(&x.Manifest, directory.MaxBytes)
	codec.List(c, &x.Chains, directory.MaxNodes, (*Chain).code)
	for i := 1; i < len(x.Chains); i++ {
		c.Require(x.Chains[i-1].Group < x.Chains[i].Group)
	}
	x.lacking.Code(c)
	if c.Optional(x.Partial) {
		c.Bools(&x.Partial)
		c.Require(x.Partial)
	}
}

func (p *Part) code(c *codec.Coder) {
	codec.Hash(&p.Digest, c)
	codec.Numbers(c, &p.Size)
	c.Require(p.Size >= 0)
}

func (x *Chain) code(c *codec.Coder) {
	codec.Numbers(c, &x.Group, &x.Seq)
	codec.Hash(&x.Root, c)
	c.Bytes(&x.Record, maxRecord)
	codec.List(c, &x.Layers, maxLayers, func(l *Layer, c *codec.Coder) {
		l.code(c)
		c.Bytes(&l.From, engine.MaxEntryKey)
		c.Bytes(&l.To, engine.MaxEntryKey)
	})
	c.Require(len(x.Layers) > 0)
}

// Parts returns the files that the backup needs besides its index.
func (x *Index) Parts() []Part {
	if x.Archive.Groups > 0 {
		return []Part{x.Archive.Part}
	}
	parts := []Part{x.Genesis}
	for i := range x.Chains {
		parts = append(parts, x.Chains[i].Parts()...)
	}
	return parts
}

// Parts returns the files of the layers.
func (x *Chain) Parts() (parts []Part) {
	for _, l := range x.Layers {
		parts = append(parts, l.Part)
	}
	return parts
}

func (x *Index) format(isExtended bool) (magic string, body codec.Value) {
	if isExtended {
		return extendedMagic, extended{x}
	}
	return indexMagic, x
}

func (x *Index) encode() []byte {
	magic, body := x.format(x.isExtended())
	raw := codec.Append([]byte(magic), body)
	sum := sha256.Sum256(raw)
	return append(raw, sum[:]...)
}

var (
	errChecksum = error(damage.Altered("does not match its checksum"))
	errFormat   = errors.New("has a format that this build does not know")
)

// withoutChecksum returns the content of a file that ends with its SHA-256.
func withoutChecksum(raw []byte) ([]byte, error) {
	end := len(raw) - sha256.Size
	if end < 0 || sha256.Sum256(raw[:end]) != [sha256.Size]byte(raw[end:]) {
		return nil, errChecksum
	}
	return raw[:end], nil
}

func decodeIndex(raw []byte) (*Index, error) {
	content, err := withoutChecksum(raw)
	if err != nil {
		return nil, err
	}
	x := &Index{}
	magic, into := x.format(bytes.HasPrefix(raw, []byte(extendedMagic)))
	if body, ok := bytes.CutPrefix(content, []byte(magic)); !ok || codec.Decode(body, into) != nil {
		return nil, errFormat
	}
	return x, nil
}
