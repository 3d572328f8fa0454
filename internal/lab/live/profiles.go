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
)

// profiles writes a CPU profile of every node that answers into a folder, and what its
// metrics are at the end: where an attack takes the time.
func (c *cluster) profiles(ctx context.Context, folder, name string, during time.Duration) error {
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	errs := make([]error, len(c.nodes))
	var group sync.WaitGroup
	for id, p := range c.nodes {
		if _, err := p.state(ctx); err != nil {
			continue // it is the one that is down
		}
		group.Go(func() {
			save := func(page, ending string) error {
				return p.read(ctx, page, func(r io.Reader) error {
					body, err := io.ReadAll(r)
					return errors.Join(err, os.WriteFile(filepath.Join(folder, fmt.Sprintf("%s-%d.%s", name, id, ending)), body, 0o644))
				})
			}
			errs[id] = errors.Join(save(fmt.Sprintf("/debug/pprof/profile?seconds=%d", int(during.Seconds())), "pprof"), save("/metrics", "metrics"))
		})
	}
	group.Wait()
	return errors.Join(errs...)
}
