package live

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// records passes a file through the faulty cluster, and then through a healthy one.
func (s *show) records(ctx context.Context) (string, error) {
	figures, err := s.on(s.roundTrip)(ctx)
	if err == nil {
		healthy := &show{binary: s.binary, file: s.file, nodes: 4}
		_, err = healthy.on(healthy.roundTrip)(ctx)
	}
	return figures, err
}

// trigger is an empty reader that runs a function when it is reached.
type trigger func()

func (f trigger) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func (s *show) roundTrip(ctx context.Context, c *testbed.Cluster) (string, error) {
	records, err := os.ReadFile(s.file)
	if err != nil {
		return "", err
	}
	var want []string
	for id := range c.Nodes {
		want = append(want, cmp.Or(map[string]string{"": "ok", "mute": "silent", "delay": "slow"}[s.byzantine[fmt.Sprint(id)]], "lying"))
	}
	halfway, half := func() {}, len(records)/2
	if s.kill {
		halfway, want[0] = c.Nodes[0].Strike, "down"
	}
	began := time.Now()
	if _, err := c.Tagma(ctx, io.MultiReader(bytes.NewReader(records[:half]), trigger(halfway), bytes.NewReader(records[half:])), "load", "-"); err != nil {
		return "", err
	}
	loaded := time.Now()
	dump, err := c.Tagma(ctx, nil, "dump")
	if err != nil {
		return "", err
	}
	dumped, identical := time.Now(), bytes.Equal(dump, records)
	got, err := statusVerdicts(ctx, c)
	figures := fmt.Sprintf("records lines=%d load_s=%.1f dump_s=%.1f status=%v identical=%t\n",
		bytes.Count(records, []byte("\n")), loaded.Sub(began).Seconds(), dumped.Sub(loaded).Seconds(), got, identical)
	return figures, cmp.Or(err, c.Require(identical, "the dump differs from the input"), c.Require(slices.Equal(got, want), "status should say %v", want))
}

func (s *show) crash(ctx context.Context, c *testbed.Cluster) (string, error) {
	var loads []*load
	var slowest time.Duration
	var timeouts float64
	for round := range s.rounds {
		l, err := startLoad(ctx, c.Dir, fmt.Sprint(round), 64, 0)
		if err != nil {
			return "", err
		}
		defer l.close()
		loads = append(loads, l)
		if err := awaitAcknowledgement(ctx, c, l.ledger); err != nil {
			return "", err
		}
		async.Sleep(ctx, 300*time.Millisecond+rand.N(1500*time.Millisecond))
		c.Kill(c.All()...)
		l.end()
		began := time.Now()
		if err := c.Up(ctx); err != nil {
			return "", c.Blame(ctx, err)
		}
		slowest = max(slowest, time.Since(began))
		count, err := c.Metric(ctx, viewTimeouts)
		if err != nil {
			return "", c.Blame(ctx, err)
		}
		timeouts += count
	}
	acknowledged := 0
	for _, l := range loads {
		b, err := l.check(ctx, make([]int, ledgerWriters))
		if err != nil {
			return "", err
		}
		acknowledged += b.Acknowledged
	}
	figures := fmt.Sprintf("crash rounds=%d acknowledged=%d lost=0 view_timeouts_after_restart=%.0f slowest_start_ms=%d\n",
		s.rounds, acknowledged, timeouts, slowest.Milliseconds())
	return figures, errors.Join(c.Require(acknowledged > 0, "no write was acknowledged"), c.Require(timeouts == 0, "a view timed out after a restart"))
}

// awaitAcknowledgement waits for the first acknowledged write of a ledger. A crash before it could lose nothing.
func awaitAcknowledgement(ctx context.Context, c *testbed.Cluster, l *ledger) error {
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return c.Blame(ctx, launch.Await(waiting, func() error {
		for _, p := range l.pages {
			p.mu.Lock()
			acknowledged := slices.Contains(p.rows, model.Done)
			p.mu.Unlock()
			if acknowledged {
				return nil
			}
		}
		return fmt.Errorf("no write was acknowledged within %v", patience)
	}))
}

// primary has one caller write without pause: its slowest write spans the outage.
func (s *show) primary(ctx context.Context) (string, error) {
	var outages []float64
	round := s.on(func(ctx context.Context, c *testbed.Cluster) (string, error) {
		defer time.AfterFunc(2*time.Second, c.Nodes[max(0, c.Primary(ctx))].Strike).Stop()
		b, err := runBench(ctx, c, 1, 4*time.Second)
		outages = append(outages, b.Max)
		return "", err
	})
	for range s.rounds {
		if _, err := round(ctx); err != nil {
			return "", err
		}
	}
	slices.Sort(outages)
	return fmt.Sprintf("primary kills=%d outage_ms median=%.0f max=%.0f\n", s.rounds, outages[(s.rounds-1)/2], outages[s.rounds-1]), nil
}
