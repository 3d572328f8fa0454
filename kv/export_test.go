package kv

import (
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/machine"
)

// SetHeader writes a header as a split does.
func SetHeader(rows machine.Rows, h *shard.Header) {
	before := readHead(rows)
	s := newStore(rows, before, machine.Call{Protocol: 3})
	s.setHeader(h)
	s.commit(before)
}
