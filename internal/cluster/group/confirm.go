package group

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// rowLastLoud, in group 0 and from protocol 3 on, holds the time of the last command that was not quiet.
const rowLastLoud = 0x1f

// loudFor is how long after such a command, in milliseconds, its sender may still be waiting.
const loudFor = 3600_000

// needsConfirmations reports whether groups must confirm the policy of an accepted command in their rows.
// A tool that reads only rows waits for the newest policy, so a quiet one after its own would never let it finish.
func (s *State) needsConfirmations(e *Env, op *control.Submit) bool {
	if !s.has(protocol.PolicyChanges) {
		return false // every policy is confirmed
	}
	last := counter(e.Time)
	if !op.Quiet {
		e.Control.Set([]byte{rowLastLoud}, codec.Encode(&last))
		return true
	}
	return read(e, rowLastLoud, &last) && max(e.Time-int64(last), int64(last)-e.Time) < loudFor // clocks may have been set back
}
