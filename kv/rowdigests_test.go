package kv

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/readindex"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// valueCounter counts the values of version rows and change rows that are read.
type valueCounter struct {
	*storage.MemRows
	scope *readindex.Scope
	reads map[byte]int // by tag
}

func (r *valueCounter) ReadScope() *readindex.Scope { return r.scope }

func (r *valueCounter) Get(key []byte) ([]byte, bool) {
	r.reads[key[0]]++
	return r.MemRows.Get(key)
}

func (r *valueCounter) ScanLazy(lo, hi []byte, yield func(key []byte, value func() []byte) bool) {
	r.Scan(lo, hi, func(key, value []byte) bool {
		return yield(key, func() []byte {
			r.reads[key[0]]++
			return value
		})
	})
}

func (r *valueCounter) Digest(key []byte) (wire.Digest, int, bool) {
	value, ok := r.MemRows.Get(key)
	return sha256.Sum256(value), len(value), ok
}

func TestReadsTakeOnlyTheValuesThatTheyNeed(t *testing.T) {
	const keys = 5
	rows, all := storage.NewMemRows(), Prefix([]byte("k"))
	for i := range keys {
		Machine{}.Execute(rows, machine.Call{Protocol: protocol.Newest, Op: Put{Key: fmt.Append(nil, "k", i), Value: make([]byte, 3000)}.Encode()})
	}
	compare := func(target Target) Op {
		return Txn{Compares: []Compare{{Interval: all, Target: target, Relation: Less, Number: 100}}}
	}
	for name, c := range map[string]struct {
		op                Op
		outlined          bool
		versions, changes int
	}{
		"the sender of a page":      {Range{Interval: all}, false, keys, keys},
		"a witness of a page":       {Range{Interval: all}, true, keys, 0},
		"a comparison of revisions": {compare(TargetMod), false, 0, 0},
		"a comparison of leases":    {compare(TargetLease), false, 0, 0},
		"a comparison of versions":  {compare(TargetVersion), false, keys, 0},
	} {
		r := &valueCounter{rows, &readindex.Scope{Page: &rowdigest.Page{Outlined: c.outlined}}, map[byte]int{}}
		result, _, _ := Machine{}.Read(r, machine.Call{Protocol: protocol.Newest, Op: c.op.Encode()})
		if Code(result[0]) != CodeOK || r.reads[tagVersion] != c.versions || r.reads[tagChange] != c.changes {
			t.Errorf("%s: %v after reading %d versions and %d far values", name, Code(result[0]), r.reads[tagVersion], r.reads[tagChange])
		}
	}
}
