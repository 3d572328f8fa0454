package live

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/proxy"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

const (
	sampleEvery = 5 * time.Second
	faultEvery  = time.Minute
	faultTime   = 8 * time.Second
	busyCallers = 64
	restless    = 3 // the replica that is killed now and then: it has no slopes
)

// soak watches what a cluster uses over time.
type soak struct {
	binary, to      string
	minutes, warmup float64
	out             io.Writer

	c       *testbed.Cluster
	l       *load
	began   time.Time
	samples [][]sample // by node
}

// sample is what one node used at a time.
type sample struct {
	minutes                              float64
	memory, goroutines, files, rows, log float64 // MiB, and numbers
}

func soakCmd() *cobra.Command {
	s := &soak{}
	cmd := &cobra.Command{
		Use:   "soak",
		Short: "Track resource usage under sustained load, with one fault per minute",
		Long: `Soak measures peak throughput, then runs at 70% of it. Every minute it kills or pauses
a replica or degrades a link, and compacts the history. It samples each node's resource
usage and writes a plot and a table of growth rates (least squares, after a warm-up).
Responses are checked as in kills.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := os.MkdirAll(s.to, 0o755); err != nil {
				return err
			}
			s.out = cmd.OutOrStdout()
			return setup{binary: s.binary, nodes: 4, proxies: true, flags: []string{"--renewal=false"}}.run(cmd.Context(), func(c *testbed.Cluster) error {
				return s.run(cmd.Context(), c)
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&s.binary, "tagma", "bin/tagma", "the `binary` to test")
	f.StringVar(&s.to, "to", ".", "`directory` for soak.md and soak.svg")
	f.Float64Var(&s.minutes, "minutes", 30, "duration of the load in `minutes`")
	f.Float64Var(&s.warmup, "warmup", 5, "`minutes` to exclude from the growth rates")
	return cmd
}

func (s *soak) run(ctx context.Context, c *testbed.Cluster) (err error) {
	s.c = c
	if err := s.c.Start(s.c.All()); err != nil {
		return err
	}
	period, err := s.seventyPercent(ctx, c.Dir)
	if err != nil {
		return err
	}
	if s.l, err = startLoad(ctx, c.Dir, "", busyCallers, period); err != nil {
		return err
	}
	defer s.l.close()
	s.samples, s.began = make([][]sample, len(s.c.Nodes)), time.Now()
	for n := 0; time.Since(s.began).Minutes() < s.minutes; n++ {
		if err := s.c.Votes(ctx, s.c.All()); err != nil {
			return err
		}
		if err := s.fault(ctx, n); err != nil {
			return err
		}
		s.watch(ctx, faultEvery-faultTime)
		if err := errors.Join(s.l.failed(), s.l.compact(ctx)); err != nil {
			return err
		}
	}
	s.l.end()
	b, err := s.l.check(ctx, make([]int, ledgerWriters))
	if err != nil {
		return err
	}
	live, err := s.l.live(ctx)
	if err != nil {
		return err
	}
	return errors.Join(s.c.Accused(ctx), s.report(b, live))
}

// seventyPercent finds the period at which callers ask for 70 % of what the cluster does.
func (s *soak) seventyPercent(ctx context.Context, dir string) (time.Duration, error) {
	const time10 = 10 * time.Second
	l, err := startLoad(ctx, dir, "trial-", busyCallers, 0)
	if err != nil {
		return 0, err
	}
	defer l.close()
	if err := s.c.Votes(ctx, s.c.All()); err != nil {
		return 0, err
	}
	count := func() int {
		sum := int(l.overwritten.Load())
		for _, rows := range l.ledger.ends() {
			sum += rows
		}
		return sum
	}
	before := count()
	async.Sleep(ctx, time10)
	done := max(1, count()-before)
	return time10 * (busyCallers + ledgerWriters) * 10 / 7 / time.Duration(done), ctx.Err()
}

// fault does the nth one and ends it.
func (s *soak) fault(ctx context.Context, n int) error {
	id := rand.IntN(restless)
	switch n % 4 {
	case 0:
		s.c.Kill(restless)
		s.watch(ctx, faultTime)
		return s.c.Start([]int{restless})
	case 1:
		return s.c.Nodes[id].WhilePaused(func() error {
			async.Sleep(ctx, faultTime) // its monitor would not answer
			return nil
		})
	case 2:
		end := inject.Hinder(waysFrom(s.c, id), proxy.Fault{Cut: true})
		s.watch(ctx, faultTime)
		end()
	case 3:
		end := inject.Hinder(waysFrom(s.c, id), proxy.Fault{Delay: 20 * time.Millisecond, Flip: 0.001})
		s.watch(ctx, faultTime)
		end()
	}
	return nil
}

// watch takes samples for a while.
func (s *soak) watch(ctx context.Context, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		for id, p := range s.c.Nodes {
			if !p.Ended() {
				if x, err := sampleOf(ctx, p); err == nil {
					x.minutes = time.Since(s.began).Minutes()
					s.samples[id] = append(s.samples[id], x)
				}
			}
		}
		if !async.Sleep(ctx, min(sampleEvery, time.Until(end))) && ctx.Err() != nil {
			return
		}
	}
}

// sampleOf is what the node uses now.
func sampleOf(ctx context.Context, p *testbed.Node) (x sample, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid()))
	if err != nil {
		return x, err
	}
	_, rest, _ := strings.Cut(string(text), "VmRSS:")
	if _, err := fmt.Sscan(rest, &x.memory); err != nil {
		return x, err
	}
	x.memory /= 1024
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.Pid()))
	if err != nil {
		return x, err
	}
	for _, f := range files { // tables of the rows grow with the data, and count as disk
		if at, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%s", p.Pid(), f.Name())); err == nil && !strings.HasSuffix(at, ".sst") && !strings.HasSuffix(at, ".tree") {
			x.files++
		}
	}
	x.rows, x.log = folderSize(filepath.Join(p.Dir, "rows")), folderSize(filepath.Join(p.Dir, "log"))
	return x, p.Ask(ctx, "/debug/pprof/goroutine?debug=1", func(r io.Reader) error {
		_, err := fmt.Fscanf(r, "goroutine profile: total %f", &x.goroutines)
		return err
	})
}

// folderSize is what the files of a folder take, MiB. They come and go meanwhile.
func folderSize(dir string) (size float64) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, gone := e.Info(); gone == nil && info.Mode().IsRegular() {
			size += float64(info.Size()) / (1 << 20)
		}
		return nil
	})
	return size
}
