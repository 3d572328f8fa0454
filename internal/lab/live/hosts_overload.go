package live

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

const (
	replicas = 4 // of each group
	maxValue = 1_500_000

	targetOfPeak    = 0.9 // throughput under overload
	targetCopies    = 1.2 // bytes sent, against one copy for each replica
	targetSmallMs   = 250 // a small put's p99,
	targetSmallMbit = 100 // at this link rate and above
)

// overload measures a matrix of link rates, value sizes and offered loads.
type overload struct {
	*hosts
	rates, values []int
	loads         []float64
	clients       int
	time          time.Duration
}

func overloadCmd(h *hosts) *cobra.Command {
	o := &overload{hosts: h}
	cmd := &cobra.Command{
		Use:   "overload",
		Short: "Offer up to ten times the load that fits, at several link rates and value sizes",
		Long: `Overload starts four nodes with default settings for each link rate and value size. It
measures the peak throughput with callers that wait for their answers, and then starts
puts on a schedule at multiples of that peak. Beside those, another client on the same
host makes small puts. Scheduled calls have the default timeout, or four times what one
needs on the link if that is longer.

It requires that no view changes, that every node stays within its memory budget, and
that no call fails at a load of 1 or less. At higher loads a call may fail, but its outcome
may be unknown only if it was sent, which shows in its key being stored.

The targets are 90% of the peak under overload, 1.2 times one copy for each replica in
bytes sent, and a p99 of 250 ms for the small puts from 100 Mbit/s on.`,
		Example: "  tagma-live hosts overload\n  tagma-live hosts overload --rates 100 --values 65536,1500000 --loads 10 --clients 4",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context()) },
	}
	f := cmd.Flags()
	f.IntSliceVar(&o.rates, "rates", []int{10, 100, 1000}, "link `rates` in Mbit/s")
	f.IntSliceVar(&o.values, "values", []int{128, 4096, 65536, maxValue}, "value `sizes` in bytes")
	f.Float64SliceVar(&o.loads, "loads", []float64{0.8, 2, 10}, "offered loads, as `multiples` of the peak")
	f.IntVar(&o.clients, "clients", 1, "`number` of client hosts")
	f.DurationVar(&o.time, "time", 15*time.Second, "`duration` of each load; at least twice the timeout is used")
	return cmd
}

func (o *overload) check() error {
	switch {
	case len(o.rates) == 0 || slices.Min(o.rates) < 1:
		return errors.New("--rates must be at least 1 Mbit/s each")
	case len(o.values) == 0 || slices.Min(o.values) < 1 || slices.Max(o.values) > maxValue:
		return fmt.Errorf("--values must be from 1 to %d bytes each", maxValue)
	case len(o.loads) == 0 || !(slices.Min(o.loads) > 0) || slices.Max(o.loads) > 100:
		return errors.New("--loads must be above 0 and at most 100 each")
	case o.clients < 1 || o.clients > 16:
		return errors.New("--clients must be from 1 to 16")
	}
	return nil
}

// run goes on after a violation, so that one run shows the whole matrix.
func (o *overload) run(ctx context.Context) (violations error) {
	if err := o.check(); err != nil {
		return err
	}
	for _, mbit := range o.rates {
		for _, value := range o.values {
			err := o.on(ctx, replicas, o.clients, nil, func(s *site) error { return o.series(ctx, s, mbit, value) })
			if _, bad := errors.AsType[*testbed.Violation](err); err != nil && !bad {
				return errors.Join(violations, err)
			}
			violations = errors.Join(violations, err)
		}
	}
	return violations
}

// cell is one measurement.
type cell struct {
	Mbit    int    `json:"mbit"`
	Value   int    `json:"value_bytes"`
	Load    figure `json:"load"`    // 0: the measurement of the peak
	Offered figure `json:"offered"` // the load that the clients reached

	Rate          figure `json:"puts_per_s"`
	OfPeak        figure `json:"of_peak"`
	Done          int    `json:"done"`
	Refused       int    `json:"refused"`
	Unknown       int    `json:"unknown"`
	UnknownAbsent int    `json:"unknown_not_stored"`
	Wrong         int    `json:"wrong_outcomes"`
	ViewChanges   int    `json:"view_changes"`
	MemoryMiB     int    `json:"memory_mib"` // the highest of any node so far
	Copies        figure `json:"sent_over_copies"`
	SmallP99      figure `json:"small_p99_ms"`
	SmallFailed   int    `json:"small_failed"`

	Began       string   `json:"began"`
	LoadAverage figure   `json:"load_average"`
	Missed      findings `json:"missed,omitempty"`
	Violated    findings `json:"violated,omitempty"`
}

func (c *cell) judge() {
	failed := c.Refused + c.Unknown + c.SmallFailed
	c.Violated.unless(c.Done > 0, "no call succeeded")
	c.Violated.unless(c.ViewChanges == 0, "the view changed")
	c.Violated.unless(c.MemoryMiB <= int(memory.Default>>20), "a node exceeded its memory budget")
	c.Violated.unless(c.Load > 1 || failed == 0, "%d calls failed although the load fits", failed)
	c.Violated.unless(c.UnknownAbsent == 0, "%d calls never took effect and did not fail definitely", c.UnknownAbsent)
	c.Violated.unless(c.Wrong == 0, "%d calls reported a wrong outcome", c.Wrong)
	c.Missed.unless(c.Load <= 1 || c.OfPeak >= targetOfPeak, "of_peak")
	c.Missed.unless(c.Copies <= targetCopies, "sent_over_copies")
	c.Missed.unless(c.Mbit < targetSmallMbit || c.SmallP99 <= targetSmallMs, "small_p99_ms")
}

// pacing returns the callers of each client host that fill the links for half a second,
// and a timeout within which their calls fit.
func pacing(mbit, value, clients int) (callers int, timeout time.Duration) {
	seconds := float64(value*max(replicas, clients)) / bytesPerSecond(mbit) // for one call from each host
	return min(max(2, int(0.5/seconds)), 256), max(client.DefaultTimeout, time.Duration(4*seconds*float64(time.Second)))
}

// series measures the peak and then each load.
func (o *overload) series(ctx context.Context, s *site, mbit, value int) (violations error) {
	if err := s.setRates(mbit); err != nil {
		return err
	}
	var peak figure
	for i, load := range append([]float64{0}, o.loads...) {
		callers, timeout := pacing(mbit, value, o.clients)
		p := puts{Keyspaces: []string{fmt.Sprint("load-", i)}, Value: value}
		if i == 0 { // what fits the timeout is not known yet: the CPUs may be slower than the links
			p.Callers, p.Time, p.Timeout = callers, timeout, timeout+patience
		} else {
			p.Rate, p.Time, p.Timeout = load*float64(peak)/float64(o.clients), max(o.time, 2*timeout), timeout
		}
		c := cell{Mbit: mbit, Value: value, Load: figure(load)}
		if err := c.measure(ctx, s, p); err != nil {
			return errors.Join(violations, fmt.Errorf("%s: %w", &c, err))
		}
		peak = max(peak, c.Rate) // a low first measurement must not flatter the later ones
		c.OfPeak = c.Rate / peak
		c.judge()
		violations = errors.Join(violations, c.Violated.of(s.Cluster, c.String()))
		if err := printRow(o.hosts, c); err != nil || peak == 0 {
			return errors.Join(violations, err)
		}
	}
	return violations
}

func (c *cell) String() string {
	return fmt.Sprintf("%d Mbit/s, values of %d bytes, load %g", c.Mbit, c.Value, c.Load)
}

// measure runs the puts from every client host, and the small puts beside them.
func (c *cell) measure(ctx context.Context, s *site, p puts) error {
	// The small puts take about 2% of the link.
	small, err := s.smallPuts(ctx, min(20, float64(c.Mbit)/5), p.Timeout, p.Keyspaces...)
	if err != nil {
		return err
	}
	defer small.close()
	var workers []*worker
	for i, host := range s.clients {
		p.Dir, p.Prefix = clientDir(s.Cluster, i), fmt.Sprintf("%02d/", i)
		w, err := startWorker(ctx, host, job{Puts: &p})
		if err != nil {
			return err
		}
		defer w.close()
		workers = append(workers, w)
	}
	viewsBefore, noViews := nodeViews(ctx, s.Cluster)
	sentBefore, err := s.net.Sent()
	if err := errors.Join(noViews, err); err != nil {
		return err
	}
	c.Began = logTime(time.Now())
	small.next()
	bulk, err := stepAll[tally](workers)
	if err != nil {
		return err
	}
	sent, noBytes := s.net.Sent()
	beside, noTally := stepAll[tally]([]*worker{small})
	c.LoadAverage = loadAverage()
	found, noAudit := stepAll[audit](workers)
	views, noViews := nodeViews(ctx, s.Cluster)
	c.MemoryMiB, err = peakMemoryMiB(s.Cluster)

	calls, stored := bulk.Done+bulk.failed(), bulk.Done+bulk.Unknown-found.UnknownAbsent
	c.Offered = c.Load * figure(calls) / figure(calls+bulk.Skipped)
	c.Rate, c.Done, c.Refused, c.Unknown = figure(bulk.rate()), bulk.Done, bulk.Refused, bulk.Unknown
	c.UnknownAbsent, c.Wrong, c.ViewChanges = found.UnknownAbsent, found.Lost+found.RefusedStored, viewChanges(viewsBefore, views)
	c.Copies = figure(sent-sentBefore) / figure(stored*replicas*c.Value)
	c.SmallP99, c.SmallFailed = figure(beside.P99Millis), beside.failed()
	return errors.Join(noBytes, noTally, noAudit, noViews, err)
}

// stepAll lets the workers do a step at the same time, and adds up their reports.
func stepAll[T any, P interface {
	*T
	add(T)
}](workers []*worker) (sum T, err error) {
	for _, w := range workers {
		w.next()
	}
	for _, w := range workers {
		r, err := report[T](w)
		if err != nil {
			return sum, err
		}
		P(&sum).add(r)
	}
	return sum, nil
}

// nodeViews returns how often each node has left a view.
func nodeViews(ctx context.Context, c *testbed.Cluster) (byNode []int, err error) {
	for _, p := range c.Nodes {
		left, failed := p.Metric(ctx, viewsLeft)
		byNode, err = append(byNode, int(left)), errors.Join(err, failed)
	}
	return byNode, err
}

// viewChanges returns the most views that one node has left between two readings.
func viewChanges(before, after []int) (most int) {
	for id := range after {
		most = max(most, after[id]-before[id])
	}
	return most
}

// peakMemoryMiB returns the largest resident size that any running node has had.
func peakMemoryMiB(c *testbed.Cluster) (most int, err error) {
	for _, p := range c.Nodes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid()))
		if err != nil {
			return 0, fmt.Errorf("node %d has ended: %s", p.ID, testbed.LastLine(p.Log()))
		}
		var kib int
		_, rest, _ := strings.Cut(string(text), "VmHWM:")
		if _, err := fmt.Sscan(rest, &kib); err != nil {
			return 0, err
		}
		most = max(most, kib>>10)
	}
	return most, nil
}
