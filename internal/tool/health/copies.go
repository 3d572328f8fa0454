package health

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Copy is a node's own account of how far it has copied a group's state.
type Copy struct {
	Group          uint64 `json:"group"`
	Node           int    `json:"node"`
	CopiedBytes    int64  `json:"copied_bytes"`
	TotalBytes     int64  `json:"total_bytes"` // -1: unknown
	BytesPerSecond int64  `json:"bytes_per_second"`
	SecondsLeft    int64  `json:"seconds_left"` // -1: unknown
}

// Copies asks the nodes that are about to join a group, and the replicas of the surveyed groups that run but are not ok.
func Copies(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, surveyed []Group) []Copy {
	var asked []Copy
	for _, g := range s.LiveGroups() {
		if id, waiting := g.Learner(); waiting {
			asked = append(asked, Copy{Group: g.ID, Node: id})
		}
	}
	for _, g := range surveyed {
		for _, r := range g.Replicas {
			if c := (Copy{Group: g.Group, Node: r.ID}); r.Verdict != OK && !r.Unavailable() && s.Node(r.ID) != nil && !slices.Contains(asked, c) {
				asked = append(asked, c)
			}
		}
	}
	ctx, cancel := sshagent.WithTimeout(ctx, time.Second)
	defer cancel()
	return slices.DeleteFunc(Each(asked, func(c Copy) Copy {
		answer, _ := conn.Ask(ctx, route.Node{ID: c.Node, Node: s.Node(c.Node).Node}, c.Group, &control.GetCopy{})
		if claim, ok := answer.(*control.Copy); ok {
			c.take(*claim)
		}
		return c
	}), func(c Copy) bool { return c.CopiedBytes == 0 })
}

func (c *Copy) take(claim control.Copy) {
	const year = 365 * 24 * 3600
	signed := func(n uint64) int64 { return int64(min(n, math.MaxInt64)) }
	c.CopiedBytes, c.TotalBytes, c.BytesPerSecond, c.SecondsLeft = signed(claim.Bytes), -1, signed(claim.BytesPerSecond), -1
	if claim.SecondsLeft > 0 {
		c.SecondsLeft = int64(min(claim.SecondsLeft, year))
	}
	if claim.TotalBytes > claim.Bytes {
		c.TotalBytes = signed(claim.TotalBytes)
	}
}

func (c Copy) String() string {
	text := fmt.Sprintf("node %d is copying group %d: %s", c.Node, c.Group, describeProgress(c.CopiedBytes, c.TotalBytes))
	if c.BytesPerSecond > 0 {
		text += ", at " + Bytes(c.BytesPerSecond) + "/s"
	}
	return text + describeTimeLeft(c.SecondsLeft)
}

func describeProgress(copied, total int64) string {
	if total < 0 {
		return Bytes(copied) + " so far"
	}
	return Bytes(copied) + " of " + Bytes(total)
}

func describeTimeLeft(seconds int64) string {
	if seconds < 0 {
		return ""
	}
	return fmt.Sprintf(", about %v left", time.Duration(seconds)*time.Second)
}
