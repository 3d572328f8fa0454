package health

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

func TestWitnessedItemIsListedWithoutItsContent(t *testing.T) {
	var e Evidence
	e.add([]client.Exhibit{{EvidenceRef: message.EvidenceRef{Charge: message.ChargeEquivocation, Culprit: 2}, Seen: []int{1}},
		{EvidenceRef: message.EvidenceRef{Charge: message.ChargeJunk, Culprit: 2}, Seen: []int{0, 1}}}, admin.Roster{Epoch: &directory.Epoch{Config: &message.Config{}}})
	if e.Withheld != 1 || len(e.Items) != 1 {
		t.Fatalf("%d items are withheld, and %d are listed", e.Withheld, len(e.Items))
	}
	x := &e.Items[0]
	if got := x.Explain(); got.Class != "witnessed" || got.Proven || len(got.Seen) != 2 || !strings.Contains(strings.Join(got.Why, " "), "operator's key") {
		t.Errorf("it is explained as %+v", got)
	}
	if err := x.Save(t.Context(), nil, filepath.Join(t.TempDir(), "item")); err == nil || !strings.Contains(err.Error(), "no replica shows") {
		t.Errorf("saving it ends with %v", err)
	}
}

// Replicas show an invalid batch only to the keys that may read all data, so its absence is no fault of theirs.
func TestInvalidBatchIsListedAsUnprovenWithoutItsContent(t *testing.T) {
	var e Evidence
	e.add([]client.Exhibit{{EvidenceRef: message.EvidenceRef{Charge: message.ChargeBatch}, Seen: []int{1, 2}}}, admin.Roster{Epoch: &directory.Epoch{Config: &message.Config{}}})
	if e.Withheld != 0 || len(e.Items) != 1 {
		t.Fatalf("%d items are withheld, and %d are listed", e.Withheld, len(e.Items))
	}
	if got := e.Items[0].Explain(); got.Proven || !strings.Contains(strings.Join(got.Why, " "), "operator's key") {
		t.Errorf("it is explained as %+v", got)
	}
}
