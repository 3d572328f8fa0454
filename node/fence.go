package node

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// exportFenced writes that file. A failure leaves the node's other groups running.
func (n *Node) exportFenced(group uint64, fence directory.Signature) error {
	if n.salvages.includes(group) {
		return multihost.ErrStoreBusy
	}
	dir := datadir.GroupDir(n.o.Dir, group)
	records, err := n.core.FencedRecords(group, n.disk.replay)
	if err == nil {
		err = cmp.Or(asowner.MkdirAll(dir, 0o700), n.machine.check.Own.Write(dir), n.machine.recordBumps(dir))
	}
	if err == nil {
		err = datadir.WriteFence(dir, &multihost.Export{Fence: fence, Records: records})
	}
	if err != nil {
		n.o.Log.Error("cannot export a condemned group; retrying", "group", group, "error", err)
		return err
	}
	n.o.Log.Warn("stopped the replica of a condemned group; `tagma recover group` needs its directory", "group", group, "dir", dir)
	return nil
}
