package governance

import (
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

func TestOnlyALiftedConfinementIsNoted(t *testing.T) {
	orders, stock := []string{"orders"}, []string{"stock"}
	for name, test := range map[string]struct {
		before, after []string
		notes         int
	}{
		"lifted":         {orders, nil, 1},
		"kept":           {orders, orders, 0},
		"changed":        {orders, stock, 0},
		"imposed":        {nil, orders, 0},
		"never confined": {nil, nil, 0},
	} {
		policy := &directory.Policy{}
		var parts []*files.Part
		for _, key := range []auth.PublicKey{{1}, {2}} { // one note is enough for a fleet
			policy.Clients = append(policy.Clients, directory.Client{Key: key, Name: "app", Keyspaces: test.before})
			part := &files.Part{}
			part.Key = key
			parts = append(parts, part)
		}
		c := &Change{Before: &directory.Snapshot{Policy: policy}}
		c.PutClients(parts, "", directory.Client{Keyspaces: test.after})
		if len(c.Report.Notes) != test.notes {
			t.Errorf("%s: the notes are %q, want %d", name, c.Report.Notes, test.notes)
		}
	}
}
