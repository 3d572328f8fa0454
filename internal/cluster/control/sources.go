package control

import (
	"bytes"
	"cmp"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// MaxSources bounds Sources.Loads.
const MaxSources = 1024

// GetSources asks any node for its Sources. Builds up to v0.7 drop it.
type GetSources struct{}

// Tag implements Message.
func (*GetSources) Tag() uint8 { return 160 }

// Code implements codec.Value.
func (*GetSources) Code(*codec.Coder) {}

// Sources is a node's own, unverifiable account of what has caused its load lately. It has only what the asker may see.
type Sources struct {
	Loads []SourceLoad // the largest, by descending load
	Spare codec.Spare
}

// Tag implements Message.
func (*Sources) Tag() uint8 { return 161 }

// Code implements codec.Value.
func (m *Sources) Code(c *codec.Coder) {
	codec.List(c, &m.Loads, MaxSources, (*SourceLoad).Code)
	m.Spare.Code(c)
}

// SourceKind says which requests of a group a Source stands for.
type SourceKind uint8

// The kinds of sources.
const (
	SourceGroup    SourceKind = iota // all requests
	SourceKeyspace                   // those for Keyspace
	SourceTable                      // those for the table whose home is Keyspace
	SourceClient                     // those of Client
	SourcePair                       // those of Client for Keyspace, which stands for its whole table if it is a home
	sourceKindEnd
)

// Source is a part of one group's requests. The fields that its kind does not name are zero.
type Source struct {
	Kind     SourceKind
	Group    uint64
	Keyspace string
	Client   auth.PublicKey
}

// Compare orders sources by their fields.
func (s Source) Compare(other Source) int {
	return cmp.Or(cmp.Compare(s.Kind, other.Kind), cmp.Compare(s.Group, other.Group),
		cmp.Compare(s.Keyspace, other.Keyspace), bytes.Compare(s.Client[:], other.Client[:]))
}

// SourceLoad has both figures in the unit of directory.Usage.
type SourceLoad struct {
	Source
	Load  int64 // an expensive operation counts as several
	Calls int64 // each counts as one
}

// Code implements codec.Value.
func (s *SourceLoad) Code(c *codec.Coder) {
	codec.Enum(c, &s.Kind, sourceKindEnd)
	codec.Numbers(c, &s.Group)
	if s.Kind != SourceGroup && s.Kind != SourceClient {
		c.String(&s.Keyspace, message.MaxKeyspace)
	}
	if s.Kind == SourceClient || s.Kind == SourcePair {
		codec.Hash(&s.Client, c)
	}
	codec.Numbers(c, &s.Load, &s.Calls)
	c.Require(min(s.Load, s.Calls) >= 0 && max(s.Load, s.Calls) <= directory.MaxFigure)
}
