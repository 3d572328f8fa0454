package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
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

// Since implements directory.Versioned.
func (*BackedUp) Since() int { return protocol.V3 }
