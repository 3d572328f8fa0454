package directory

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Bounds of a Split.
const (
	MaxSplitShards = 16
	MaxSplitLevels = 4
	// MinSplitSpace is the positions that a group needs to find names for new shards in its ranges.
	MinSplitSpace = Space >> 20
)

// ShardKey identifies a shard in reports and orders: the first 64 bits of the SHA-256 of its name.
// A position would not do, because a client could make up other keyspaces at the same one.
type ShardKey uint64

// KeyOf returns the ShardKey of a keyspace.
func KeyOf(keyspace []byte) ShardKey {
	sum := sha256.Sum256(keyspace)
	return ShardKey(binary.BigEndian.Uint64(sum[:]))
}

// Position returns the position of the keyspace.
func (k ShardKey) Position() uint64 { return uint64(k >> 32) }

// Shard is a keyspace that can split, as its group reports it.
type Shard struct {
	Key ShardKey
	Usage
	Parts int64 // see machine.Shard
	Held  bool  // one route has its bytes, or it has not doubled since a split hardly made it smaller
}

// Code implements codec.Value.
func (s *Shard) Code(c *codec.Coder) {
	codec.Numbers(c, &s.Key)
	s.Usage.Code(c)
	codec.Numbers(c, &s.Parts)
	c.Bools(&s.Held)
	c.Require(s.Parts > 0)
}

// SplitBytes returns the bytes for which the shard may be split.
func (s *Shard) SplitBytes() int64 {
	if s.Held {
		return 0
	}
	return s.Bytes
}

// AddShard accounts for a shard. The report keeps the largest and the busiest.
func (r *LoadReport) AddShard(s Shard) {
	if r.Shards = append(r.Shards, s); len(r.Shards) > 2*MaxSplitShards {
		slices.SortStableFunc(r.Shards, func(a, b Shard) int { return cmp.Compare(b.SplitBytes(), a.SplitBytes()) })
		slices.SortStableFunc(r.Shards[MaxSplitShards:], func(a, b Shard) int { return cmp.Compare(b.Load, a.Load) })
		r.Shards = r.Shards[:2*MaxSplitShards]
	}
}

// Split is a Task in which a group divides some of its shards, one after another.
//
// Clients of protocol 2 decode the group's row strictly, so it has no TaskKind. It travels as
// a ResetAccess whose Keyspace is splitMark and its encoding.
type Split []SplitShard // 1 to MaxSplitShards

const splitMark = "\x00split\x00"

// SplitShard is the order for one shard.
type SplitShard struct {
	Key     ShardKey
	Levels  uint8   // how often it is halved; 0: its split is cancelled
	Finding Finding // why

	// Operators have ordered these tasks for the shard in mid-split. If it has switched
	// before it learns of that, its descendants undergo them too.
	Delete, Reset bool
}

// Code implements codec.Value.
func (s *Split) Code(c *codec.Coder) {
	codec.List(c, s, MaxSplitShards, func(x *SplitShard, c *codec.Coder) {
		codec.Numbers(c, &x.Key)
		codec.Enum(c, &x.Levels, MaxSplitLevels+1)
		codec.Enum(c, &x.Finding, ^Finding(0))
		c.Bools(&x.Delete, &x.Reset)
	})
	c.Require(len(*s) > 0)
}

// Cancelled reports whether the task only cleans up after the one before it.
func (s Split) Cancelled() bool { return s[0].Levels == 0 }

// Task returns the task with a number that stands for the split.
func (s Split) Task(number uint64) Task {
	return Task{number, ResetAccess, codec.Append([]byte(splitMark), &s)}
}

// Split returns the split that a task stands for, if any. Protocol 2 has none.
func (t *Task) Split() (s Split, ok bool) {
	raw, marked := bytes.CutPrefix(t.Keyspace, []byte(splitMark))
	if !marked || t.Kind != ResetAccess || codec.Decode(raw, &s) != nil {
		return nil, false
	}
	return s, true
}

// String says what a group does that carries out the task, and why.
func (t *Task) String() string {
	if x, ok := t.Restore(); ok {
		return "working on a restore that is " + x.Phase.String()
	}
	s, ok := t.Split()
	if len(t.Keyspace) == 0 { // the directory is redacted
		return "changing a keyspace"
	}
	if !ok {
		return fmt.Sprintf("changing keyspace %q", t.Keyspace)
	}
	if s.Cancelled() {
		return "cancelling a split"
	}
	leaves, shards := 0, "a shard"
	var reasons []string
	for _, x := range s {
		leaves += 1 << x.Levels
		if why := x.Finding.splitReason(); !slices.Contains(reasons, why) {
			reasons = append(reasons, why)
		}
	}
	if len(s) > 1 {
		shards = fmt.Sprint(len(s), " shards")
	}
	return fmt.Sprintf("splitting %s into %d (%s)", shards, leaves, strings.Join(reasons, "; "))
}

func (f Finding) splitReason() string {
	switch f {
	case ShardTooLarge:
		return "larger than " + ShardBytesName + " or half the quota"
	case TooMuchLoad:
		return "too busy to spread the load evenly"
	}
	return "too large to spread the bytes evenly"
}

// Splitting returns the split that the group has yet to report as finished, if any.
func (g *Group) Splitting() (Split, bool) {
	if g.Orders.Task.Number <= g.Status.Task {
		return nil, false
	}
	return g.Orders.Task.Split()
}

func (d *Directory) orderSplit(g *Group, s Split) {
	g.Orders.Task = s.Task(g.Orders.Task.Number + 1)
	d.putGroup(g)
}

// cancelSplit replaces a running split by a task of its own, which the group carries out even if
// it has finished that split meanwhile. cause, if not nil, is the operators' task that must wait.
func (d *Directory) cancelSplit(g *Group, cause *RunTask) {
	s, running := g.Splitting()
	if !running || g.Condemned() {
		return
	}
	for i := range s {
		x := &s[i]
		if x.Levels = 0; cause != nil && x.Key == KeyOf(cause.Keyspace) {
			x.Delete, x.Reset = x.Delete || cause.Kind == DeleteKeyspace, x.Reset || cause.Kind == ResetAccess
		}
	}
	d.orderSplit(g, s)
}

// StartSplit has a group that is not Busy split some shards.
type StartSplit struct {
	Group uint64
	After uint64 // the group's last task, which the report on the shards has covered
	Split Split
}

// Tag implements Action.
func (*StartSplit) Tag() uint8 { return 9 }

// Code implements codec.Value.
func (a *StartSplit) Code(c *codec.Coder) {
	codec.Numbers(c, &a.Group, &a.After)
	a.Split.Code(c)
}

func (a *StartSplit) apply(d *Directory) error {
	g, err := d.existingGroup(a.Group)
	switch {
	case err != nil:
		return err
	case !protocol.Has(d.Protocol(), protocol.Splits):
		return errors.New("splits need protocol version 3")
	case g.Busy() || g.Status.Task != a.After:
		return fmt.Errorf("group %d is busy with another change, or was", g.ID)
	case d.now < d.Head().HoldUntil:
		return errors.New("a backup is holding off splits")
	case d.Restore().HoldsChanges():
		return errors.New("a restore is holding off splits")
	case slices.ContainsFunc(a.Split, func(x SplitShard) bool {
		return x.Levels == 0 || x.Delete || x.Reset || !g.Ranges.Has(x.Key.Position())
	}):
		return fmt.Errorf("a split halves shards that group %d owns", g.ID)
	}
	d.orderSplit(g, a.Split)
	return nil
}

// CancelSplit has a group delete the copies of the shard that it is splitting, and split no more.
type CancelSplit struct{ Group, Task uint64 }

// Tag implements Action.
func (*CancelSplit) Tag() uint8 { return 10 }

// Code implements codec.Value.
func (a *CancelSplit) Code(c *codec.Coder) { codec.Numbers(c, &a.Group, &a.Task) }

func (a *CancelSplit) apply(d *Directory) error {
	g, err := d.existingGroup(a.Group)
	if err != nil {
		return err
	}
	if s, running := g.Splitting(); !running || s.Cancelled() || g.Orders.Task.Number != a.Task {
		return fmt.Errorf("group %d is not splitting", g.ID)
	}
	d.cancelSplit(g, nil)
	return nil
}
