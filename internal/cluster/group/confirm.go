package group

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// rowLastLegacyCommand, in group 0 and from protocol 3 on, holds the time of the last operator's command from a
// legacy tool, which is one that predates protocol 3 and so does not set control.Submit.Quiet. Such a tool waits
// until every group's row in the directory shows the new policy. Newer tools ask the groups themselves, so that
// groups need not update their rows, which every node would have to download.
const rowLastLegacyCommand = 0x1f

// legacyWaitMillis is how long after its command a legacy tool may still be waiting.
const legacyWaitMillis = 3600_000

// needsConfirmations reports whether groups must confirm the policy of an accepted command in their rows of the
// directory. They must for a legacy tool's command, and for any command within legacyWaitMillis after one: that tool
// waits for the newest policy, so it would never finish if a later policy went unconfirmed.
func (s *State) needsConfirmations(e *Env, op *control.Submit) bool {
	if !s.has(protocol.PolicyChanges) {
		return false // every policy is confirmed
	}
	last := counter(e.Time)
	if !op.Quiet {
		e.Control.Set([]byte{rowLastLegacyCommand}, codec.Encode(&last))
		return true
	}
	return read(e, rowLastLegacyCommand, &last) && max(e.Time-int64(last), int64(last)-e.Time) < legacyWaitMillis // clocks may have been set back
}
