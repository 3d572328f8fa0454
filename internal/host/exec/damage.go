package exec

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// Unknown returns the record of rows that are of no slot, under g's protocol version.
func (g *Record) Unknown() Record {
	return Record{Partial: true, protocol: g.protocol, preparing: g.preparing, machine: g.machine}
}

// LocateRow returns the quoted name of a row's keyspace, or its hash if the name is lost too, and
// the key under which the machine knows the row. That is nil for the rows of sessions.
func LocateRow(store engine.Stored, key []byte) (keyspace string, row []byte, ok bool) {
	const partAt = 1 + sha256.Size
	if len(key) <= partAt {
		return "", nil, false
	}
	keyspace = fmt.Sprintf("with hash %.8x", key[1:])
	if name := KeyspaceName(store, wire.Digest(key[1:])); len(name) > 0 {
		keyspace = fmt.Sprintf("%.48q", name)
	}
	if key[partAt] == partMachine {
		row = key[partAt+1:]
	}
	return keyspace, row, true
}

// KeyspaceName returns the name of the keyspace with a hash, or nothing if the store lacks it.
func KeyspaceName(store engine.Stored, hash wire.Digest) []byte {
	r := wire.NewReader(store.Row(slices.Concat(prefixOf(hash, partSessions), usageKey)))
	return r.Bytes(message.MaxKeyspace)
}
