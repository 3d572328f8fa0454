package backup

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// moveCheck is how often a backup that waits for moves looks at their progress.
const moveCheck = time.Second

// savedGroups returns the groups that a backup copies.
func savedGroups(s *directory.Snapshot) []*directory.Group {
	return slices.DeleteFunc(s.LiveGroups(), func(g *directory.Group) bool { return g.ID != 0 && len(g.Ranges) == 0 })
}

// stillMoving returns those of them whose rows may differ from what they own. A move stays
// listed until both groups have cleaned up, which one without a quorum never does.
func stillMoving(s *directory.Snapshot) []*directory.Group {
	return slices.DeleteFunc(savedGroups(s), func(g *directory.Group) bool {
		m := g.Orders.Move
		return m.Number == 0 || !m.Undecided() && g.Status.Move == m.Number && g.Status.Phase == directory.Clean
	})
}

// moveWatch fails a backup whose wait for one group's move leads nowhere.
type moveWatch struct {
	progress uint64
	since    time.Time // when that last rose
}

// stalled takes a number that rises with the move, and reports whether it has not for too long.
func (w *moveWatch) stalled(progress uint64, now time.Time, limit time.Duration) bool {
	if w.since.IsZero() || progress > w.progress {
		w.progress, w.since = progress, now
	}
	return now.Sub(w.since) > limit
}

// awaitMoves returns the first directory in which no saved group is moving.
func (c *runningCluster) awaitMoves(ctx context.Context) (*directory.Snapshot, error) {
	watches := map[uint64]*moveWatch{} // by group
	for checked := time.Now(); ; {
		s, err := c.Conn.Directory(ctx)
		if err != nil {
			return nil, err
		}
		moving, numbers := stillMoving(s), map[uint64]bool{}
		for _, g := range moving {
			numbers[g.Orders.Move.Number] = true
		}
		if c.progress = (Progress{Moves: len(numbers)}); len(moving) == 0 {
			return s, nil
		}
		if c.report(); time.Since(checked) > moveCheck {
			for _, g := range moving {
				if watches[g.ID] == nil {
					watches[g.ID] = &moveWatch{}
				}
				if err := c.checkMove(ctx, s, g, watches[g.ID]); err != nil {
					return nil, err
				}
			}
			checked = time.Now()
		}
		if !async.Sleep(ctx, backupPoll) {
			return nil, ctx.Err()
		}
	}
}

// checkMove allows a move the timeout, and the time in which the cluster notices a failed
// node and cancels the move by itself.
func (c *runningCluster) checkMove(ctx context.Context, s *directory.Snapshot, g *directory.Group, w *moveWatch) error {
	const probesToNotice, longestNotice = 5, time.Minute
	m, limit := g.Orders.Move, c.Timeout+min(probesToNotice*time.Duration(s.Policy.Settings.ProbeInterval)*time.Millisecond, longestNotice)
	limit += time.Duration(s.Policy.PagePause()) * time.Millisecond
	progress := s.Group(m.Source).Status.Number + s.Group(m.Target).Status.Number
	if m.Undecided() {
		progress += c.copiedPages(ctx, s.Group(m.Source), m.Number)
	}
	if !w.stalled(progress, time.Now(), limit) {
		return nil
	}
	if g.Status.Phase == directory.Cleaning { // it shows no progress, but each slot deletes a part
		w.since = time.Now()
		_, err := c.checkpoint(ctx, g.ID, directory.MaxHold)
		return err
	}
	return advice.Refuse("see `tagma status`; repair those groups, use `tagma move cancel`, or raise --timeout",
		"move %d from group %d to group %d has made no progress for %v, and a backup cannot copy a group during a move", m.Number, m.Source, m.Target, limit)
}

// copiedPages returns a number of pages that at least one correct member of the source has reached.
func (c *runningCluster) copiedPages(ctx context.Context, source *directory.Group, move uint64) uint64 {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	weak := source.Seats.Size().Weak()
	pages := make([]uint64, weak)
	for id, p := range c.Conn.Progress(ctx, source.ID) {
		if p.Status.Move == move && slices.Contains(source.Seats.Nodes, id) {
			pages = append(pages, p.Pages)
		}
	}
	slices.Sort(pages)
	return pages[len(pages)-weak]
}
