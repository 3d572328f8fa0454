package node

import (
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// groupCounts are the counters that a node exports for each of its groups.
type groupCounts struct {
	fetchedBytes                        uint64
	splits, abandonedSplits, splitBytes uint64
	tentativeReplies                    uint64
	transactions                        twophase.Counts
}

// plus adds what a host has counted since it was opened.
func (c groupCounts) plus(h *host.Host) groupCounts {
	c.fetchedBytes += h.Transfers().Bytes
	splits, abandoned, copied := h.Splits()
	c.splits += splits
	c.abandonedSplits += abandoned
	c.splitBytes += copied
	c.tentativeReplies += h.Plane().TentativeReplies()
	t := h.Plane().Transactions()
	c.transactions.Commits += t.Commits
	c.transactions.Aborts += t.Aborts
	c.transactions.Conflicts += t.Conflicts
	c.transactions.Waits += t.Waits
	return c
}

// closedCounts keeps the counters of the replicas that the process has closed, so that no metric
// falls when the node leaves a group, or joins it again. The loop lock guards it.
type closedCounts struct {
	groups        map[uint64]groupCounts // one for each group that the process has hosted
	subscriptions subscription.Counts
}

func (c *closedCounts) add(group uint64, h *host.Host) {
	if c.groups == nil {
		c.groups = map[uint64]groupCounts{}
	}
	c.groups[group] = c.groups[group].plus(h)
	totals := subscriptionTotals{Counts: c.subscriptions}
	totals.add(h.Plane().Subscriptions())
	c.subscriptions = totals.Counts
}
