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

func (s *show) roundTrip(ctx context.Context, c *cluster) (string, error) {
	records, err := os.ReadFile(s.file)
	if err != nil {
		return "", err
	}
	var want []string
	for id := range c.nodes {
		want = append(want, cmp.Or(map[string]string{"": "ok", "mute": "silent", "delay": "slow"}[s.byzantine[fmt.Sprint(id)]], "lying"))
	}
	halfway, half := func() {}, len(records)/2
	if s.kill {
		halfway, want[0] = c.nodes[0].strike, "down"
	}
	began := time.Now()
	if _, err := c.tagma(ctx, io.MultiReader(bytes.NewReader(records[:half]), trigger(halfway), bytes.NewReader(records[half:])), "load", "-"); err != nil {
		return "", err
	}
	loaded := time.Now()
	dump, err := c.tagma(ctx, nil, "dump")
	if err != nil {
		return "", err
	}
	dumped, identical := time.Now(), bytes.Equal(dump, records)
	got, err := c.verdicts(ctx)
	figures := fmt.Sprintf("records lines=%d load_s=%.1f dump_s=%.1f status=%v identical=%t\n",
		bytes.Count(records, []byte("\n")), loaded.Sub(began).Seconds(), dumped.Sub(loaded).Seconds(), got, identical)
	return figures, cmp.Or(err, c.require(identical, "the dump differs from the input"), c.require(slices.Equal(got, want), "status should say %v", want))
}

func (s *show) crash(ctx context.Context, c *cluster) (string, error) {
	var loads []*load
	var slowest time.Duration
	var timeouts float64
	for round := range s.rounds {
		l, err := startLoad(ctx, c.dir, fmt.Sprint(round), 64, 0)
		if err != nil {
			return "", err
		}
		defer l.close()
		loads = append(loads, l)
		sleep(ctx, 300*time.Millisecond+rand.N(1500*time.Millisecond))
		c.kill(c.all()...)
		l.end()
		began := time.Now()
		if err := c.up(ctx); err != nil {
			return "", err
		}
		slowest = max(slowest, time.Since(began))
		count, err := c.metric(ctx, viewTimeouts)
		if err != nil {
			return "", err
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
	return figures, errors.Join(c.require(acknowledged > 0, "no write was acknowledged"), c.require(timeouts == 0, "a view timed out after a restart"))
}

// primary has one caller write without pause: its slowest write spans the outage.
func (s *show) primary(ctx context.Context) (string, error) {
	var outages []float64
	round := s.on(func(ctx context.Context, c *cluster) (string, error) {
		defer time.AfterFunc(2*time.Second, c.nodes[max(0, c.primary(ctx))].strike).Stop()
		b, err := c.bench(ctx, 1, 4*time.Second)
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
