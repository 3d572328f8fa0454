package health

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Restore is a keyspace, or the home of a table, that an unfinished directory.RestoreKeyspaces has left hidden.
// No command of this build begins one, but it outlasts an upgrade. A staged restore replaces it.
type Restore string

func (r Restore) String() string {
	return fmt.Sprintf("the restore of %s is unfinished: requests for it time out, and new backups lack it", DescribeKeyspace(string(r)))
}

// StagedRestore is a running restore that ends by itself.
type StagedRestore struct {
	Target string `json:"target"` // a keyspace, or the home of a table
	Phase  string `json:"phase"`
	Closed bool   `json:"closed"` // requests for the target may wait
}

func stagedRestore(r *directory.StagedRestore) *StagedRestore {
	if !r.Running() {
		return nil
	}
	return &StagedRestore{r.Target, r.Phase.String(), r.Phase >= directory.RestoreClosing}
}

func (r *StagedRestore) String() string {
	effect := "the target is unchanged, and an abandoned upload cancels itself"
	if r.Closed {
		effect = "requests for the target wait until its groups are done"
	}
	return fmt.Sprintf("the restore of %s is unfinished (%s): %s", DescribeKeyspace(r.Target), r.Phase, effect)
}

// UnfinishedRestores returns, in ascending order, those that conn may see in the surveyed groups.
// The list is not complete if one of them does not answer.
func UnfinishedRestores(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, surveyed []Group, timeout time.Duration) (list []Restore, complete bool) {
	var serving []*directory.Group
	for _, g := range surveyed {
		if g.Serving() {
			serving = append(serving, s.Group(g.Group))
		}
	}
	complete = len(serving) == len(surveyed)
	for _, answer := range EachGroup(serving, func(g *directory.Group) GroupKeyspaces {
		ctx, cancel := sshagent.WithTimeout(ctx, timeout)
		defer cancel()
		return restoringIn(ctx, conn, g)
	}) {
		complete = complete && answer.Err == nil
		for _, k := range answer.Keyspaces {
			if staged := stagedRestore(s.Restore); staged == nil || !staged.Closed || staged.Target != k.Name {
				list = append(list, Restore(k.Name))
			}
		}
	}
	slices.Sort(list)
	return list, complete
}

// restoringIn leaves out shards, because the restore of a table begins and ends with its home.
func restoringIn(ctx context.Context, conn *admin.Conn, g *directory.Group) GroupKeyspaces {
	all, err := conn.Keyspaces(ctx, g.ID, g.Ranges)
	found := GroupKeyspaces{Group: g.ID, Err: err}
	for _, k := range all {
		if home, inTable := shard.HomeOf(k.Name); !k.Deleting || k.Name == "" || inTable && home != k.Name {
			continue
		}
		if r, err := conn.Restore(ctx, g.ID, &control.Restore{Keyspace: []byte(k.Name)}); err != nil {
			found.Err = err
		} else if r.Unfinished() {
			found.Keyspaces = append(found.Keyspaces, k)
		}
	}
	return found
}
