package exec

import (
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// Rules are what the protocol versions differ in. The zero value is version 1.
type Rules struct {
	version int

	// From version 2 on.
	Oversized    bool // a request may be pbft.Request.Oversized
	controlPlane bool // a group with a Founding has a control state, and its members send statements
	metering     bool // each keyspace has a usage row, and with it a quota and deletion in steps

	// From version 3 on.
	Announcements  bool // see pbft.Replica.EnableAnnouncements
	noEnable       bool // protocol.Enable is refused, because the founders may have been removed since
	floorGaps      bool // see sessionFloor
	evictsAhead    bool // sessions that were opened while all clocks were ahead can be evicted
	endsDeletions  bool // a keyspace's deletion goes on without requests
	freesDeleted   bool // it ends by purging cached results and asking for a defragmentation
	emptyDrops     bool // a full disk admits requests to drop an empty keyspace
	billsReadOnly  bool // a move holds back read-only keys too
	restores       bool // single keyspaces can be restored from a backup
	bumpSetsRecord bool // Bump raises the record to this version
	splits         bool // shards split and compact themselves
	transactions   bool // keyspaces take part in transactions across keyspaces, and pause for snapshots
}

// rulesOf is the only function that compares versions, apart from the encoding of the Record.
func rulesOf(version int) Rules {
	v2, v3 := version >= protocol.V2, version >= protocol.V3
	return Rules{
		version:   version,
		Oversized: v2, controlPlane: v2, metering: v2,

		Announcements: v3, noEnable: v3, floorGaps: v3, evictsAhead: v3, endsDeletions: v3, restores: v3,
		freesDeleted: v3, emptyDrops: v3, billsReadOnly: v3, bumpSetsRecord: v3, splits: v3, transactions: v3,
	}
}

// rulesFor returns the rules of the batch that rows belong to.
func rulesFor(rows machine.Rows) Rules { return rulesOf(machine.ProtocolOf(rows)) }

// Protocol returns the protocol version under which the next slot executes.
func (x *Executor) Protocol() int { return max(protocol.Oldest, x.Founded, x.state.protocol) }

// Rules returns the rules of the next slot. A slot that upgrades the group keeps the older
// ones in its tracked.
func (x *Executor) Rules() Rules { return rulesOf(x.Protocol()) }
