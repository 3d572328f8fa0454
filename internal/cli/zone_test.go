//go:build unix

package cli

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// The long view timeout keeps a busy machine from changing the view by itself.
func TestPrimaryMovesToThePreferredZone(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	demo := startDemo(t, "--zones", "a,b,c,d", "--set", "view-timeout=30s")
	demo.ok("", "config", "set", "preferred-zone", "c")
	c, err := client.Open(client.Options{Dir: demo.dir})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	testcluster.Await(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		for _, p := range c.Probe(ctx) {
			if r := p.Report; r == nil || !r.Active || c.ControlPlane().Members().Nodes[c.Config().Primary(r.View)].Zone != "c" {
				return fmt.Errorf("replica %d reports %+v", p.ID, r)
			}
		}
		return nil
	})
}
