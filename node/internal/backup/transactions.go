package backup

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// backupPasses is how often a backup copies the groups to get whole transactions. Each pass
// fetches only what has changed since the one before.
const backupPasses = 4

// copyWhole is copyGroups for states in which no transaction is half applied.
func (c *runningCluster) copyWhole(ctx context.Context, s *directory.Snapshot, dir string) (m *manifest, err error) {
	for pass := 1; ; pass++ {
		if m, err = c.copyCut(ctx, s, dir, pass == 1); !errors.Is(err, errLapsed) {
			return m, err
		}
		if pass >= backupPasses {
			return nil, advice.Refuse("the hold on transactions has lapsed, so see `tagma doctor` for slow nodes and links"+orAllowPartial, "in the last of %d attempts, %w", pass, err)
		}
		if !async.Sleep(ctx, backupPoll<<(2*(pass-1))) {
			return nil, ctx.Err()
		}
	}
}

// copyCut is one pass. If it is brief, transactions go on once the checkpoints are pinned.
func (c *runningCluster) copyCut(ctx context.Context, s *directory.Snapshot, dir string, brief bool) (m *manifest, err error) {
	k := &cut{ask: c.holdParts, directory: s, groups: savedGroups(s), patience: c.Timeout, brief: brief}
	var pinned *pins
	defer func() { pinned.close() }()
	err = k.take(ctx, func() (err error) {
		if pinned, err = c.pinCheckpoints(ctx, s, k.groups); err == nil {
			pinned.await(ctx)
		}
		return err
	}, func() (_ []message.Seq, err error) {
		m, err = c.copyGroups(ctx, s, dir, pinned)
		return m.slots, err
	})
	return m, err
}

func (c *runningCluster) holdParts(ctx context.Context, group uint64, op *control.HoldParts) (r control.Held, _ error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	raw, err := c.Conn.Order(ctx, group, op)
	switch {
	case err != nil:
	case codec.Decode(raw, &r) != nil: // the upgrade has not reached the group, so it has had no part
		r = control.Held{}
		err = codec.Decode(raw, &r.Result)
	case r.Refusal != "":
		err = errors.New(r.Refusal)
	}
	if err != nil {
		return r, groupFailed(group, "report its transactions to the backup", err)
	}
	return r, nil
}

// hasLocks reports whether a transaction is under way in a group's state.
func hasLocks(p host.Plane) bool {
	l := p.NextOpenLedger("")
	for l != nil && !l.Locked() {
		l = p.NextOpenLedger(l.Keyspace)
	}
	return l != nil
}
