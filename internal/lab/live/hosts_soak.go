package live

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/netns"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

const (
	soakLoss   = 0.01
	soakPause  = 7 * time.Second // between two faults
	healedMbit = 100
)

var soakRates = []int{10, 20, 50, 100, 1000} // Mbit/s

// networkSoak runs a checked load while links, nodes and placement keep changing.
type networkSoak struct {
	*hosts
	nodes        int
	time, period time.Duration
	seed         uint64
}

func networkSoakCmd(h *hosts) *cobra.Command {
	n := &networkSoak{hosts: h}
	cmd := &cobra.Command{
		Use:   "soak",
		Short: "Check histories and watches under changing bandwidth, loss, cuts, kills, moves and a liar",
		Long: `Soak runs groups of four on twelve hosts, one of which lies. Every host loses 1% of the
packets that reach it. Every 15 seconds each link gets a new rate from 10 to 1,000 Mbit/s,
and a node is killed, or hosts stop hearing it, for 8 seconds. The keyspaces that the
clients use move between groups all the time.

It requires that every history is linearizable, that no acknowledged write is lost, that
watches have no gap, and that all replicas but the liar's are healthy within a minute of
the last fault. It logs each fault to standard error.`,
		Example: "  tagma-live hosts soak\n  tagma-live hosts soak --time 3m --seed 7",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := n.check(); err != nil {
				return err
			}
			for n.seed == 0 {
				n.seed = uint64(rand.Uint32())
			}
			return n.on(cmd.Context(), n.nodes, 1, []string{"--group-size", fmt.Sprint(replicas)}, func(s *site) error {
				return n.run(cmd.Context(), &faults{site: s, reporter: newReporter(cmd), random: rand.New(rand.NewPCG(n.seed, 0))})
			})
		},
	}
	f := cmd.Flags()
	f.IntVar(&n.nodes, "nodes", 12, "`number` of nodes")
	f.DurationVar(&n.time, "time", 30*time.Minute, "`duration` of the faults")
	f.DurationVar(&n.period, "period", 200*time.Millisecond, "`time` between the calls of each of the 14 callers")
	f.Uint64Var(&n.seed, "seed", 0, "`number` that chooses the rates and faults, but not their timing (0: random)")
	return cmd
}

func (n *networkSoak) check() error {
	switch {
	case n.nodes < 2*replicas || n.nodes >= netns.MaxHosts:
		return fmt.Errorf("--nodes must be from %d to %d", 2*replicas, netns.MaxHosts-1)
	case n.time < 2*(faultTime+soakPause) || n.period < 0:
		return fmt.Errorf("--time must be at least %v, for one fault of each kind, and --period must not be negative", 2*(faultTime+soakPause))
	}
	return nil
}

// soakRow is the result.
type soakRow struct {
	Seed         uint64 `json:"seed"`
	Seconds      figure `json:"seconds"`
	Kills        int    `json:"kills"`
	Cuts         int    `json:"cuts"`
	Moves        int    `json:"moves"`
	Acknowledged int    `json:"acknowledged"`
	Unknown      int    `json:"unknown"`
	Histories    int    `json:"histories"`
	Revisions    int64  `json:"watched_revisions"`
	Recovery     figure `json:"healthy_after_s"`
	MemoryMiB    int    `json:"memory_mib"`

	LoadAverage figure   `json:"load_average"`
	Violated    findings `json:"violated,omitempty"`
}

func (r *soakRow) judge(found checkedReport, unhealthy error) {
	r.Acknowledged, r.Unknown, r.Histories, r.Revisions = found.Acknowledged, found.Unknown, found.Histories, found.Revisions
	r.Violated.unless(found.Violation == "", "%s", found.Violation)
	r.Violated.unless(found.Undecided == 0, "%d histories were not decided in time", found.Undecided)
	r.Violated.unless(unhealthy == nil, "not healthy within %v of the last fault: %v", testbed.RecoveryTime, unhealthy)
	r.Violated.unless(r.Acknowledged > 0, "no write was acknowledged")
	r.Violated.unless(r.Histories > 0, "no history was checked")
	r.Violated.unless(r.Moves > 0, "no move finished")
}

func (n *networkSoak) run(ctx context.Context, f *faults) error {
	r := soakRow{Seed: n.seed}
	if err := f.startLiar(ctx); err != nil {
		return err
	}
	load, err := startWorker(ctx, f.clients[0], job{Checked: &checked{Dir: f.Dir, Period: n.period}})
	if err != nil {
		return err
	}
	defer load.close()
	load.next()
	moving, stop := context.WithCancel(ctx)
	var mover sync.WaitGroup
	mover.Go(func() { r.Moves = f.keepMoving(moving) })
	began := time.Now()
	r.Kills, r.Cuts, err = f.inflict(ctx, n.time)
	r.Seconds, r.LoadAverage = figure(time.Since(began).Seconds()), loadAverage()
	stop()
	mover.Wait()
	if err != nil {
		return err
	}
	healed := time.Now()
	unhealthy := f.AwaitHealth(ctx, f.liar)
	r.Recovery = figure(time.Since(healed).Seconds())
	load.next()
	found, err := report[checkedReport](load)
	if err != nil {
		return err
	}
	r.judge(found, unhealthy)
	r.MemoryMiB, err = peakMemoryMiB(f.Cluster)
	return errors.Join(r.Violated.of(f.Cluster, fmt.Sprint("seed ", n.seed)), err, printRow(n.hosts, r))
}

// faults does to a site what the soak describes.
type faults struct {
	*site
	reporter
	random *rand.Rand
	liar   int
}

// startLiar restarts a replica of the histories' keyspace as a liar.
func (f *faults) startLiar(ctx context.Context) error {
	keyspace := checkedKeyspaces[1]
	for _, args := range [][]string{{"put", "k", "v"}, {"del", "k"}} { // so that it exists, and is empty
		if _, err := f.Tagma(ctx, nil, append(args, "--keyspace", keyspace, "--timeout", "1m")...); err != nil {
			return err
		}
	}
	home, err := testbed.Query[testbed.Placement](ctx, f.Cluster, "keyspace", "describe", keyspace)
	if err != nil {
		return err
	}
	if _, err := f.Tagma(ctx, nil, "config", "set", "remove-liars", "off", "--timeout", "1m"); err != nil { // it must keep its seats
		return err
	}
	f.liar = home.Nodes[f.random.IntN(len(home.Nodes))]
	f.Nodes[f.liar].Misbehave("lie")
	f.logf("node %d lies", f.liar)
	return f.Restart(ctx, f.liar, 0)
}

// inflict alternates kills and cuts, and then leaves the network sound.
func (f *faults) inflict(ctx context.Context, d time.Duration) (kills, cuts int, err error) {
	err = f.net.SetLoss(soakLoss)
	for end := time.Now().Add(d); err == nil && time.Now().Before(end); {
		var rates []int
		for host := range f.net.Hosts {
			rates = append(rates, soakRates[f.random.IntN(len(soakRates))])
			err = errors.Join(err, f.setRate(host, rates[host]))
		}
		f.logf("rates in Mbit/s: %v", rates)
		async.Sleep(ctx, soakPause)
		if err = errors.Join(err, ctx.Err(), f.Running()); err != nil {
			break
		}
		if id := f.random.IntN(len(f.Nodes)); kills == cuts {
			f.logf("node %d is killed", id)
			kills, err = kills+1, f.Restart(ctx, id, faultTime)
		} else {
			cuts, err = cuts+1, f.cut(ctx, id)
		}
	}
	f.logf("the faults end")
	return kills, cuts, errors.Join(err, f.net.SetLoss(0), f.setRates(healedMbit))
}

// cut makes some hosts, which may include the clients', drop the packets of a node.
func (f *faults) cut(ctx context.Context, id int) (err error) {
	deaf := slices.DeleteFunc(f.random.Perm(len(f.net.Hosts)), func(host int) bool { return host == id })
	deaf = deaf[:1+f.random.IntN(len(deaf))]
	f.logf("hosts %v do not hear node %d", deaf, id)
	for _, host := range deaf {
		err = errors.Join(err, f.net.Hosts[host].CutFrom(f.Nodes[id].Host))
	}
	async.Sleep(ctx, faultTime)
	for _, host := range deaf {
		err = errors.Join(err, f.net.Hosts[host].CutFrom())
	}
	return err
}

// keepMoving moves the keyspaces in turn until ctx ends, and returns how many moves finished.
func (f *faults) keepMoving(ctx context.Context) (moves int) {
	for i := 0; async.Sleep(ctx, soakPause); i++ {
		keyspace := checkedKeyspaces[i%len(checkedKeyspaces)]
		if err := f.Move(ctx, keyspace, f.logf); err == nil {
			moves++
		} else if ctx.Err() == nil { // a fault may be in the way
			f.logf("moving %s failed: %v", keyspace, err)
		}
	}
	return moves
}
