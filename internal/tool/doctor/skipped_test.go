package doctor

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestSkippedRevisionsAreNoHistory(t *testing.T) {
	const puts = 5
	for _, jumps := range [][]int64{{0}, {6e12}, {6e12, 0}, {1e9, 1e9, 0}, {6e12, 1e9, 3e10, 0}} {
		rows := storage.NewMemRows()
		execute := func(op kv.Op) (kv.Result, error) {
			r, err := kv.DecodeResult(kv.Machine{}.Execute(rows, machine.Call{Protocol: protocol.Newest, Op: op.Encode()}))
			if err == nil && r.Code != kv.CodeOK {
				err = r.Code
			}
			return r, err
		}
		var want, revision int64 = 0, 1
		for _, jump := range jumps {
			want, revision = want+puts+min(jump, 1), revision+puts+jump
			put := kv.Put{Key: []byte("k")}
			for _, op := range [puts + 1]kv.Op{put, put, put, put, put, kv.Skip{Revision: revision}} {
				if _, err := execute(op); err != nil {
					t.Fatal(err)
				}
			}
		}
		if h, err := readHistory(execute); err != nil || h.retained() != want {
			t.Errorf("after the jumps %v, %d revisions count, want %d: %+v, %v", jumps, h.retained(), want, h, err)
		}
	}
}
