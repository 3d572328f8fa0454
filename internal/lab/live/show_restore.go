package live

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

const (
	probePause   = 20 * time.Millisecond
	probeTimeout = 500 * time.Millisecond
)

func backupDir(c *testbed.Cluster) string { return filepath.Join(c.Dir, "backup") }

// restore fills a keyspace with random values, backs it up, overwrites some and restores it.
func (s *show) restore(ctx context.Context, c *testbed.Cluster) (string, error) {
	if s.megabytes < 1 || s.value < 1 || s.value > 1e6 || s.changed < 0 || s.changed > 100 {
		return "", errors.New("--megabytes must be positive, --value from 1 to 1000000, and --changed from 0 to 100")
	}
	conn, err := client.Open(client.Options{Dir: c.Dir, Timeout: patience})
	if err != nil {
		return "", err
	}
	defer conn.Close()
	items := s.megabytes * 1e6 / s.value
	if err := s.overwrite(ctx, conn, items, items); err != nil {
		return "", err
	}
	saved, _, err := conn.Get(ctx, itemKey(0))
	if err != nil {
		return "", err
	}
	if _, err := c.Tagma(ctx, nil, "backup", backupDir(c), "--timeout", patience.String()); err != nil {
		return "", err
	}
	if err := s.overwrite(ctx, conn, max(1, items*s.changed/100), items); err != nil {
		return "", err
	}
	began, cpu, ended := time.Now(), sum(cpuByNode(c)), make(chan error, 1)
	go func() {
		_, err := c.Tagma(ctx, nil, "restore", backupDir(c), "--keyspace", "default", "--yes", "--timeout", patience.String())
		ended <- err
	}()
	gap, err := s.longestGap(ctx, c, conn, ended)
	if err != nil {
		return "", c.Blame(ctx, err)
	}
	figures := fmt.Sprintf("restore megabytes=%d value=%d changed_percent=%d unavailable_s=%.2f unavailable_cpu_s=%.1f command_s=%.1f command_cpu_s=%.1f load_average=%.1f\n",
		s.megabytes, s.value, s.changed, gap.time.Seconds(), gap.cpuSeconds, time.Since(began).Seconds(), sum(cpuByNode(c))-cpu, loadAverage())
	found, _, err := conn.Get(ctx, itemKey(0))
	return figures, cmp.Or(err, c.Require(bytes.Equal(found.Value, saved.Value), "an overwritten key was not restored"))
}

// overwrite puts some of the items, evenly spaced.
func (s *show) overwrite(ctx context.Context, c *client.Client, count, items int) error {
	_, err := closedLoop(ctx, min(2048, 4<<20/s.value), func(n int) bool { return n < count }, func(n int) error {
		_, _, err := c.Put(ctx, kv.Put{Key: itemKey(n * items / count), Value: randomBytes(s.value)})
		return err
	})
	return err
}

// readGap is from one successful read to the next.
type readGap struct {
	time       time.Duration
	cpuSeconds float64 // of all nodes
}

// longestGap reads a key until a command has ended and a read has succeeded after that.
func (s *show) longestGap(ctx context.Context, c *testbed.Cluster, conn *client.Client, ended <-chan error) (longest readGap, _ error) {
	var profiling sync.WaitGroup
	var unprofiled error
	profile := sync.OnceFunc(func() { profiling.Go(func() { unprofiled = saveProfiles(ctx, c, s.profiles, "restore", s.time) }) })
	defer profiling.Wait()
	for last, cpu, timeout := time.Now(), sum(cpuByNode(c)), probeTimeout; async.Sleep(ctx, probePause); {
		if len(ended) > 0 {
			if err := <-ended; err != nil {
				return longest, err
			}
			timeout = patience
		}
		reading, cancel := context.WithTimeout(ctx, timeout)
		_, _, err := conn.Get(reading, itemKey(0))
		cancel()
		if used := sum(cpuByNode(c)); err == nil {
			if time.Since(last) > longest.time {
				longest = readGap{time.Since(last), used - cpu}
			}
			last, cpu = time.Now(), used
		} else if s.profiles != "" {
			profile()
		}
		if timeout == patience {
			profiling.Wait()
			return longest, errors.Join(err, unprofiled)
		}
	}
	return longest, ctx.Err()
}
