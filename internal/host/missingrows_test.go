package host

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// A source stops at the first key of a fetch that does not come after the one before.
func TestRowsOfAFailedFetchAreAskedForInKeyOrder(t *testing.T) {
	x := &transfer{}
	x.miss([]packed.Row{{Key: []byte("b")}, {Key: []byte("d")}})
	x.release(&ask{batch: &rowBatch{rows: []packed.Row{{Key: []byte("a")}, {Key: []byte("c")}}, fetches: 1}})
	order := ""
	for _, row := range x.missing {
		order += string(row.Key)
	}
	if order != "abcd" {
		t.Errorf("the rows are asked for in the order %q", order)
	}
}

// One source adds an item to its correct answers. The transfer must survive that, and finish without it.
func TestSourceThatSendsMoreThanWasAskedForLies(t *testing.T) {
	for _, part := range []message.StatePart{message.StateHead, message.StateNodes, message.StateRows} {
		s := certifiedSquad(t, "a")
		m, padded := s.all[3], false
		s.lost = func(x letter) bool {
			fetching := m.host.stateSync.transfer
			if padded || fetching == nil || x.to != m.signer.Public() || message.Kind(x.frame.Kind) != message.KindStateBlob {
				return false
			}
			message, err := message.Decode(s.cfg, x.frame)
			if err != nil {
				t.Fatal(err)
			}
			blob, _ := message.StateBlob()
			if padded = len(blob.Items) > 0 && slices.ContainsFunc(fetching.asks, func(a *ask) bool { return a.id == blob.ID && a.part == part }); !padded {
				return false
			}
			from := m.source(x.from)
			blob.Items = append(blob.Items, blob.Items[0])
			if m.round(func() { m.host.Receive(from, blob.Frame(s.cfg, from.Replica)) }); !fetching.sources[from.Replica].lied {
				t.Errorf("part %d: the source is still trusted", part)
			}
			return true
		}
		m.log.records, m.rows = m.host.Carry(m.rows.Applied()), storage.NewMemRows()
		m.start(false, nil)
		if s.run(150); !padded || m.host.Transfers().Installed != 1 {
			t.Fatalf("part %d: an answer was padded: %t; %+v", part, padded, m.host.Transfers())
		}
		s.same(s.all...)
	}
}
