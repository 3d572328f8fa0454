package service

// On a full disk or at a quota, replicas refuse calls, and the caller sends its call again as an opShrinking.
// That commits only if it frees space. But freeing may take a step that grows first, as a job must be claimed
// before it can be finished. Such steps draw on a reserve, of which one row counts the use:
//
//  1. An opShrinking that grows needs Tx.UseReserve, and adds its growth to the count, up to reserveBytes.
//  2. One that frees space lowers the count.
//  3. Any other call that writes has found space, and clears the count.

const (
	reserveBytes = 8 << 20
	// freeResultBytes is how much of a stored result does not count as growth.
	freeResultBytes = 64
)

var reserveKey = []byte{rowReserve}

// UseReserve lets a method succeed on a full disk or at the keyspace's quota, although it takes space.
// Use it for a step that must precede a deletion, such as claiming a job. While the keyspace is full,
// such calls may together take 8 MiB more than its other calls free. Timers do not need it.
func (tx *Tx) UseReserve() { tx.usesReserve = true }

// takeSpace reports whether a call may commit. If so, it has counted the call against the reserve.
func (tx *Tx) takeSpace(kind opKind, result []byte) bool {
	stored, counted := tx.rows.Get(reserveKey)
	used := 0
	if kind == opShrinking {
		used = int(uint64At(stored, 0))
		growth := tx.growth() + max(len(result)-freeResultBytes, 0)
		if used += growth; growth >= 0 && (!tx.usesReserve || used > reserveBytes) {
			return false
		}
	}
	if used > 0 {
		tx.rows.Set(reserveKey, appendUint64(nil, uint64(used)))
	} else if counted {
		tx.rows.Delete(reserveKey)
	}
	return true
}

// growth returns by how many bytes commit would make the rows grow.
func (tx *Tx) growth() (size int) {
	const eventOverhead = 24
	for _, w := range tx.buffer.rows {
		if old, ok := tx.rows.Get(w.key); ok {
			size -= len(w.key) + len(old)
		}
		if !w.deleted {
			size += len(w.key) + len(w.value)
		}
	}
	for _, e := range tx.positions {
		if e.topic != "" {
			size += eventOverhead + len(e.topic) + len(e.value)
		}
	}
	return size
}
