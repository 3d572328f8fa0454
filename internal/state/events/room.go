package events

import "github.com/tagma-db/tagma/machine"

// MakeRoom passes at most so many events and bytes, which is twice what one call of a service may write.
const (
	roomEvents = 1 << 15
	roomBytes  = 16 << 20
)

// MakeRoom deletes the oldest events whose rows together have at least size bytes.
// If the log has too few, or that would exceed the bounds above, it deletes none.
func MakeRoom(p machine.Publisher, rows machine.Rows, size int64) {
	if size > roomBytes {
		return
	}
	log := layoutOf(p)
	var last uint64
	passed := 0
	rows.Scan(log.EventKey(log.Head(rows).Swept), log.GapsKey(), func(key, row []byte) bool {
		if e, ok := log.DecodeEvent(key, row); ok {
			last = e.Position
			size -= int64(len(key) + len(row))
		}
		passed++
		return size > 0 && passed < roomEvents
	})
	for more := size <= 0; more && log.Head(rows).Swept <= last; {
		more = p.EventLog().Compact(rows, func(e machine.Event) bool { return e.Position <= last })
	}
}
