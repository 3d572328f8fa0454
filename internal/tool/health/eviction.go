package health

import (
	"fmt"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Eviction says when the replicas of a node that is down will be rebuilt elsewhere.
type Eviction struct {
	At      time.Time `json:"at"`      // the earliest time
	Blocked string    `json:"blocked"` // why it will not happen then; empty if it will
}

// evictionOf returns nil unless a node is active and down.
func evictionOf(s *directory.Snapshot, n *directory.Node) *Eviction {
	if n.State != directory.Active || n.DownSince == 0 {
		return nil
	}
	h, after := s.Head, s.Policy.Settings.EvictAfter
	e := &Eviction{At: time.UnixMilli(n.DownSince + after).UTC()}
	switch {
	case s.Accepts(n, directory.Evict, max(n.DownSince, h.EvictedAt)+after):
	case h.Census.Active <= h.GroupSize || n.Eligible && h.Census.Eligible <= h.GroupSize:
		e.Blocked = "there is no spare node"
	default:
		e.Blocked = "too many nodes are down"
	}
	return e
}

// Describe returns a clause for people.
func (e *Eviction) Describe(now time.Time) string {
	switch left := e.At.Sub(now).Round(time.Second); {
	case e.Blocked != "":
		return "no eviction: " + e.Blocked
	case left > 0:
		return fmt.Sprintf("eviction in %v", left)
	}
	return "eviction is due"
}

// Condition is the node's state for people.
func (n Node) Condition(now time.Time) string {
	state := n.State
	if n.Drained {
		state = "drained"
	}
	switch {
	case n.Convicted:
		return fmt.Sprintf("convicted (removal: %s)", n.Removal)
	case n.Destroyed:
		return state + " (destroyed)"
	case n.Eviction != nil:
		return fmt.Sprintf("%s (down; %s)", state, n.Eviction.Describe(now))
	case n.Down:
		return state + " (down)"
	}
	return state
}
