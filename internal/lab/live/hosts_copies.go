package live

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

const (
	copyNodes       = 8
	copyValue       = 8 << 10
	minTransfer     = 20 << 20 // a replica that has missed less replays it from the others' archives
	copied          = "copied" // the keyspace
	targetLinkShare = 0.5      // of a move in an idle cluster
)

// condition is what makes copying hard.
type condition struct {
	name     string
	mbit     int  // 0: no limit
	busy     bool // other processes use all CPUs
	idle     bool // there are no clients
	onlyMove bool
	scale    int // of the size, so that a fast copy is not mostly fixed costs
}

var conditions = []condition{
	{name: "slow", mbit: 20, scale: 1},
	{name: "busy", busy: true, scale: 1},
	{name: "fast", mbit: targetSmallMbit, onlyMove: true, scale: 4},
	{name: "idle", mbit: targetSmallMbit, onlyMove: true, scale: 4, idle: true},
}

// copyKind prepares a copy on links without a limit, and returns the copy itself.
type copyKind struct {
	name    string
	prepare func(*copying, context.Context) (func(context.Context) error, error)
}

var copyKinds = []copyKind{{"move", (*copying).move}, {"backup", (*copying).backup}, {"drain", (*copying).drain}, {"transfer", (*copying).transfer}}

// copies checks that background copies finish when bandwidth or CPU time is short.
type copies struct {
	*hosts
	conditions, kinds []string
	mib, fastMbit     int
	limit             time.Duration
}

func copiesCmd(h *hosts) *cobra.Command {
	c := &copies{hosts: h}
	cmd := &cobra.Command{
		Use:   "copies",
		Short: "Run a move, a backup, a drain and a state transfer on slow links and busy CPUs",
		Long: `Copies fills a keyspace on eight nodes, and has it copied in each way while a client
writes to another keyspace in every group. The conditions are:

  slow  links of 20 Mbit/s
  busy  no link limit, beside two processes that each use all CPUs
  fast  links of 100 Mbit/s; only a move, of four times the size
  idle  the same without the client

It requires that each copy finishes, that the keyspace is unchanged, and that none of
the client's calls fails. The targets are a p99 of 250 ms for those calls under "fast",
and half of the link's rate for the move under "idle", from the command's start until
the source has deleted its copy. All nodes share this machine's CPUs. If node_cpus is
close to their number, they limit the copy and the links do not; lower --fast-mbit then.
Below about 40 Mbit/s a move sends one page at a time, and reaches at most a third.`,
		Example: "  tagma-live hosts copies\n  tagma-live hosts copies --conditions slow --copies move,drain --mib 64",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return c.run(cmd.Context()) },
	}
	f := cmd.Flags()
	f.StringSliceVar(&c.conditions, "conditions", []string{"slow", "busy", "fast", "idle"}, "`names` of the conditions")
	f.StringSliceVar(&c.kinds, "copies", []string{"move", "backup", "drain", "transfer"}, "`kinds` of copies")
	f.IntVar(&c.mib, "mib", 16, "`size` of the keyspace in MiB; a state transfer has at least 20")
	f.IntVar(&c.fastMbit, "fast-mbit", targetSmallMbit, "`rate` of the links under \"fast\" and \"idle\", in Mbit/s")
	f.DurationVar(&c.limit, "limit", 5*time.Minute, "`duration` within which each copy must finish")
	return cmd
}

func (c *copies) check() error {
	for _, name := range c.conditions {
		if !slices.ContainsFunc(conditions, func(x condition) bool { return x.name == name }) {
			return fmt.Errorf("unknown condition %q; choose slow, busy, fast or idle", name)
		}
	}
	for _, name := range c.kinds {
		if !slices.ContainsFunc(copyKinds, func(x copyKind) bool { return x.name == name }) {
			return fmt.Errorf("unknown copy %q; choose move, backup, drain or transfer", name)
		}
	}
	if c.mib < 1 || c.fastMbit < 1 || c.limit <= 0 {
		return errors.New("--mib, --fast-mbit and --limit must be positive")
	}
	if !slices.ContainsFunc(conditions, func(x condition) bool { return len(c.under(x)) > 0 }) {
		return errors.New("--conditions and --copies select nothing; fast and idle have only a move")
	}
	return nil
}

// under returns the selected copies of a condition.
func (c *copies) under(x condition) []copyKind {
	return slices.DeleteFunc(slices.Clone(copyKinds), func(k copyKind) bool {
		return !slices.Contains(c.conditions, x.name) || !slices.Contains(c.kinds, k.name) || x.onlyMove && k.name != "move"
	})
}

func (c *copies) run(ctx context.Context) (violations error) {
	if err := c.check(); err != nil {
		return err
	}
	for _, x := range conditions {
		if len(c.under(x)) == 0 {
			continue
		}
		if x.mbit == targetSmallMbit {
			x.mbit = c.fastMbit
		}
		err := c.on(ctx, copyNodes, 2, []string{"--group-size", fmt.Sprint(replicas), "--set", "rebalance=off"}, func(s *site) error {
			return (&copying{site: s, condition: x, bytes: x.scale * c.mib << 20}).all(ctx, c)
		})
		if _, bad := errors.AsType[*testbed.Violation](err); err != nil && !bad {
			return errors.Join(violations, err)
		}
		violations = errors.Join(violations, err)
	}
	return violations
}

// copying is the cluster of one condition.
type copying struct {
	*site
	condition
	bytes  int      // of the keyspace
	served []string // another keyspace in each group
	digest [sha256.Size]byte
}

// copyRow is one measurement.
type copyRow struct {
	Condition    string `json:"condition"`
	Copy         string `json:"copy"`
	MiB          int    `json:"mib"`
	Finished     bool   `json:"finished"`
	Seconds      figure `json:"seconds"`
	SentMiB      figure `json:"sent_mib"`
	LinkShare    figure `json:"link_share"` // the keyspace's size, against what one link carries in that time
	NodeCPUs     figure `json:"node_cpus"`  // that all nodes together kept busy, on average
	ViewTimeouts int    `json:"view_timeouts"`
	Served       int    `json:"small_done"`
	Failed       int    `json:"small_failed"`
	SmallP99     figure `json:"small_p99_ms"`

	Began       string   `json:"began"`
	LoadAverage figure   `json:"load_average"`
	Missed      findings `json:"missed,omitempty"`
	Violated    findings `json:"violated,omitempty"`
}

func (r *copyRow) judge(x condition, unfinished error, beside tally) {
	r.Finished, r.Served, r.Failed, r.SmallP99 = unfinished == nil, beside.Done, beside.failed(), figure(beside.P99Millis)
	r.Violated.unless(r.Finished, "it did not finish: %v", unfinished)
	r.Violated.unless(r.Failed == 0, "%d calls to other keyspaces failed: %s", r.Failed, beside.Failure)
	r.Violated.unless(x.idle || r.Served > 0, "no other keyspace was served")
	r.Missed.unless(!x.idle || r.LinkShare >= targetLinkShare, "link_share")
	r.Missed.unless(x.mbit < targetSmallMbit || r.SmallP99 <= targetSmallMs, "small_p99_ms")
}

func (c *copying) all(ctx context.Context, settings *copies) (violations error) {
	err := c.fill(ctx)
	if err == nil {
		c.served, err = c.keyspacePerGroup(ctx)
	}
	if err != nil {
		return err
	}
	for _, kind := range settings.under(c.condition) {
		subject := fmt.Sprintf("%s under %q", kind.name, c.name)
		row, err := c.measure(ctx, kind, settings.limit)
		if err == nil && row.Finished {
			var digest [sha256.Size]byte
			digest, err = c.dump(ctx)
			row.Violated.unless(err != nil || digest == c.digest, "the keyspace changed")
		}
		if err != nil {
			return errors.Join(violations, fmt.Errorf("%s: %w", subject, err))
		}
		violations = errors.Join(violations, row.Violated.of(c.Cluster, subject))
		if err := printRow(settings.hosts, row); err != nil || !row.Finished {
			return errors.Join(violations, err)
		}
	}
	return violations
}

// fill writes, or overwrites, all keys of the keyspace.
func (c *copying) fill(ctx context.Context) error {
	w, err := startWorker(ctx, c.clients[0], job{Puts: &puts{Dir: c.Dir, Keyspaces: []string{copied}, Prefix: "k/", Value: copyValue,
		Timeout: patience, Callers: 24, Count: c.bytes / copyValue}})
	if err != nil {
		return err
	}
	defer w.close()
	t, err := stepAll[tally]([]*worker{w})
	if err == nil && t.failed() > 0 {
		err = fmt.Errorf("filling the keyspace: %s", t.Failure)
	}
	if err == nil {
		c.digest, err = c.dump(ctx)
	}
	return err
}

func (c *copying) dump(ctx context.Context) ([sha256.Size]byte, error) {
	out, err := c.Tagma(ctx, nil, "dump", "--keyspace", copied, "--timeout", "1m")
	return sha256.Sum256(out), err
}

// keyspacePerGroup creates many keyspaces, and returns one of each group that got any.
func (s *site) keyspacePerGroup(ctx context.Context) (names []string, err error) {
	var candidates []string
	for i := range 8 * len(s.Nodes) {
		candidates = append(candidates, fmt.Sprint("served-", i))
	}
	w, err := s.smallPuts(ctx, 1, patience, candidates...) // it writes to each before its first step
	if err != nil {
		return nil, err
	}
	w.close()
	type entry struct {
		Name  string
		Group int
	}
	list, err := testbed.Query[struct{ Keyspaces []entry }](ctx, s.Cluster, "keyspace", "ls")
	found := map[int]bool{}
	for _, k := range list.Keyspaces {
		if slices.Contains(candidates, k.Name) && !found[k.Group] {
			found[k.Group], names = true, append(names, k.Name)
		}
	}
	if err == nil && len(names) == 0 {
		err = errors.New("tagma keyspace ls lists none of the keyspaces that were written")
	}
	return names, err
}

func (c *copying) measure(ctx context.Context, kind copyKind, limit time.Duration) (r copyRow, err error) {
	copyIt, err := kind.prepare(c, ctx)
	if err != nil {
		return r, err
	}
	r = copyRow{Condition: c.name, Copy: kind.name, MiB: c.bytes >> 20}
	var beside []*worker
	if !c.idle {
		small, err := c.smallPuts(ctx, 10, client.DefaultTimeout, c.served...)
		if err != nil {
			return r, err
		}
		defer small.close()
		beside = append(beside, small)
	}
	timeouts := countViewTimeouts(ctx, c.Cluster)
	relieve, err := c.impose()
	defer func() { err = errors.Join(err, relieve()) }()
	if err != nil {
		return r, err
	}
	before, noBefore := c.net.Sent()
	for _, w := range beside {
		w.next()
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	began, cpu := time.Now(), nodeCPUSeconds(c.Cluster)
	r.Began = logTime(began)
	unfinished := copyIt(limited)
	r.Seconds, r.LoadAverage = figure(time.Since(began).Seconds()), loadAverage()
	r.NodeCPUs = figure(nodeCPUSeconds(c.Cluster)-cpu) / r.Seconds
	sent, noSent := c.net.Sent()
	t, err := stepAll[tally](beside)
	r.SentMiB, r.LinkShare = figure(sent-before)/(1<<20), figure(c.bytes)/r.Seconds/figure(bytesPerSecond(c.mbit))
	r.ViewTimeouts = max(0, countViewTimeouts(ctx, c.Cluster)-timeouts)
	r.judge(c.condition, unfinished, t)
	return r, errors.Join(noBefore, noSent, err)
}

// nodeCPUSeconds sums over the nodes that are running.
func nodeCPUSeconds(c *testbed.Cluster) (sum float64) {
	for _, p := range c.Nodes {
		if !p.Ended() {
			sum += cpuSeconds(p.Pid())
		}
	}
	return sum
}

// countViewTimeouts sums over the nodes that answer.
func countViewTimeouts(ctx context.Context, c *testbed.Cluster) int {
	sum, _ := c.Metric(ctx, viewTimeouts)
	return int(sum)
}

// impose makes the condition hold until relieve, which must be called even after an error.
func (c *copying) impose() (relieve func() error, err error) {
	var burners []*hostile
	for c.busy && len(burners) < 2 && err == nil {
		var b *hostile
		if b, err = attackerProcess("burn", c.Dir, "--share", "1"); err == nil {
			burners = append(burners, b)
		}
	}
	return func() (err error) {
		for _, b := range burners {
			err = errors.Join(err, b.end())
		}
		return errors.Join(err, c.setRates(0))
	}, errors.Join(err, c.setRates(c.mbit))
}

func (c *copying) home(ctx context.Context) (testbed.Placement, error) {
	return testbed.Query[testbed.Placement](ctx, c.Cluster, "keyspace", "describe", copied)
}

func (c *copying) command(args ...string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := c.Tagma(ctx, nil, args...)
		return err
	}
}

// move chooses the group that shares the fewest nodes with the keyspace's own.
func (c *copying) move(ctx context.Context) (func(context.Context) error, error) {
	home, noHome := c.home(ctx)
	l, err := testbed.Query[testbed.Layout](ctx, c.Cluster, "group", "ls")
	if err := errors.Join(noHome, err); err != nil {
		return nil, err
	}
	shared := func(g testbed.Placement) int {
		return len(slices.DeleteFunc(slices.Clone(g.Nodes), func(id int) bool { return !slices.Contains(home.Nodes, id) }))
	}
	far := slices.MinFunc(l.Groups, func(a, b testbed.Placement) int { return shared(a) - shared(b) })
	return c.command("keyspace", "move", copied, fmt.Sprint(far.Group), "--wait"), nil
}

func (c *copying) backup(context.Context) (func(context.Context) error, error) {
	to := filepath.Join(c.Dir, "backup")
	return func(ctx context.Context) error {
		if err := c.command("backup", to)(ctx); err != nil {
			return err
		}
		if out, err := exec.CommandContext(ctx, c.Binary, "verify", to).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w", testbed.LastLine(string(out)), err)
		}
		return nil
	}, nil
}

// transfer keeps a replica down while the keyspace is overwritten. It comes last,
// because it leaves more data behind.
func (c *copying) transfer(ctx context.Context) (func(context.Context) error, error) {
	home, err := c.home(ctx)
	if err != nil {
		return nil, err
	}
	p := c.Nodes[home.Nodes[len(home.Nodes)-1]]
	c.Kill(p.ID)
	c.bytes = max(c.bytes, minTransfer)
	if err := c.fill(ctx); err != nil {
		return nil, err
	}
	ofGroup := func(name string) *regexp.Regexp {
		return regexp.MustCompile(fmt.Sprintf(`^tagma_%s\{group="%d"\}`, name, home.Group))
	}
	// Once the writes are below a stable checkpoint, there is a state to fetch.
	other := c.Nodes[home.Nodes[0]]
	written, err := other.Metric(ctx, ofGroup("executed_slot"))
	if err == nil {
		settling, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		err = awaitMetric(settling, other, ofGroup("stable_slot"), written)
	}
	return func(ctx context.Context) error {
		if err := c.Start([]int{p.ID}); err != nil {
			return err
		}
		if err := awaitMetric(ctx, p, ofGroup("executed_slot"), written); err != nil {
			return err
		}
		fetched, err := p.Metric(ctx, ofGroup("state_transfer_bytes_total"))
		if err == nil && fetched < float64(c.bytes) {
			err = fmt.Errorf("node %d caught up with a state transfer of only %.0f bytes", p.ID, fetched)
		}
		return err
	}, err
}

// awaitMetric waits until a metric has at least a value.
func awaitMetric(ctx context.Context, p *testbed.Node, series *regexp.Regexp, want float64) error {
	var last float64
	for async.Sleep(ctx, 250*time.Millisecond) && !p.Ended() {
		if got, err := p.Metric(ctx, series); err == nil {
			if last = got; got >= want {
				return nil
			}
		}
	}
	return fmt.Errorf("%s of node %d is %.0f, not %.0f", series, p.ID, last, want)
}

func (c *copying) drain(ctx context.Context) (func(context.Context) error, error) {
	home, err := c.home(ctx)
	if err != nil {
		return nil, err
	}
	return c.command("node", "drain", fmt.Sprint(home.Nodes[1]), "--wait"), nil
}
