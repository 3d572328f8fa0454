package exec

import (
	"testing"

	"github.com/tagma-db/tagma/kv"
)

func TestReadLocksDoNotStarveAPartThatCannotQueue(t *testing.T) {
	x, read := newTable(t, 0, 0), kv.Txn{Then: []kv.Op{get("k")}}
	commit := x.lock(left, read)
	_, writer := x.transaction(left, right, puts("k", "v"), kv.Txn{})
	x.expect(kv.CodeConflict, left, writer[0])
	commit()
	_, reader := x.transaction(left, right, read, kv.Txn{})
	x.expect(kv.CodeConflict, left, reader[0])
	x.lock(left, puts("k", "v"))()
	x.lock(left, read)
}
