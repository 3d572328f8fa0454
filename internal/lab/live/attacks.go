package live

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/proxy"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

// attack is one row of the table.
type attack struct {
	name     string
	gate     float64 // least share of the throughput that must be left
	proxies  bool
	exhausts bool          // it tries to use up what the nodes have, and must pass the checks of containment
	settle   time.Duration // until it is measured; 0: settle
	tool     begin         // what it needs that costs time by itself, also without it; nil: nothing
	// begin starts it and returns how to end it; nil: the attacker of that name does.
	begin begin
}

// begin starts something that lasts until end.
type begin func(ctx context.Context, c *testbed.Cluster) (end func(), err error)

const (
	settle      = time.Second
	viewTimeout = 500 * time.Millisecond
)

var attacks = []attack{
	{name: "crashed-backup", gate: 0.95, begin: func(ctx context.Context, c *testbed.Cluster) (func(), error) {
		id := someBackup(ctx, c)
		c.Kill(id)
		return func() { c.Start([]int{id}) }, nil
	}},
	{name: "stopped-backup", gate: 0.95, begin: func(ctx context.Context, c *testbed.Cluster) (func(), error) {
		p := c.Nodes[someBackup(ctx, c)].Run
		return func() { inject.Resume(p) }, inject.Pause(p)
	}},
	{name: "invalid-signatures", gate: 0.80},
	{name: "retransmission", gate: 0.80},
	{name: "junk", gate: 0.70},
	{name: "fetches", gate: 0.80},
	{name: "view-changes", gate: 0.95},
	{name: "slow-primary", gate: 0.50, proxies: true, settle: 10 * viewTimeout, begin: func(ctx context.Context, c *testbed.Cluster) (func(), error) {
		return inject.Hinder(waysFrom(c, max(0, c.Primary(ctx))), proxy.Fault{Delay: viewTimeout * 4 / 5}), nil
	}},
	{name: "slow-sync-primary", gate: 0.90, settle: 3 * viewTimeout, tool: slowSyncs(0), begin: slowSyncs(200 * time.Millisecond)},
	{name: "slow-link", gate: 0.90, proxies: true, begin: func(ctx context.Context, c *testbed.Cluster) (func(), error) {
		id := someBackup(ctx, c)
		var ways []*proxy.Way
		for from := range c.Links {
			ways = append(ways, waysBetween(c, from, id)...)
		}
		return inject.Hinder(ways, proxy.Fault{Rate: 64 << 10}), nil
	}},
	{name: "watches", gate: 0.85, settle: 3 * time.Second},
	{name: "slow-loris", gate: 0.95},
	{name: "neighbour", gate: 0.50}, // its share of two
	{name: "valid-flood", gate: 0.50},
	{name: "light-neighbour", gate: 0.80},
	{name: "handshakes", gate: 0.80, settle: 3 * time.Second},
	{name: "strangers", gate: 0.50, settle: 3 * time.Second, exhausts: true},
	{name: "connections", gate: 0.50, settle: 6 * time.Second, exhausts: true},
	{name: "sessions", gate: 0.50, settle: 10 * time.Second, exhausts: true}, // its share of two
}

// someBackup is a replica that is not primary.
func someBackup(ctx context.Context, c *testbed.Cluster) int {
	return (max(0, c.Primary(ctx)) + 2) % len(c.Nodes)
}

// waysBetween is how one node reaches another: on a connection that it made, or that the other
// did if that has the lower number.
func waysBetween(c *testbed.Cluster, from, to int) (ways []*proxy.Way) {
	if p := c.Links[from][to]; p != nil {
		ways = append(ways, &p.There)
	}
	if p := c.Links[to][from]; p != nil && to < from {
		ways = append(ways, &p.Back)
	}
	return ways
}

// waysFrom is how a node reaches the others. A cut there also ends what those with a lower
// number say to it, on the same connections.
func waysFrom(c *testbed.Cluster, id int) (ways []*proxy.Way) {
	for to := range c.Links {
		ways = append(ways, waysBetween(c, id, to)...)
	}
	return ways
}

// slowSyncs delays every data sync of the primary, with strace: that alone costs a
// third of the throughput, since it stops the process at each of its system calls.
func slowSyncs(by time.Duration) begin {
	return func(ctx context.Context, c *testbed.Cluster) (func(), error) {
		return delaySyncs(c.Nodes[max(0, c.Primary(ctx))], by)
	}
}

// delaySyncs delays every data sync of a node until end is called.
func delaySyncs(p *testbed.Node, by time.Duration) (end func(), err error) {
	cmd := exec.Command("strace", "-f", "-q", "-o", "/dev/null", "-e", "trace=fdatasync",
		"-e", fmt.Sprintf("inject=fdatasync:delay_exit=%d", by.Microseconds()), "-p", strconv.Itoa(p.Pid()))
	inject.Own(cmd)
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("%w; install strace", err)
	}
	return func() {
		cmd.Process.Signal(os.Interrupt) // it detaches
		cmd.Wait()
	}, nil
}

// trial measures attacks.
type trial struct {
	binary  string
	only    []string
	during  time.Duration
	pairs   int
	callers int
	folder  string // for profiles, empty: none
	out     io.Writer

	cpus  *cpuSplit
	c     *testbed.Cluster
	done  atomic.Int64 // operations of the honest client
	rival putCounter   // those of an attacker that writes
}

func attacksCmd() *cobra.Command {
	t := &trial{}
	cmd := &cobra.Command{
		Use:   "attacks",
		Short: "Measure throughput under attack",
		Long: `Attacks measures an honest client's put throughput, alternately with no attack (the
baseline) and under attack. The attacker runs on the last quarter of the CPUs, at
least one. The nodes and the honest client run on the others, in the baseline too.

  kept            throughput under attack, relative to the baseline
  gate            the target for that share; a miss does not affect the exit code
  at first        the share that is kept during the warm-up
  attacker's CPU  its CPU time, in percent of one CPU
  cost of a put   node and client CPU time per honest put, relative to the baseline
  all puts        puts of both clients under attack, relative to the baseline

The attacks strangers, connections and sessions try to exhaust nodes that have a memory
budget of 256 MiB. It is a violation if they cut an established link, shut out a client
at another address, or make a node exceed that budget.`,
		Example: "  tagma-live attacks --only junk --only fetches --during 4s --pairs 3",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			t.out = cmd.OutOrStdout()
			return t.run(cmd.Context())
		},
	}
	var names []string
	for _, a := range attacks {
		names = append(names, a.name)
	}
	f := cmd.Flags()
	f.StringVar(&t.binary, "tagma", "bin/tagma", "the `binary` to test")
	f.StringSliceVar(&t.only, "only", nil, "`NAME` of an attack; may be repeated: "+strings.Join(names, ", "))
	f.DurationVar(&t.during, "during", 4*time.Second, "`duration` of each measurement, after a warm-up of 1s (longer for some attacks)")
	f.IntVar(&t.pairs, "pairs", 2, "`number` of measurements of each kind")
	f.IntVar(&t.callers, "callers", 64, "`number` of concurrent honest callers")
	f.StringVar(&t.folder, "profiles", "", "`directory` for CPU profiles and metrics of the nodes under each attack")
	return cmd
}

func (t *trial) run(ctx context.Context) error {
	if t.pairs < 1 || t.callers < 1 || t.during <= 0 {
		return errors.New("--pairs, --callers and --during must be positive")
	}
	for _, name := range t.only {
		if !slices.ContainsFunc(attacks, func(a attack) bool { return a.name == name }) {
			return fmt.Errorf("no attack is called %q; see `tagma-live attacks --help`", name)
		}
	}
	var err error
	if t.cpus, err = splitCPUs(); err != nil {
		return err
	}
	fmt.Fprintf(t.out, "%v\n\n", t.cpus)
	fmt.Fprintln(t.out, "| Attack | kept | gate | at first | attacker's CPU | cost of a put | all puts | puts/s without |\n|---|---|---|---|---|---|---|---|")
	for i := range attacks {
		if len(t.only) > 0 && !slices.Contains(t.only, attacks[i].name) {
			continue
		}
		if err := t.measure(ctx, &attacks[i]); err != nil {
			return fmt.Errorf("%s: %w", attacks[i].name, err)
		}
	}
	return nil
}

// measure makes a row of the table, with a cluster of its own.
func (t *trial) measure(ctx context.Context, a *attack) error {
	return setup{binary: t.binary, nodes: 4, proxies: a.proxies}.run(ctx, func(c *testbed.Cluster) error {
		t.c = c
		if a.exhausts {
			c.Flags = append(c.Flags, fmt.Sprintf("--memory=%dMiB", containedMiB))
		}
		return t.compare(ctx, a)
	})
}

// compare alternates the load with and without the attack.
func (t *trial) compare(ctx context.Context, a *attack) error {
	if err := t.c.Start(t.c.All()); err != nil {
		return err
	}
	stop, err := t.load(ctx, t.c.Dir)
	if err != nil {
		return err
	}
	defer stop()
	contained := func(context.Context) error { return nil }
	if a.exhausts {
		w, err := establish(ctx, t.c)
		if err != nil {
			return err
		}
		defer w.close()
		contained = w.check
	}
	var plain, first, under speed
	var cpu float64
	for range t.pairs {
		if err := t.c.Votes(ctx, t.c.All()); err != nil {
			return err
		}
		end := func() {}
		if a.tool != nil {
			if end, err = a.tool(ctx, t.c); err != nil {
				return err
			}
		}
		async.Sleep(ctx, settle)
		plain.add(t.rate(ctx, t.during))
		end()
		endAttack, pid, err := t.begin(ctx, a)
		if err != nil {
			return err
		}
		calm := max(a.settle, settle)
		before := cpuSeconds(pid)
		profiled := t.profile(ctx, a.name, calm)
		first.add(t.rate(ctx, calm))
		under.add(t.rate(ctx, t.during))
		cpu += (cpuSeconds(pid) - before) / (t.during + calm).Seconds()
		if err := errors.Join(<-profiled, contained(ctx), endAttack(), t.c.Running()); err != nil {
			return err
		}
	}
	all := "–"
	if under.rival > 0 {
		all = fmt.Sprintf("%.2f", (under.puts+under.rival)/under.seconds/plain.rate())
	}
	fmt.Fprintf(t.out, "| %s | %.2f | %.2f | %.2f | %.0f %% | %.2f | %s | %.0f |\n",
		a.name, under.rate()/plain.rate(), a.gate, first.rate()/plain.rate(), 100*cpu/float64(t.pairs), under.cost()/plain.cost(), all, plain.rate())
	return ctx.Err()
}

// profile begins to write profiles of the nodes, if they are wanted.
func (t *trial) profile(ctx context.Context, name string, after time.Duration) <-chan error {
	done := make(chan error, 1)
	if t.folder == "" {
		done <- nil
		return done
	}
	go func() {
		async.Sleep(ctx, after)
		done <- saveProfiles(ctx, t.c, t.folder, name, t.during)
	}()
	return done
}

// begin starts an attack; pid is the attacker's, or 0.
func (t *trial) begin(ctx context.Context, a *attack) (end func() error, pid int, err error) {
	if a.begin != nil {
		undo, err := a.begin(ctx, t.c)
		return func() error { undo(); return nil }, 0, err
	}
	p, err := newHostile(a.name, t.c.Dir)
	if err != nil {
		return nil, 0, err
	}
	p.cmd.Stdout = &t.rival
	if err := t.cpus.startApart(p.cmd); err != nil {
		return nil, 0, err
	}
	return p.end, p.cmd.Process.Pid, nil
}

// load lets honest callers put until stop.
func (t *trial) load(ctx context.Context, dir string) (stop func(), err error) {
	c, err := client.Open(client.Options{Dir: dir, Timeout: opTime})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var callers sync.WaitGroup
	for caller := range t.callers {
		callers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				if _, _, err := c.Put(ctx, kv.Put{Key: fmt.Appendf(nil, "k%d/%d", caller, n%100), Value: make([]byte, 128)}); err == nil {
					t.done.Add(1)
				}
			}
		})
	}
	return func() { cancel(); callers.Wait(); c.Close() }, nil
}

// speed is what was done in some time, and the CPU time that it took.
type speed struct{ puts, rival, seconds, cpu float64 }

func (s *speed) add(x speed) {
	s.puts, s.rival, s.seconds, s.cpu = s.puts+x.puts, s.rival+x.rival, s.seconds+x.seconds, s.cpu+x.cpu
}

func (s *speed) rate() float64 { return s.puts / s.seconds }
func (s *speed) cost() float64 { return s.cpu / s.puts }

// rate measures the honest client for some time.
func (t *trial) rate(ctx context.Context, during time.Duration) speed {
	began, before := time.Now(), t.sum()
	async.Sleep(ctx, during)
	x := t.sum()
	return speed{x.puts - before.puts, x.rival - before.rival, time.Since(began).Seconds(), x.cpu - before.cpu}
}

// sum is what was done until now by the nodes that run, and this process.
func (t *trial) sum() speed {
	s := speed{puts: float64(t.done.Load()), rival: float64(t.rival.Load()), cpu: cpuSeconds(os.Getpid())}
	for _, p := range t.c.Nodes {
		if !p.Ended() {
			s.cpu += cpuSeconds(p.Pid())
		}
	}
	return s
}

// hostile is a running attacker.
type hostile struct{ cmd *exec.Cmd }

// putsPerByte is how many puts an attacker reports with each byte of its standard output.
const putsPerByte = 100

// putCounter counts the puts that attackers report.
type putCounter struct{ atomic.Int64 }

func (t *putCounter) Write(p []byte) (int, error) {
	t.Add(int64(len(p)) * putsPerByte)
	return len(p), nil
}

func attackerProcess(name, dir string, flags ...string) (*hostile, error) {
	h, err := newHostile(name, dir, flags...)
	if err != nil {
		return nil, err
	}
	return h, h.cmd.Start()
}

func newHostile(name, dir string, flags ...string) (*hostile, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, append([]string{"attacker", name, dir}, flags...)...)
	cmd.Stderr = os.Stderr
	inject.Own(cmd)
	return &hostile{cmd}, nil
}

// end fails if the attacker has ended by itself, because its absence was measured then.
func (h *hostile) end() error {
	h.cmd.Process.Kill()
	h.cmd.Wait()
	if h.cmd.ProcessState.Exited() {
		return fmt.Errorf("the attacker ended before the measurement did, with %v", h.cmd.ProcessState)
	}
	return nil
}

// cpuSeconds is the CPU time of a process so far, 0 if there is none.
func cpuSeconds(pid int) float64 {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, rest, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(rest)
	if err != nil || len(fields) < 13 {
		return 0
	}
	user, err1 := strconv.ParseFloat(fields[11], 64)
	system, err2 := strconv.ParseFloat(fields[12], 64)
	if errors.Join(err1, err2) != nil {
		return 0
	}
	return (user + system) / 100 // ticks of /proc, fixed on Linux
}
