package node

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestNodeOfAnOldClusterStopsAndIsThenRefused(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(g *client.Genesis) { g.Protocol = protocol.OldestServed - 1 })
	o := Options{Dir: c.dirs[0]}

	// A newcomer that cannot ask for the version does not go on.
	f, err := openFolder(o.Dir)
	noError(t, err)
	f.Genesis.Format++ // no client opens with it
	wantError(t, "a join that cannot ask", f.awaitListed(t.Context(), f.Key, o), "format")

	n, err := Start(o) // it has no state yet
	noError(t, err)
	wantEnd(t, n, ErrOtherVersion)
	for what, err := range map[string]error{"a start": tryStart(o), "a join": Join(t.Context(), o)} {
		if wantError(t, what, err, "nothing was changed"); !errors.Is(err, ErrOtherVersion) {
			t.Errorf("%s: %v", what, err)
		}
	}
}
