package rowstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/tagma-db/tagma/machine"
)

// ErrCorrupt reports stored data that fails its checksum or contradicts other data.
var ErrCorrupt = errors.New("corrupt state")

// Address locates a node. It includes the checksum, so that a stale or misplaced block
// is detected as well as a flipped bit.
type Address struct{ Segment, Offset, Size, CRC uint32 }

// AddressSize is the length of an encoded Address.
const AddressSize = 16

// Append appends the encoding of a to b.
func (a Address) Append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(a.Segment)<<32|uint64(a.Offset))
	return binary.BigEndian.AppendUint64(b, uint64(a.Size)<<32|uint64(a.CRC))
}

// ReadAddress decodes the first AddressSize bytes of b.
func ReadAddress(b []byte) Address {
	order := binary.BigEndian
	return Address{order.Uint32(b), order.Uint32(b[4:]), order.Uint32(b[8:]), order.Uint32(b[12:])}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC of a node.
func Checksum(raw []byte) uint32 { return crc32.Checksum(raw, castagnoli) }

// Verify returns ErrCorrupt unless raw is the node at a.
func (a Address) Verify(raw []byte) error {
	if len(raw) != int(a.Size) || Checksum(raw) != a.CRC {
		return fmt.Errorf("%w: the tree node in segment %d at offset %d is missing or fails its checksum", ErrCorrupt, a.Segment, a.Offset)
	}
	return nil
}

// Segment is a run of nodes that is deleted as a whole.
type Segment struct {
	Number, Size uint32
	// Open says that it may still grow, or has the highest number. It may be dropped only after a StartSegment.
	Open bool
}

// Stream is a kind of node. A large store gives each its own segments, because nodes that are replaced
// at about the same time leave segments that can be dropped with little copying.
type Stream uint8

// The streams.
const (
	Leaves     Stream = iota
	InnerNodes        // any write below one replaces it
	Relocated         // leaves that have outlived a segment
	Streams           // their number
)

// SegmentLimit returns the size at which a segment is closed, given the size of all
// segments. It grows with the store, which keeps both garbage and file count in proportion.
func SegmentLimit(total int64, least int) uint32 {
	return uint32(min(max(total/32, int64(least)), 256<<20))
}

// Nodes stores the nodes of trees. One goroutine at a time appends; any may read.
type Nodes interface {
	// Read returns a verified node, which must not be modified. It may use and grow
	// scratch; if scratch is nil, it goes through the cache, and may return what AppendCached was given as cached.
	Read(a Address, scratch *[]byte) ([]byte, error)
	// Evict removes nodes from the cache.
	Evict(nodes []Address)
	// AppendCached stores a copy of raw. Unless cached is nil, the cache may keep that in the
	// node's place. It begins with raw, and is not modified afterwards.
	AppendCached(to Stream, raw, cached []byte) (Address, error)
}

// Backend is the durable part of one replica's state. Peek, Fail, Segments and the
// methods of Nodes may run on any goroutine.
type Backend interface {
	Nodes
	Compactor
	// Segments lists the segments in ascending order.
	Segments() []Segment
	// Peek returns a committed row. The value stays valid.
	Peek(key []byte) (value []byte, ok bool)
	// NewReader returns a reader of the rows committed so far, and perhaps of later ones.
	NewReader() Reader
	Snapshot() machine.Snapshot
	// NewBatch starts a batch of roughly size bytes.
	NewBatch(size int) Batch
	// Fail stops the backend: it commits nothing afterwards.
	Fail(err error)
	// Err returns the first failure.
	Err() error
	// NewSortedBatch is NewBatch for a caller that calls SetApplied first, writes strictly
	// ascending keys, and can wait for the disk. A large one then needs no memory.
	NewSortedBatch(size int) SortedBatch
	// FixRows returns exactly the rows committed so far.
	FixRows() FixedRows
}

// FixedRows is a Reader that sees no later commit. It and its readers may be used by one goroutine at a time.
type FixedRows interface {
	Reader
	// NewReader returns another reader of the same rows, which must be closed first.
	NewReader() Reader
}

// Bounded is a Backend on a disk that can fill.
type Bounded interface {
	// SpareBytes returns how much a job may copy before it frees the originals.
	SpareBytes() (bytes int64, known bool)
}

// Retainer is a Backend that knows whether its disk can afford old versions.
type Retainer interface {
	// RetainableBytes returns the size of the rows on disk, or 0 if the disk is short of room.
	RetainableBytes() int64
}

// Reader looks up rows, fastest in ascending order. A value is valid until the next call.
type Reader interface {
	Get(key []byte) (value []byte, ok bool)
	Close()
}

// Batch is an atomic change in any order, whose Commit does not wait for the disk.
type Batch interface {
	SortedBatch
	DeleteRange(lo, hi []byte)
}

// SortedBatch is an atomic change. It copies its arguments.
type SortedBatch interface {
	Set(key, value []byte)
	Delete(key []byte)
	// SetApplied records the slot of the stored state, and deletes segments that neither
	// this state nor any reader needs.
	SetApplied(seq uint64, drop []uint32)
	// Commit applies the batch. It need not be durable afterwards.
	Commit()
}

// Store is the part of host.Store that a Backend can be built on.
type Store interface {
	machine.Rows
	Commit(applied uint64)
	Applied() uint64
	Err() error
	Snapshot() machine.Snapshot
	Peek(key []byte) (value []byte, ok bool)
}

// Provider is a Store with a Backend of its own, whose batches may be used on any goroutine.
type Provider interface {
	// Backend returns nil unless outer is the provider itself. A type that embeds a
	// provider inherits this method, and its own methods must not be bypassed.
	// A minSegment of 0 changes nothing.
	Backend(outer Store, minSegment int) Backend
}

// Upkeep is what a node does for a *storage.PebbleRows apart from its engine, on any goroutine.
type Upkeep interface {
	// LimitMemTable changes the size up to which memtables grow. They never exceed the size that
	// the store was opened with, and one that is larger already keeps its size.
	LimitMemTable(bytes int64)
	// ScrubFiles verifies the store's files on disk, size bytes of tables per call on average,
	// and reports whether that ended a pass.
	ScrubFiles(size int) (over bool)
	// ScrubPosition returns how far that pass has come.
	ScrubPosition() ScrubPosition
	// ResumeScrub continues a pass that began before the store was opened.
	ResumeScrub(ScrubPosition)
	// FileBytes returns the size of the files that a pass verifies.
	FileBytes() int64
	// SkippedMerges counts the merges of sstables, including those of a defragmentation, that
	// were cancelled or left out for lack of disk space.
	SkippedMerges() uint64
}

// ScrubPosition is the progress of a pass over one store. The zero value is its start.
type ScrubPosition struct {
	Tables FilePosition `json:"tables"`
	Trees  FilePosition `json:"trees"`
}

// FilePosition is the progress of a pass over numbered files.
type FilePosition struct {
	Last uint64 `json:"last"` // the file that was verified last
	End  uint64 `json:"end"`  // the last file of the pass; 0 until that is known
}

// UpkeepOf returns the Upkeep of a *storage.PebbleRows. It panics for any other store.
func UpkeepOf(store Store) Upkeep { return store.(Provider).Backend(store, 0).(Upkeep) }
