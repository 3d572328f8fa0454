package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Backup has a group take a checkpoint, whose slot is in the Result. Group 0 also holds
// off new moves for a while, or stops doing so if HoldMillis is 0.
type Backup struct{ HoldMillis uint64 }

func (*Backup) Tag() uint8            { return 21 }
func (x *Backup) Code(c *codec.Coder) { codec.Numbers(c, &x.HoldMillis) }

// BackedUp tells group 0 that a backup is complete. It needs the backup right.
type BackedUp struct{ directory.BackupRecord }

// Tag implements Op.
func (*BackedUp) Tag() uint8 { return 25 }

// TagHoldParts is the tag of a HoldParts, whose result is a Held.
const TagHoldParts = 111

// MaxPartsHold bounds how long one HoldParts lasts, in milliseconds.
const MaxPartsHold = 5000

// HoldParts has a group refuse new parts of transactions for some milliseconds from now, so that
// its locks end. With 0 it releases the token's hold, if there is one. It needs the backup right.
type HoldParts struct {
	Token  uint64 // random, so that backups do not release each other's hold
	Millis uint64
	Spare  codec.Spare
}

// Tag implements Op.
func (*HoldParts) Tag() uint8 { return TagHoldParts }

// Code implements codec.Value.
func (x *HoldParts) Code(c *codec.Coder) {
	codec.Numbers(c, &x.Token, &x.Millis)
	x.Spare.Code(c)
}

// Held is the result of a HoldParts. While LastPart and Move stay the same, the group gets no new lock.
type Held struct {
	Result
	LastPart uint64 // the last slot in which the group has accepted a part; 0: there was none
	Move     uint64 // its directory.Status.Move
	Locked   bool   // it may hold locks

	Keyspace, Awaited string // if known: a locked keyspace, and one that the lock waits for
	Spare             codec.Spare
}

// Code implements codec.Value.
func (r *Held) Code(c *codec.Coder) {
	r.Result.Code(c)
	codec.Numbers(c, &r.LastPart, &r.Move)
	c.Bools(&r.Locked)
	c.String(&r.Keyspace, message.MaxKeyspace)
	c.String(&r.Awaited, message.MaxKeyspace)
	r.Spare.Code(c)
}
