package recovercmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// BumpHelp explains the flags of BumpFlags.
const BumpHelp = `If writes may have been lost, the next revision of each keyspace jumps far ahead, so that
no revision is used twice. Stored revisions and history stay. A read or a watch inside the
gap fails as compacted.`

// BumpFlags say what a recovery does to the revisions.
type BumpFlags struct {
	cmd   *cobra.Command
	given node.Revisions
}

// Register adds the flags to a command.
func (b *BumpFlags) Register(cmd *cobra.Command) {
	b.cmd = cmd
	f := cmd.Flags()
	f.Uint64Var(&b.given.BumpBy, "bump-revision", 0, "add this `number` to each keyspace's revision in place of the default jump; 0 keeps the revisions")
	f.Uint64Var(&b.given.BumpTo, "bump-to", 0, "make the default jump go to this `revision`, to reproduce the state root of another run")
	f.BoolVar(&b.given.MarkCompacted, "mark-compacted", false, "also compact all history before the new revision")
}

// Revisions returns what the flags say.
func (b *BumpFlags) Revisions() (node.Revisions, error) {
	r := b.given
	typed := b.cmd != nil && b.cmd.Flags().Changed("bump-revision")
	switch r.Keep = typed && r.BumpBy == 0; {
	case typed && r.BumpTo != 0:
		return r, advice.Usage("give only one of them", "--bump-revision and --bump-to contradict each other")
	case max(r.BumpBy, r.BumpTo) > machine.MaxBump:
		return r, advice.Usage("use a smaller number", "revisions can be bumped by at most %d", uint64(machine.MaxBump))
	}
	return r, nil
}

// DescribeBump tells the operator where the revisions continue. It is "" if they just go on.
func DescribeBump(b machine.Bump) string {
	switch {
	case b.By != 0:
		return fmt.Sprintf("each keyspace's revision advances by %d", b.By)
	case b.To != 0:
		return fmt.Sprintf("revisions continue after %d; --bump-to %[1]d repeats that", b.To)
	}
	return ""
}
