package exec

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Record is the group's own record: where execution stands.
type Record struct {
	Seq      uint64
	Time     int64 // agreed time
	History  wire.Digest
	bytes    uint64            // of request bodies, of rows replaced and of changes, since the last boundary
	boundary uint64            // the last slot at which the order asked for a checkpoint
	since    int64             // agreed time of that, or of the first slot
	Next     wire.Digest       // of the configuration that ended the epoch with this slot, else zero
	protocol int               // version of the next slot; stored from version 2 on
	Summary  directory.Summary // stored once the group has a control state
	Partial  bool              // a state is being installed: rows are of no one slot
	// preparing is group.State.Preparing. It is stored unless 0, so that an older build
	// refuses the state instead of computing other roots from it.
	preparing int
	machine   int // version of the machine's logic for the next slot; 0 for the first, which is not stored
}

// RaiseMachine sets the version of the machine's logic, and reports whether it was lower.
func (g *Record) RaiseMachine(version int) bool {
	lower := max(1, g.machine) < version
	if lower {
		g.machine = version
	}
	return lower
}

// RaiseProtocol sets the protocol version of an offline state, unless that is as high already.
func (g *Record) RaiseProtocol(version int) {
	if version > g.protocol {
		g.protocol, g.preparing = version, 0
	}
}

// StartAt sets the agreed time of an empty offline state.
func (g *Record) StartAt(time int64) { g.Time, g.since = time, time }

// Encode returns the record as it is stored and hashed.
func (g *Record) Encode() []byte {
	var w wire.Writer
	w.U64(g.Seq)
	w.I64(g.Time)
	w.Raw(g.History[:])
	w.U64(g.bytes)
	w.U64(g.boundary)
	w.I64(g.since)
	w.Raw(g.Next[:])
	if g.protocol > protocol.Oldest {
		w.U16(uint16(g.protocol))
	}
	if g.Summary != (directory.Summary{}) {
		w.Raw(codec.Encode(&g.Summary))
	}
	w.Bool(g.Partial)
	if g.preparing != 0 || g.machine != 0 {
		w.U16(uint16(g.preparing))
	}
	if g.machine != 0 {
		w.U16(uint16(g.machine))
	}
	return w.B
}

// DecodeRecord fails with protocol.ErrOtherVersion on a record that this build cannot execute from.
func DecodeRecord(b []byte) (g Record, err error) {
	r := wire.NewReader(b)
	g = Record{Seq: r.U64(), Time: r.I64(), History: r.Digest(), bytes: r.U64(), boundary: r.U64(), since: r.I64(), Next: r.Digest()}
	if g.protocol = protocol.Oldest; r.Left() > 1 {
		if g.protocol = int(r.U16()); g.protocol <= protocol.Oldest || g.protocol > protocol.Newest {
			r.Fail()
		}
	}
	if r.Err() == nil && r.Left() > directory.SummarySize {
		codec.MustDecode(r.Raw(directory.SummarySize), &g.Summary)
	}
	g.Partial = r.Bool()
	if r.Left() > 0 {
		g.preparing = int(r.U16())
		hasMachine := r.Left() > 0
		if (g.preparing != 0 || !hasMachine) && (g.preparing <= g.protocol || g.preparing > protocol.Newest) {
			r.Fail()
		}
		if hasMachine {
			if g.machine = int(r.U16()); g.machine <= 1 || !protocol.Has(g.protocol, protocol.MachineVersions) {
				r.Fail()
			}
		}
	}
	if err := r.Done(); err != nil {
		return g, fmt.Errorf("%w (%w)", protocol.ErrOtherVersion, err)
	}
	return g, nil
}
