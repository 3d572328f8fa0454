package live

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// setup describes the cluster of a campaign.
type setup struct {
	binary    string
	dir       string // new, and kept; empty: a temporary one, kept after a violation
	keep      bool   // also without a violation
	nodes     int
	addresses []string // in place of nodes; nil: on loopback
	flags     []string // more of tagma init
	proxies   bool     // on every link
	diskBytes int64    // of a tmpfs for the cluster; 0: none
}

// run calls test with a new cluster whose nodes have not started, and ends them afterwards.
func (s setup) run(ctx context.Context, test func(*testbed.Cluster) error) (err error) {
	if s.dir != "" {
		return s.runIn(ctx, s.dir, test)
	}
	parent, err := os.MkdirTemp("", "tagma-live-")
	if err != nil {
		return err
	}
	defer func() {
		if !s.keeps(err) {
			err = errors.Join(err, os.RemoveAll(parent))
		}
	}()
	if s.diskBytes == 0 {
		return s.runIn(ctx, filepath.Join(parent, "cluster"), test)
	}
	disk, err := inject.Mount(parent, s.diskBytes)
	if err != nil {
		return fmt.Errorf("%w; run this as root", err)
	}
	err = s.runIn(ctx, filepath.Join(parent, "cluster"), func(c *testbed.Cluster) error {
		c.Disk = disk
		return test(c)
	})
	return errors.Join(err, disk.Unmount(s.keeps(err)))
}

func (s setup) keeps(err error) bool { return s.keep || testbed.IsViolation(err) }

func (s setup) runIn(ctx context.Context, dir string, test func(*testbed.Cluster) error) error {
	// With a loopback address of its own, no other process takes the port of a killed node.
	host := fmt.Sprintf("127.%d.%d.1", 1+rand.IntN(254), rand.IntN(256))
	for id := range s.nodes {
		s.addresses = append(s.addresses, fmt.Sprintf("%s:%d", host, 7400+id))
	}
	c, err := testbed.Init(ctx, s.binary, dir, s.addresses, append([]string{"--clients", "2"}, s.flags...))
	if err != nil {
		return err
	}
	defer c.Close()
	if s.proxies {
		if err := c.AddProxies(); err != nil {
			return err
		}
	}
	return test(c)
}
