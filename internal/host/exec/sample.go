package exec

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// SampleResults yields the first result of at most so many cached replies in a store's rows.
// A result is valid only during the call.
func SampleResults(rows machine.Rows, most int, yield func(result []byte)) {
	cluster := sha256.Sum256(pbft.ClusterKeyspace)
	for from, left := []byte{spacePartition}, most; left > 0; left-- {
		var keyspace []byte // the prefix of its rows
		rows.Scan(from, []byte{spacePartition + 1}, func(key, _ []byte) bool {
			keyspace = slices.Clip(bytes.Clone(key[:1+sha256.Size]))
			return false
		})
		if keyspace == nil {
			return
		}
		from = append(keyspace, partMachine+1)
		if bytes.Equal(keyspace[1:], cluster[:]) {
			continue
		}
		rows.Scan(append(keyspace, partSessions, rowResult), append(keyspace, partSessions, rowResult+1), func(_, value []byte) bool {
			r := wire.NewReader(value)
			r.Raw(resultHead)
			if result := r.Bytes(message.MaxResult); r.Err() == nil {
				yield(result)
			}
			left--
			return left > 0
		})
	}
}
