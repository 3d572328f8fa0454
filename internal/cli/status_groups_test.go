package cli

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestStatusOfManyGroupsFitsAScreen(t *testing.T) {
	var s statusReport
	for id := range 500 {
		s.Groups = append(s.Groups, health.Group{Group: uint64(id), Healthy: true, Replicas: []health.Replica{{ID: id, Verdict: health.OK}}})
		s.Moves = append(s.Moves, health.Move{})
	}
	s.Groups[321].Healthy, s.Groups[321].Replicas[0] = false, health.Replica{ID: 77, Address: "h:1", Verdict: health.Lying}
	text := statusText(&client.Genesis{}, s, false).String()
	for _, want := range []string{"499 of 500 groups are healthy", "CHANGE\n321\tNOT HEALTHY", "node 77 at h:1 is lying", "484 more groups", "484 more moves"} {
		if !strings.Contains(text, want) || strings.Count(text, "\n") > 40 {
			t.Fatalf("want %q within 40 lines:\n%s", want, text)
		}
	}
}
