package cluster

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// The goal must not ask for more than the planner delivers, or a rare seed would fail I9.
// Modelled groups reach many more layouts than simulated ones.
func TestPlannerReachesTheGoal(t *testing.T) {
	for seed := range number(t, "GOAL_SEEDS", "20") {
		random := rand.New(rand.NewPCG(seed, 0))
		c, err := scalesim.New(scalesim.Options{Nodes: 4 + random.IntN(5), GroupSize: 4}, nil)
		if err != nil {
			t.Fatal(err)
		}
		for range 8 {
			id := random.IntN(len(c.Nodes))
			commands := []directory.Command{
				&directory.AddNodes{Nodes: c.Newcomers(1), Eligible: true},
				&directory.SetNodeState{Nodes: []int{id}, State: directory.NodeState(random.IntN(3))},
				&directory.Resize{Size: 1 + random.IntN(5)},
				&directory.MoveKeyspace{Keyspace: fmt.Append(nil, id), Target: random.Uint64N(c.Head.NextGroup)},
				&directory.Configure{Name: "rebalance", Value: []string{"off", "on"}[random.IntN(2)]},
				&directory.Configure{Name: "balance-tolerance", Value: []string{"10", "50"}[random.IntN(2)]},
			}
			_ = c.Run(commands[random.IntN(len(commands))]) // many are refused
			// After only a few steps, the next command overlaps with this one.
			for steps := []int{1, 3, 1000, 1000}[random.IntN(4)]; steps > 0 && !planner.Settled(c.Snapshot); steps-- {
				if _, err := c.Plan(); err != nil {
					t.Fatal(err)
				}
				c.Answer(c.Groups...)
			}
			if left := unfinished(c.Snapshot); left != "" && planner.Settled(c.Snapshot) {
				t.Fatalf("seed %d: the planner has finished, but %s", seed, left)
			}
		}
	}
}
