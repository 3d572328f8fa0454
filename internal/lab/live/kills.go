package live

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// Moments at which a replica is killed.
const (
	anyMoment    = "any moment"
	inViewChange = "view change"
	inTransfer   = "state transfer"
	inFlush      = "flush"
	badSync      = "failing sync" // nobody kills it: it has to stop by itself
)

// transferBytes is more than what others keep of the log for one that is behind.
const transferBytes = 24 << 20

// killsReport counts what a campaign did and found.
type killsReport struct {
	Single         int           `json:"single_cycles"`
	All            int           `json:"all_cycles"`
	Kills          int           `json:"kills"`
	InViewChange   int           `json:"in_view_change"`
	InTransfer     int           `json:"in_transfer"`
	InFlush        int           `json:"in_flush"`
	BadSyncs       int           `json:"failing_syncs"`
	Acknowledged   int           `json:"acknowledged"`
	Unknown        int           `json:"unknown"`
	Lost           int           `json:"lost"`
	Duplicates     int           `json:"duplicates"`
	Wrong          int           `json:"wrong"`
	Histories      int64         `json:"histories"`
	Steps          int64         `json:"steps"`
	Undecided      int64         `json:"undecided"`
	SlowestMillis  int64         `json:"slowest_return_ms"` // from a start to the first vote
	MeanMillis     int64         `json:"mean_return_ms"`
	Seconds        float64       `json:"seconds"`
	last, returned time.Duration // from a start to the first vote: the last, and all together
}

func killsCmd() *cobra.Command {
	k := &kills{}
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "kills",
		Short: "Repeatedly kill -9 one or all replicas under load",
		Long: `Kills runs a cluster under load and sends SIGKILL to one or all replicas. A cycle
ends when every killed replica votes again. Some kills are timed to interrupt a view
change, a state transfer or a flush. It verifies that no acknowledged write is lost
and checks every client history.`,
		Example: "  tagma-live kills --single 200 --all 50",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			k.progress = cmd.ErrOrStderr()
			err := k.run(cmd.Context())
			var bad *testbed.Violation
			if err != nil && !errors.As(err, &bad) {
				return err
			}
			if asJSON {
				return errors.Join(json.NewEncoder(cmd.OutOrStdout()).Encode(k.killsReport), err)
			}
			fmt.Fprintln(cmd.OutOrStdout(), &k.killsReport)
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&k.binary, "tagma", "bin/tagma", "the `binary` to test")
	f.StringVar(&k.dir, "dir", "", "new `directory` for the cluster, kept (default: a temporary one, kept after a violation)")
	f.IntVar(&k.nodes, "nodes", 4, "`number` of nodes")
	f.IntVar(&k.single, "single", 40, "`cycles` that kill one replica")
	f.IntVar(&k.all, "all", 10, "`cycles` that kill all replicas")
	f.DurationVar(&k.limit, "limit", time.Hour, "`time` after which no further cycle begins")
	f.DurationVar(&k.period, "period", 0, "`interval` between operations for each of the 14 callers (0: no pause)")
	f.BoolVar(&asJSON, "json", false, "print the result as JSON")
	return cmd
}

// kills is one campaign.
type kills struct {
	binary, dir        string
	nodes, single, all int
	period, limit      time.Duration
	progress           io.Writer

	c *testbed.Cluster
	l *load
	killsReport
}

func (r *killsReport) String() string {
	return fmt.Sprintf("%d cycles of one replica, %d of all; %d kills, of them %d in a view change, %d in a state transfer, %d in a flush; %d stopped after a failed sync\n"+
		"%d writes acknowledged, %d of unknown outcome; %d lost, %d done twice, %d wrong\n"+
		"%d histories of %d operations, %d undecided; a killed replica votes after %d ms, at most %d; %.0f s",
		r.Single, r.All, r.Kills, r.InViewChange, r.InTransfer, r.InFlush, r.BadSyncs, r.Acknowledged, r.Unknown, r.Lost, r.Duplicates, r.Wrong,
		r.Histories, r.Steps, r.Undecided, r.MeanMillis, r.SlowestMillis, r.Seconds)
}

// run does all cycles and the last reckoning.
func (k *kills) run(ctx context.Context) error {
	// A crash loses no log: who says so ends, and may not come back as a newcomer.
	s := setup{binary: k.binary, dir: k.dir, nodes: k.nodes, proxies: true, flags: []string{"--renewal=false"}}
	return s.run(ctx, func(c *testbed.Cluster) error { return k.runOn(ctx, c) })
}

func (k *kills) runOn(ctx context.Context, c *testbed.Cluster) (err error) {
	began := time.Now()
	k.c = c
	if err := k.c.Start(k.c.All()); err != nil {
		return err
	}
	if k.l, err = startLoad(ctx, c.Dir, "", 0, k.period); err != nil {
		return err
	}
	defer k.l.close()
	if err = k.c.Votes(ctx, k.c.All()); err == nil {
		err = k.cycles(ctx)
	}
	if err == nil {
		err = k.reckon(ctx)
	}
	k.Histories, k.Steps, k.Undecided = k.l.histories.Load(), k.l.steps.Load(), k.l.undecided.Load()
	k.Seconds = time.Since(began).Seconds()
	return err
}

// moments are those of single cycles, in turn.
var moments = []string{anyMoment, inViewChange, anyMoment, anyMoment, inTransfer, inViewChange, anyMoment, inFlush, anyMoment, inViewChange, badSync}

func (k *kills) cycles(ctx context.Context) error {
	for began := time.Now(); (k.Single < k.single || k.All < k.all) && time.Since(began) < k.limit; {
		from := k.l.ledger.ends()
		what := "all"
		var err error
		if k.All*k.single < k.Single*k.all || k.Single == k.single {
			k.All++
			err = k.killAll(ctx)
		} else {
			what = moments[k.Single%len(moments)]
			k.Single++
			err = k.killOne(ctx, what)
		}
		if err == nil {
			_, err = k.l.check(ctx, from)
		}
		if err != nil {
			return fmt.Errorf("cycle %d, %s: %w", k.Single+k.All, what, err)
		}
		fmt.Fprintf(k.progress, "cycle %d of %d, %s: votes after %d ms\n", k.Single+k.All, k.single+k.all, what, k.last.Milliseconds())
	}
	return nil
}

// killAll ends all replicas at once, at any moment.
func (k *kills) killAll(ctx context.Context) error {
	async.Sleep(ctx, time.Duration(rand.IntN(1000))*time.Millisecond)
	k.kill(k.c.All()...)
	return k.back(ctx, k.c.All())
}

// killOne ends one replica at the given moment, and another if that takes it.
func (k *kills) killOne(ctx context.Context, moment string) error {
	victim := rand.IntN(k.nodes)
	dead := []int{victim}
	var err error
	switch moment {
	case anyMoment:
		async.Sleep(ctx, time.Duration(rand.IntN(1000))*time.Millisecond)
	case inViewChange:
		primary := max(0, k.c.Primary(ctx))
		victim = (primary + 1 + rand.IntN(k.nodes-1)) % k.nodes
		dead = []int{primary, victim}
		k.kill(primary)
		k.when(ctx, victim, func(in testbed.Phases) bool { return in.ViewChange })
	case inTransfer:
		k.kill(victim)
		if err = k.l.bulk(ctx, func(written int) bool { return written >= transferBytes }); err == nil {
			err = k.c.Start(dead)
		}
		k.when(ctx, victim, func(in testbed.Phases) bool { return in.Transfer })
		async.Sleep(ctx, time.Duration(rand.IntN(200))*time.Millisecond)
	case inFlush:
		watch, done := context.WithCancel(ctx)
		go func() {
			defer done()
			k.when(watch, victim, func(in testbed.Phases) bool { return in.Flush })
			k.kill(victim)
		}()
		err = k.l.bulk(ctx, func(int) bool { return watch.Err() != nil })
		<-watch.Done()
		if err == nil {
			err = k.l.compact(ctx)
		}
	case badSync:
		k.kill(victim)
		err = k.failSync(ctx, victim)
	}
	k.kill(victim)
	if err != nil {
		return err
	}
	return k.back(ctx, dead)
}

// failSync runs a replica whose syncs fail from some moment on, with strace: it
// must end, since what it then says may not be on the disk. The failure of a store's
// sync would end it too, so its WAL must also not be synced after the first failure.
func (k *kills) failSync(ctx context.Context, id int) error {
	calls, trace := "fdatasync,fsync", filepath.Join(k.c.Dir, fmt.Sprint("failed-syncs-", k.Single))
	if err := k.c.Start([]int{id}, "strace", "-f", "-q", "-y", "-Z", "-o", trace, "-e", "trace="+calls,
		"-e", fmt.Sprintf("inject=%s:error=EIO:when=%d+", calls, 2+rand.IntN(100))); err != nil {
		return fmt.Errorf("%w; install strace", err)
	}
	for began := time.Now(); async.Sleep(ctx, 100*time.Millisecond); {
		ended := k.c.Nodes[id].Ended()
		failed, err := os.ReadFile(trace)
		if err != nil && ended {
			return fmt.Errorf("strace has not run node %d: %s", id, testbed.LastLine(k.c.Nodes[id].Log()))
		}
		overdue := !ended && time.Since(began) > patience
		if bytes.Count(failed, []byte(".segment>")) > 1 || overdue {
			return k.c.Require(false, "node %d goes on after a failed sync: %s", id, testbed.LastLine(k.c.Nodes[id].Log()))
		}
		if ended {
			k.BadSyncs++
			return nil
		}
	}
	return ctx.Err()
}

// when waits until a replica is in the middle of something, for half a minute at
// most: the kill then falls where it falls, and is counted as what it was.
func (k *kills) when(ctx context.Context, id int, in func(testbed.Phases) bool) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for !in(k.c.Nodes[id].Within()) && !k.c.Nodes[id].Ended() && async.Sleep(ctx, time.Millisecond) {
	}
}

// kill ends replicas that run, at once, and counts what each was in the middle of.
func (k *kills) kill(ids ...int) {
	for _, p := range k.c.Kill(ids...) {
		k.Kills++
		in := p.Within()
		if in.ViewChange {
			k.InViewChange++
		}
		if in.Transfer {
			k.InTransfer++
		}
		if in.Flush {
			k.InFlush++
		}
	}
}

// back starts the dead and waits until they vote.
func (k *kills) back(ctx context.Context, dead []int) error {
	async.Sleep(ctx, time.Duration(rand.IntN(300))*time.Millisecond)
	began := time.Now()
	if err := k.c.Start(dead); err != nil {
		return err
	}
	if err := k.c.Votes(ctx, dead); err != nil {
		return err
	}
	k.last = time.Since(began)
	k.returned += k.last
	k.SlowestMillis = max(k.SlowestMillis, k.last.Milliseconds())
	k.MeanMillis = k.returned.Milliseconds() / int64(k.Single+k.All)
	return nil
}

// reckon ends the load and looks for all that was ever acknowledged.
func (k *kills) reckon(ctx context.Context) error {
	k.l.end()
	b, err := k.l.check(ctx, make([]int, ledgerWriters))
	k.Acknowledged, k.Unknown, k.Lost, k.Duplicates, k.Wrong = b.Acknowledged, b.Unknown, b.Lost, b.Duplicates, b.Wrong
	if err != nil {
		return err
	}
	return k.c.Accused(ctx)
}
