package cluster

import (
	"math/rand/v2"

	"github.com/tagma-db/tagma/internal/server/multihost"
)

// wal models a node's shared log. A crash keeps a prefix of the unsynced records.
type wal struct {
	records [][]byte
	dropped uint64 // records before those
	durable uint64 // position
	carried int    // records that the last truncation left
	clean   bool   // it is new, or ends with a clean stop
}

// Append implements host.Log.
func (l *wal) Append(record []byte) uint64 {
	l.records = append(l.records, record)
	return l.end()
}

func (l *wal) end() uint64 { return l.dropped + uint64(len(l.records)) }

func (l *wal) replay(yield func([]byte) error) error {
	return multihost.History{Records: l.records}.Replay(yield)
}

func (l *wal) replace(records [][]byte) {
	l.dropped, l.records, l.carried = l.end(), records, len(records)
	l.durable = l.end()
}

func (l *wal) crash(random *rand.Rand) {
	l.durable += random.Uint64N(l.end() - l.durable + 1)
	l.records = l.records[:l.durable-l.dropped]
}
