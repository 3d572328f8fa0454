package proof

import (
	"bytes"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/merkle"
)

// Bounds of one read.
const (
	maxScans = 4096
	maxRows  = 1 << 16
)

// Proof holds the rows that one read visits, under a certified state root.
type Proof struct {
	Certificate directory.Certificate
	Served      directory.Ranges // the record has their digest
	Changes     Root
	Partitions  []Root   // the keyspace's partition or, if that is empty, those next to it
	Spans       []Span   // ascending and disjoint
	Values      [][]byte // that the read looks at
}

// Code implements codec.Value.
func (p *Proof) Code(c *codec.Coder) {
	p.Certificate.Code(c)
	p.Served.Code(c)
	p.Changes.code(c)
	codec.List(c, &p.Partitions, 2, (*Root).code)
	codec.List(c, &p.Spans, maxScans, (*Span).code)
	codec.List(c, &p.Values, maxRows, codeBytes)
}

func codeBytes(b *[]byte, c *codec.Coder) { c.Bytes(b, control.MaxProof) }

// Root is the root of a tree, with its path to the state root.
type Root struct {
	merkle.Item
	Path []byte
}

// Places in the list under the state root. The partitions follow in ascending order.
const (
	recordItem = iota
	changesItem
	firstPartition
)

func (r *Root) code(c *codec.Coder) {
	c.Bytes(&r.Name, 16)
	codec.Hash(&r.Digest, c)
	c.Bytes(&r.Path, 1<<10)
}

func partitionName(prefix []byte) []byte {
	return binary.BigEndian.AppendUint16(nil, engine.PartitionOf(prefix))
}

// Span proves all rows with Lo ≤ key < Hi. Each Merkle proof is split at the keyspace's
// prefix, which most of its keys would repeat.
type Span struct {
	Lo, Hi  []byte
	Changes [][]byte
	Data    [][]byte // empty if the changes decide
}

func (s *Span) code(c *codec.Coder) {
	codeBytes(&s.Lo, c)
	codeBytes(&s.Hi, c)
	codec.List(c, &s.Changes, 2*maxRows, codeBytes)
	codec.List(c, &s.Data, 2*maxRows, codeBytes)
}

// single reports whether the span has room for only one key.
func (s *Span) single() bool { return bytes.Equal(s.Hi, successor(s.Lo)) }

// versions are those of the protocol and of the machine's logic under which a read runs.
type versions struct{ protocol, machine int }

// versionsOf returns those in a group's record that has a Summary.
func versionsOf(record []byte) versions {
	const protocolAt = 104
	const machineAt = protocolAt + 2 + directory.SummarySize + 1 + 2 // absent for the first version
	v := versions{int(binary.BigEndian.Uint16(record[protocolAt:])), 1}
	if len(record) >= machineAt+2 {
		v.machine = int(binary.BigEndian.Uint16(record[machineAt:]))
	}
	return v
}
