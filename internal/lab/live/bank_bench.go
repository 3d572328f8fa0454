package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

const (
	// benchPairs is the number of pairs of accounts for each kind of transfer. They take turns, so
	// that the locks of a pair have ended long before it is used again.
	benchPairs     = 4096
	benchValue     = 128
	hostileCallers = 64
	putCallers     = 256
	putKeys        = 10_000

	// benchRest precedes each measurement. The last one has ended by waiting for locks, which
	// is contention, so its groups stop batching notices for 1 s and their peers for up to 2 s.
	benchRest = 2 * time.Second
)

var (
	benchPhases = []string{"latency", "throughput", "hostile", "puts"}
	honestKeys  = kv.Interval{Key: []byte("0"), End: []byte(":")} // they begin with a digit
)

// bankBench compares transactions across groups with those within a route.
type bankBench struct {
	*bank
	nodes, rounds    int
	shards           int
	callers          []int
	time, lifetime   time.Duration
	phases           []string
	before, profiles string
}

func bankBenchCmd(b *bank) *cobra.Command {
	x := &bankBench{bank: b}
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Compare transfers over two groups with transfers within a route",
		Long: `Bench uses default settings. A transfer is one transaction that compares the versions of two
accounts and puts 128 random bytes into each. No two transfers conflict. A measurement of
throughput ends when the last lock has. Each phase alternates the two things that it compares:

  latency     the median of one caller, over two groups and within a route
  throughput  transfers per second of both kinds
  hostile     transfers over two groups by 64 callers, with and without a client that holds
              all the locks that its key may have in the same shards, and renews and replays them
  puts        ordinary puts by 256 callers, to four nodes of this binary and to four of --before`,
		Example: "  tagma-live bank bench --before old/tagma\n  tagma-live bank bench --phases throughput --callers 256 --profiles bin/profiles",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("phases") && x.before == "" {
				x.phases = x.phases[:len(x.phases)-1]
			}
			if err := x.check(); err != nil {
				return err
			}
			return x.run(cmd.Context())
		},
	}
	f := cmd.Flags()
	f.IntVar(&x.nodes, "nodes", 8, "`number` of nodes")
	f.IntVar(&x.shards, "shards", 0, "`number` of shards of the table (0: one for each group, up to the default of fixed tables)")
	f.IntVar(&x.rounds, "rounds", 2, "`number` of times that each side of a comparison is measured")
	f.DurationVar(&x.time, "time", 2*time.Second, "`duration` of one measurement")
	f.IntSliceVar(&x.callers, "callers", []int{64, 256}, "`numbers` of callers in the phase throughput")
	f.StringSliceVar(&x.phases, "phases", benchPhases, "`names` of the phases to run; puts needs --before")
	f.DurationVar(&x.lifetime, "lock-time", 9*time.Second, "`time` from a hostile part to its deadline; a shorter one raises the hostile rate")
	f.StringVar(&x.before, "before", "", "the `binary` with which to compare puts")
	f.StringVar(&x.profiles, "profiles", "", "`directory` for CPU profiles of the nodes, taken after each phase under the same load")
	return cmd
}

func (x *bankBench) check() error {
	switch {
	case slices.ContainsFunc(x.phases, func(p string) bool { return !slices.Contains(benchPhases, p) }):
		return fmt.Errorf("--phases must be among %v", benchPhases)
	case slices.Contains(x.phases, "puts") && x.before == "":
		return errors.New("the phase puts compares two binaries; name the other with --before")
	case x.rounds < 1 || x.time < time.Second:
		return errors.New("--rounds must be at least 1, and --time at least 1s")
	case x.lifetime < time.Second || x.lifetime > 9*time.Second:
		return errors.New("--lock-time must be from 1s to 9s")
	case slices.ContainsFunc(x.callers, func(n int) bool { return n < 1 || n > benchPairs/4 }):
		return fmt.Errorf("--callers must be from 1 to %d", benchPairs/4)
	}
	return checkNodes(x.nodes)
}

func (x *bankBench) run(ctx context.Context) (err error) {
	if slices.ContainsFunc(x.phases, func(p string) bool { return p != "puts" }) {
		err = x.on(ctx, setup{nodes: x.nodes}, func(c *testbed.Cluster) error { return x.transfers(ctx, c) })
	}
	if err != nil || !slices.Contains(x.phases, "puts") {
		return err
	}
	return x.on(ctx, setup{nodes: replicas}, func(this *testbed.Cluster) error {
		return x.on(ctx, setup{binary: x.before, nodes: replicas}, func(before *testbed.Cluster) error { return x.puts(ctx, this, before) })
	})
}

// measurement returns a figure of some work that lasts for about the given time.
type measurement func(time.Duration) (float64, error)

// compare returns the means of two measurements. Each goes first in half of the rounds, because
// the stores grow meanwhile. It profiles the first.
func (x *bankBench) compare(ctx context.Context, c *testbed.Cluster, name string, sides ...measurement) (means [2]float64, _ error) {
	var all [2][]float64
	for round := range x.rounds {
		for _, i := range []int{round % 2, 1 - round%2} {
			async.Sleep(ctx, benchRest)
			value, err := sides[i](x.time)
			if err != nil {
				return means, fmt.Errorf("%s: %w", name, err)
			}
			all[i], means[i] = append(all[i], value), means[i]+value/float64(x.rounds)
		}
	}
	if x.logf("%s: %.1f against %.1f", name, all[0], all[1]); x.profiles == "" {
		return means, nil
	}
	async.Sleep(ctx, benchRest)
	return means, profileDuring(ctx, c, x.profiles, name, func(d time.Duration) error {
		_, err := sides[0](d)
		return err
	})
}

func (x *bankBench) puts(ctx context.Context, this, before *testbed.Cluster) error {
	var rates []measurement
	for _, c := range []*testbed.Cluster{this, before} {
		if err := c.Up(ctx); err != nil {
			return err
		}
		conn, err := client.Open(client.Options{Dir: c.Dir, Timeout: patience})
		if err != nil {
			return err
		}
		defer conn.Close()
		rates = append(rates, func(d time.Duration) (float64, error) {
			began := time.Now()
			count, err := closedLoop(ctx, putCallers, func(int) bool { return time.Since(began) < d }, func(n int) error {
				return writePair(ctx, conn, kv.Put{Key: itemKey(n * 7919 % putKeys), Value: randomBytes(benchValue)}) // in no order
			})
			return float64(count) / time.Since(began).Seconds(), err
		})
	}
	m, err := x.compare(ctx, this, "puts", rates...)
	if err != nil {
		return err
	}
	return x.printf("puts callers=%d this_per_s=%.0f before_per_s=%.0f ratio=%.2f target_min=0.97", putCallers, m[0], m[1], m[0]/m[1])
}

func (x *bankBench) transfers(ctx context.Context, c *testbed.Cluster) error {
	if err := c.Up(ctx); err != nil {
		return err
	}
	b, err := createBank(ctx, c.Dir, client.TableLayout{Shards: cmp.Or(x.shards, min(x.nodes, client.DefaultShards)), RouteSeparator: "/"})
	if err != nil {
		return err
	}
	defer b.Close()
	across, within, err := newPairs(ctx, b)
	if err != nil {
		return err
	}
	if slices.Contains(x.phases, "latency") {
		m, err := x.compare(ctx, c, "latency", across.latency(ctx), within.latency(ctx))
		if err != nil {
			return err
		}
		if err := x.printf("latency nodes=%d two_groups_ms=%.2f one_route_ms=%.2f ratio=%.2f target_max=2.5", x.nodes, m[0], m[1], m[0]/m[1]); err != nil {
			return err
		}
	}
	if slices.Contains(x.phases, "throughput") {
		for _, callers := range x.callers {
			if err := x.throughput(ctx, c, across, within, callers); err != nil {
				return err
			}
		}
	}
	if slices.Contains(x.phases, "hostile") {
		if err := x.hostile(ctx, c, across.rate(ctx, hostileCallers)); err != nil {
			return err
		}
	}
	if shared := across.inOneGroup(); shared > 0 {
		x.logf("shards have moved, and %d of %d pairs of accounts have come to share a group", shared, benchPairs)
	}
	return nil
}

func (x *bankBench) throughput(ctx context.Context, c *testbed.Cluster, across, within accountPairs, callers int) error {
	m, err := x.compare(ctx, c, fmt.Sprint("throughput-", callers), across.rate(ctx, callers), within.rate(ctx, callers))
	if err != nil {
		return err
	}
	return x.printf("throughput callers=%d two_groups_per_s=%.0f one_route_per_s=%.0f ratio=%.2f target_min=0.3", callers, m[0], m[1], m[0]/m[1])
}

func (x *bankBench) hostile(ctx context.Context, c *testbed.Cluster, honest measurement) error {
	b, err := openBank(ctx, client.Options{Dir: hostileDir(c), Timeout: patience})
	if err != nil {
		return err
	}
	defer b.Close()
	f, err := model.NewForger(b.Client, hostileDir(c))
	if err != nil {
		return err
	}
	h, seconds := &hoarder{bankClient: b, Forger: f, lifetime: x.lifetime}, 0.0
	m, err := x.compare(ctx, c, "hostile", func(d time.Duration) (rate float64, err error) {
		err = h.during(ctx, func() error {
			began := time.Now()
			rate, err = honest(d)
			seconds += time.Since(began).Seconds()
			return err
		})
		return rate, err
	}, honest)
	if err != nil {
		return err
	}
	return x.printf("hostile callers=%d beside_per_s=%.0f alone_per_s=%.0f ratio=%.2f target_min=0.8 hostile_requests_per_s=%.0f renewals_per_s=%.0f shards=%d first_locks=%d",
		hostileCallers, m[0], m[1], m[0]/m[1], float64(h.requests.Load())/seconds, float64(h.accepted.Load())/seconds, len(b.table.Keyspaces()), h.first.Load()/h.starts)
}

// accountPair is two keys that only ever change together.
type accountPair struct {
	keys    [2][]byte
	version int64
}

// accountPairs are used in turn.
type accountPairs struct {
	bankClient
	idle chan *accountPair // the least recently used first
}

// newPairs creates pairs of accounts in two groups and in one route. Both use the same routes equally often.
func newPairs(ctx context.Context, c bankClient) (across, within accountPairs, _ error) {
	across, within = accountPairs{c, make(chan *accountPair, benchPairs)}, accountPairs{c, make(chan *accountPair, benchPairs)}
	if err := c.awaitUnlocked(ctx, honestKeys); err != nil { // the client finds the shards' groups
		return across, within, err
	}
	var puts []kv.Put
	key := func(route int, name string) []byte { return fmt.Appendf(nil, "%06d/%s", route, name) }
	add := func(to accountPairs, a, b []byte) {
		to.idle <- &accountPair{[2][]byte{a, b}, 1}
		puts = append(puts, kv.Put{Key: a, Value: randomBytes(benchValue)}, kv.Put{Key: b, Value: randomBytes(benchValue)})
	}
	for a := 0; len(across.idle) < benchPairs; a += 2 {
		if b := a + 1; model.GroupOf(c.table, key(a, "")) != model.GroupOf(c.table, key(b, "")) {
			add(across, key(a, "a"), key(b, "a"))
			add(across, key(b, "b"), key(a, "b"))
			add(within, key(a, "c"), key(a, "d"))
			add(within, key(b, "c"), key(b, "d"))
		} else if a > 100*benchPairs {
			return across, within, errors.New("the table's shards are in one group; use more nodes")
		}
	}
	return across, within, cmp.Or(c.table.PutAll(ctx, puts)...)
}

func (p accountPairs) transfer(ctx context.Context) error {
	pair := <-p.idle
	defer func() { p.idle <- pair }()
	var op kv.Txn
	for _, key := range pair.keys {
		op.Compares = append(op.Compares, kv.Compare{Interval: kv.Key(key), Target: kv.TargetVersion, Number: pair.version})
		op.Then = append(op.Then, kv.Put{Key: key, Value: randomBytes(benchValue)})
	}
	reply, _, err := p.table.Txn(ctx, op)
	if err == nil && !reply.Succeeded {
		err = fmt.Errorf("the accounts %s do not both have version %d", pair.keys, pair.version)
	}
	pair.version++
	return err
}

// inOneGroup counts the pairs whose accounts share a group. No transfer may be under way.
func (p accountPairs) inOneGroup() (count int) {
	for range benchPairs {
		pair := <-p.idle
		if p.idle <- pair; model.GroupOf(p.table, pair.keys[0]) == model.GroupOf(p.table, pair.keys[1]) {
			count++
		}
	}
	return count
}

// latency measures the median of one caller, in milliseconds.
func (p accountPairs) latency(ctx context.Context) measurement {
	return func(d time.Duration) (float64, error) {
		var all []time.Duration
		for end := time.Now().Add(d); time.Now().Before(end); {
			began := time.Now()
			if err := p.transfer(ctx); err != nil {
				return 0, err
			}
			all = append(all, time.Since(began))
		}
		slices.Sort(all)
		return all[len(all)/2].Seconds() * 1000, p.awaitUnlocked(ctx, honestKeys)
	}
}

// rate measures transfers per second. The replicas finish a transfer after its answer, so the
// time lasts until the last lock has ended.
func (p accountPairs) rate(ctx context.Context, callers int) measurement {
	return func(d time.Duration) (float64, error) {
		began := time.Now()
		count, err := closedLoop(ctx, callers, func(int) bool { return time.Since(began) < d }, func(int) error { return p.transfer(ctx) })
		err = cmp.Or(err, p.awaitUnlocked(ctx, honestKeys))
		return float64(count) / time.Since(began).Seconds(), err
	}
}
