package live

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// saveProfiles writes a CPU profile of every node that answers into a folder, and what its
// metrics are at the end: where an attack takes the time.
func saveProfiles(ctx context.Context, c *testbed.Cluster, folder, name string, during time.Duration) error {
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	errs := make([]error, len(c.Nodes))
	var group sync.WaitGroup
	for id, p := range c.Nodes {
		if _, err := p.State(ctx); err != nil {
			continue // it is the one that is down
		}
		group.Go(func() {
			save := func(page, ending string) error {
				return p.Read(ctx, page, func(r io.Reader) error {
					return files.StreamOutput(filepath.Join(folder, fmt.Sprintf("%s-%d.%s", name, id, ending)), func(out io.Writer) error {
						_, err := io.Copy(out, r)
						return err
					})
				})
			}
			errs[id] = errors.Join(save(fmt.Sprintf("/debug/pprof/profile?seconds=%d", int(during.Seconds())), "pprof"), save("/metrics", "metrics"))
		})
	}
	group.Wait()
	return errors.Join(errs...)
}
