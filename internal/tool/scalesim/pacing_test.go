package scalesim

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

func zipfLoad(rank int64) directory.Usage {
	return directory.Usage{Bytes: 1 << 20, Load: 20_000 * directory.OpsPerSecond / rank}
}

func TestOnlyLastingLoadMovesKeyspaces(t *testing.T) {
	idle, busy := keyspaces(1, 10, func(int64) directory.Usage { return directory.Usage{Bytes: 1 << 20} }), keyspaces(1, 10, zipfLoad)
	c := filled(t, 12, idle)
	settle(t, c)
	// hold gives the cluster some data for so many seconds, and returns the moves started so far.
	hold := func(data []Keyspace, seconds int) uint64 {
		c.Store(data)
		c.report()
		for range seconds / 10 {
			if plan := planner.Next(c.Snapshot, c.Now); len(plan) > 0 {
				c.Edit(func(d *directory.Directory) { must(t, d.Apply(plan)) })
			}
			c.Now += 10_000
		}
		return c.Head.Moves
	}
	for range 3 {
		if moves := hold(busy, 290); moves != 0 {
			t.Fatalf("a burst has started %d moves", moves)
		}
		if tools := c.WithLoads(nil); !planner.Settled(tools) || !strings.Contains(planner.Verdict(tools, c.Now), "if the load lasts for 300 s") {
			t.Errorf("during a burst, the planner says: %s", planner.Verdict(tools, c.Now))
		}
		if planner.Settled(c.Snapshot) {
			t.Error("group 0 would stop planning while it watches the load")
		}
		hold(idle, 10)
	}
	if hold(busy, 310) == 0 {
		t.Fatal("lasting load has moved nothing")
	}
	settle(t, c)
	if moves, version := c.Head.Moves, c.Version; hold(busy, 900) != moves || c.Version != version {
		t.Error("the directory keeps changing under steady load")
	}
	if moves := c.Head.Moves; hold(keyspaces(2, 10, zipfLoad), 290) != moves {
		t.Error("a burst after lasting load has started moves")
	}
}

// watchMoves calls visit once for each move that starts.
func watchMoves(c *Cluster, visit func(m directory.Move)) {
	seen := map[uint64]bool{0: true}
	c.observe = func(directory.Stamp, []directory.Row) {
		for _, g := range c.LiveGroups() {
			if m := g.Orders.Move; !seen[m.Number] {
				seen[m.Number] = true
				visit(m)
			}
		}
	}
}

func TestEveryMoveHelpsTheNodeThatItNames(t *testing.T) {
	var checked int
	for seed := range 20 {
		c := filled(t, 8, keyspaces(seed, 10, func(rank int64) directory.Usage {
			return directory.Usage{Bytes: rank * rank << 22, Load: zipfLoad(rank).Load}
		}))
		watchMoves(c, func(m directory.Move) {
			r := c.Balance.Moves[slices.IndexFunc(c.Balance.Moves, func(r directory.Reason) bool { return r.Source == m.Source })]
			gives, takes := slices.Contains(c.Groups[m.Source].Seats.Nodes, r.Node), slices.Contains(c.Groups[m.Target].Seats.Nodes, r.Node)
			above := r.Finding == directory.TooManyBytes || r.Finding == directory.TooMuchLoad
			forLoad := r.Finding == directory.TooMuchLoad || r.Finding == directory.TooLittleLoad
			if r.Finding != directory.TooFewRanges && (gives != above || takes == above || forLoad && c.usage(m.Ranges).Load == 0) {
				t.Errorf("seed %d: moving %+v from %v to %v does not help with %+v", seed, c.usage(m.Ranges), c.Groups[m.Source].Seats.Nodes, c.Groups[m.Target].Seats.Nodes, r)
			}
			checked++
		})
		settle(t, c)
	}
	if checked == 0 {
		t.Error("nothing has moved")
	}
}

// Any other move of a keyspace helps a node; see TestEveryMoveHelpsTheNodeThatItNames.
func TestNoDataMovesOnlyToFillTheHashSpace(t *testing.T) {
	var checked int
	for seed := range 40 {
		c := filled(t, 4+seed%3, keyspaces(seed, 1+seed%5, func(rank int64) directory.Usage {
			return directory.Usage{Bytes: 258 << 20 / (rank * rank), Load: zipfLoad(rank).Load}
		}))
		watchMoves(c, func(m directory.Move) {
			forSpace := func(r directory.Reason) bool { return r.Source == m.Source && r.Finding == directory.TooFewRanges }
			if c.Balance == nil || !slices.ContainsFunc(c.Balance.Moves, forSpace) {
				return
			}
			checked++
			if copied := c.usage(m.Ranges).Bytes; copied > 0 {
				t.Errorf("seed %d: %d bytes move from %v to %v", seed, copied, c.Groups[m.Source].Seats.Nodes, c.Groups[m.Target].Seats.Nodes)
			}
		})
		settle(t, c)
		if err := c.Add(4); err != nil {
			t.Fatal(err)
		}
		settle(t, c)
	}
	if checked == 0 {
		t.Error("no group has lacked hash space")
	}
}

func TestPlacedKeyspaceIsNotJoinedByItsNeighbour(t *testing.T) {
	name := []byte("placed")
	at := directory.Position(name)
	neighbour := at - 1 + 2*(at%2) // its piece borders on the placed keyspace
	for target := range uint64(8) {
		large := directory.Usage{Bytes: 1 << 30}
		c := filled(t, 8, []Keyspace{{neighbour, large}, {at + 1000, large}})
		if c.Owner(name).ID == target {
			continue
		}
		must(t, c.Run(&directory.MoveKeyspace{Keyspace: name, Target: target}))
		settle(t, c)
		if !slices.Contains(c.Groups[target].Ranges, directory.Range{Lo: at, Hi: at + 1}) {
			t.Errorf("the keyspace is not placed in group %d any more", target)
		}
	}
}
