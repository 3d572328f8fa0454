package node

import "github.com/tagma-db/tagma/internal/host"

// countedLog counts the bytes that one group has appended since the WAL was last truncated.
type countedLog struct {
	host.Log
	bytes int64
}

func (l *countedLog) Append(record []byte) uint64 {
	l.bytes += int64(len(record))
	return l.Log.Append(record)
}

// walShrinks reports whether a truncation would now drop records and copy few. The group that has
// written the most chooses the moment. The save of a quiet group may fall at the end of a busy
// group's checkpoint interval, all of which would be copied.
func (n *Node) walShrinks() bool {
	advanced, waits, most := false, false, int64(-1)
	for _, r := range n.replicas {
		if r.host == nil {
			continue
		}
		advanced = advanced || r.host.Stable() != r.truncated
		if awaits := n.disk.awaitsSave(&r.save, r.store.rows.Applied(), uint64(r.host.Stable())); r.wal.bytes > most {
			waits, most = awaits, r.wal.bytes
		}
	}
	return advanced && !waits
}

// lastSave is when a store was last seen to have saved a checkpoint.
type lastSave struct {
	slot    uint64
	walSize int64 // 0 if the WAL has been truncated since
}

// awaitsSave reports whether a truncation should wait for the store's next save, and updates last.
// A truncation copies the requests that the store lacks, in memory and on the loop. There are few
// of them just after the stable slot is saved, and up to a whole checkpoint interval later. The
// wait is bounded, because a replica that lags may never have the newest stable slot.
func (d *disk) awaitsSave(last *lastSave, saved, stable uint64) bool {
	if saved != last.slot {
		*last = lastSave{saved, d.wal.Size()}
	}
	return (saved < stable || last.walSize < d.truncateAt) && d.wal.Size() < d.truncateAt+truncateSize
}
