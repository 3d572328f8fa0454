package node

import (
	"errors"
	"log/slog"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// logRepairs tells the operator what was repaired when a WAL was opened.
func logRepairs(log *slog.Logger, wal *storage.Log) {
	for _, r := range wal.Repairs() {
		log.Warn("repaired corruption in the WAL; check the disk, and replace it if this recurs", "file", r.File, "offset", r.Offset, "part", r.Part)
	}
}

// confirmWAL has an idle node name its last sync as durable. It runs beside the loop.
func (n *Node) confirmWAL(wal *storage.Log) {
	n.checkSpaceWhileIdle() // if it has filled since the last round, the sync needs the reserve
	if err := wal.Confirm(); err != nil && !errors.Is(err, storage.ErrLogClosed) {
		_ = n.act(func() error { return n.disk.failed(err) }, nil) // the loop ends the node [D6]
	}
}

// checkSpaceWhileIdle checks the free space from beside the loop.
func (n *Node) checkSpaceWhileIdle() {
	_ = n.act(func() error { // the loop ends the node on an error
		if err := n.disk.checkSpace(); err != nil {
			return n.disk.failed(err)
		}
		return nil
	}, nil)
	if n.scheduler.Ready() { // a frame has arrived meanwhile
		n.wake()
	}
}
