package live

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

// fairnessCase is one workload, on a cluster of its own.
type fairnessCase struct {
	name   string
	shards int // of the table
	run    func(*fairnessTrial, context.Context) error
}

// fairnessStages run in order. The cases of one stage mostly wait, so they run at the same time.
var fairnessStages = [][]fairnessCase{
	{{"readers", 2, (*fairnessTrial).readers}},
	{{"scans", 2, (*fairnessTrial).scans}},
	{{"snapshots", 2, (*fairnessTrial).snapshots}},
	{{"hot-key", 2, (*fairnessTrial).hotKey}},
	{{"wide", 2, (*fairnessTrial).wide}},
	{{"uncontended", 8, (*fairnessTrial).uncontended}},
	{{"abandoned", 2, (*fairnessTrial).abandoned}, {"slots", 2, (*fairnessTrial).slots}},
	{{"killed", 8, groupLoss{}.run}, {"killed-via", 8, groupLoss{via: []int{0, 1}}.run},
		{"frozen", 8, groupLoss{frozen: true}.run}, {"frozen-via", 8, groupLoss{frozen: true, via: []int{0, 1}}.run}},
}

func bankFairnessCmd(b *bank) *cobra.Command {
	var names, chosen []string
	for _, x := range slices.Concat(fairnessStages...) {
		names = append(names, x.name)
	}
	cmd := &cobra.Command{
		Use:   "fairness",
		Short: "Run transactions beside readers, hot keys, abandoned locks and lost groups",
		Long: `Fairness runs each case on eight new nodes, in about three minutes for all. It fails if a call
of an honest client fails, or if one of its callers finishes none. Rates are only reported.

  readers      one writer beside four callers of read-only transactions on its keys
  scans        eight writers beside four scanners, which then give up after 25 ms
  snapshots    eight writers beside two callers that take snapshots in a loop
  hot-key      16 callers of Update on one key, across routes and within a route
  uncontended  256 callers that share no keys, likewise
  abandoned    puts to a key that a read-only user keeps locking with half a transaction
  wide         three writers over six keyspaces, in each of which such a user also queues
  slots        the slots for each transaction over two groups, at one transaction a second
  killed       transactions on healthy groups, after 128 callers have tried a killed group
  frozen       the same with nodes that hang; killed-via and frozen-via use coordinator nodes`,
		Example: "  tagma-live bank fairness\n  tagma-live bank fairness --only scans,frozen-via",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(chosen) == 0 || slices.ContainsFunc(chosen, func(name string) bool { return !slices.Contains(names, name) }) {
				return fmt.Errorf("--only must be among %v", names)
			}
			return b.fairness(cmd.Context(), chosen)
		},
	}
	cmd.Flags().StringSliceVar(&chosen, "only", names, "`names` of the cases to run")
	return cmd
}

// fairness runs the chosen cases, and goes on after a violation.
func (b *bank) fairness(ctx context.Context, chosen []string) (all error) {
	for _, stage := range fairnessStages {
		errs := make([]error, len(stage))
		var running sync.WaitGroup
		for i, x := range stage {
			if slices.Contains(chosen, x.name) {
				running.Go(func() {
					if err := b.on(ctx, setup{nodes: 2 * replicas}, func(c *testbed.Cluster) error { return x.try(ctx, b, c) }); err != nil {
						errs[i] = fmt.Errorf("%s: %w", x.name, err)
					}
				})
			}
		}
		running.Wait()
		err := errors.Join(errs...)
		all = errors.Join(all, err)
		if err != nil && !testbed.IsViolation(err) {
			break
		}
	}
	return all
}

func (x fairnessCase) try(ctx context.Context, b *bank, c *testbed.Cluster) (err error) {
	b.logf("%s begins", x.name)
	if err := c.Up(ctx); err != nil {
		return err
	}
	t := &fairnessTrial{bank: b, cluster: c, name: x.name}
	if t.bankClient, err = createBank(ctx, c.Dir, client.TableLayout{Shards: x.shards, RouteSeparator: "/"}); err != nil {
		return err
	}
	defer t.Close()
	table, err := testbed.Query[struct{ Placement []testbed.Placement }](ctx, c, "table", "describe", bankTable, "--timeout", "1m")
	if err != nil {
		return err
	}
	t.shards, t.home, t.away = table.Placement, t.routeIn(0), t.routeIn(1)
	if x.shards == 2 && t.shards[0].Group == t.shards[1].Group {
		return errors.New("both shards of the table are in one group")
	}
	return x.run(t, ctx)
}

// fairnessTrial is the cluster and the table of one case.
type fairnessTrial struct {
	*bank
	bankClient
	cluster    *testbed.Cluster
	name       string
	shards     []testbed.Placement
	home, away string // routes of the first two shards
	keys       atomic.Int64
}

// routeIn returns a route of a shard, with its separator.
func (t *fairnessTrial) routeIn(shard int) string {
	for n := 0; ; n++ {
		if route := fmt.Sprintf("r%d/", n); t.table.ShardOf([]byte(route)) == shard {
			return route
		}
	}
}

// newKey returns an unused key of a route.
func (t *fairnessTrial) newKey(route string) string { return fmt.Sprint(route, t.keys.Add(1)) }

// putBoth writes two keys in one transaction.
func (c bankClient) putBoth(ctx context.Context, a, b string) error {
	_, _, err := c.table.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: []byte(a), Value: []byte("1")}, kv.Put{Key: []byte(b), Value: []byte("1")}}})
	return err
}

// payOne moves one unit between two accounts.
func (c bankClient) payOne(ctx context.Context, from, to string) error {
	return c.table.Update(ctx, func(tx *client.Tx) error {
		pairs, err := tx.GetAll([]byte(from), []byte(to))
		if err != nil {
			return err
		}
		tx.Put([]byte(from), fmt.Append(nil, totalOf(pairs[0])-1))
		tx.Put([]byte(to), fmt.Append(nil, totalOf(pairs[1])+1))
		return nil
	})
}

// totalOf adds up accounts of payOne.
func totalOf(accounts ...kv.KV) (total int) {
	for _, account := range accounts {
		amount, _ := strconv.Atoi(string(account.Value)) // a missing account holds 0
		total += amount
	}
	return total
}
