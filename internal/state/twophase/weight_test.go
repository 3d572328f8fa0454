package twophase

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// oneClient keeps the allowance of the only key.
type oneClient struct {
	noClients
	allowance Allowance
}

func (c *oneClient) Allowance([32]byte) *Allowance { return &c.allowance }

func TestLargePartsWeighOnTheAllowance(t *testing.T) {
	for weighs, want := range map[bool]int{false: 40, true: 28} {
		clients := &oneClient{}
		l := Open(Env{Rows: storage.NewMemRows(), Keyspace: "b", Time: 1000, Present: 1000, Bounded: true, Weighs: weighs, Clients: clients, Counts: new(Counts), Send: func(Notice) {}})
		var accepted []ID
		for i := range 40 {
			m := &Manifest{Deadline: 2000 + int64(i), Parts: []Member{{Keyspace: "a"}, {Keyspace: "b"}}}
			keys := make([]Key, 5120)
			for j := range keys {
				keys[j].Name = fmt.Appendf(nil, "%02d/%04d", i, j)
			}
			if l.Refuses(m, m.Client, m.Parts[1].Digest, keys) == Accepted {
				l.Prepare(m, Part{Keys: keys}, true)
				accepted = append(accepted, m.ID())
			}
		}
		for _, id := range accepted {
			l.release(l.record(id), CommittedThen)
		}
		if free := clients.allowance.Free(); len(accepted) != want || free != MaxLinks {
			t.Errorf("with weights %t, %d parts are accepted, want %d; after their end, %d links are free", weighs, len(accepted), want, free)
		}
	}
}
