package mix

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// home is the output of `tagma keyspace describe`.
type home struct {
	Group uint64
	Nodes []int
	Move  *health.Move

	WaitingTarget *uint64 `json:"waiting_target"`
}

// destination returns the group that has the keyspace or is about to get it.
func (h home) destination() uint64 {
	if h.WaitingTarget != nil {
		return *h.WaitingTarget
	}
	if h.Move != nil {
		return h.Move.Target
	}
	return h.Group
}

// moveEvents returns a line for each step of a move, and for each command that has taken effect.
func (t *turn) moveEvents(ctx context.Context) (lines string, _ error) {
	history, err := query[health.History](ctx, t, "events", "--grep", "move ", "--limit", "0")
	for _, e := range history.Events {
		if e.Refusal == "" {
			lines += e.Text + "\n"
		}
	}
	return lines, err
}

// startMove asks for a part of some dataset to move to some group.
func (t *turn) startMove(ctx context.Context) (name string, target uint64, _ result, _ error) {
	names, err := t.movable(ctx)
	if err != nil {
		return "", 0, result{}, err
	}
	l, err := query[layout](ctx, t, "group", "ls")
	if err != nil {
		return "", 0, result{}, err
	}
	name = pick(t.random, names...)
	if t.movesBank {
		if l.Groups, err = t.otherGroups(ctx, name, l.Groups); err != nil {
			return "", 0, result{}, err
		}
	}
	target = pick(t.random, l.Groups...).Group
	end := t.moves.Write(moveCommand(name, target), present)
	r := t.operate(ctx, "keyspace", "move", name, fmt.Sprint(target))
	end(r.outcome)
	return name, target, r, nil
}

// movable returns the keyspaces of some dataset, or that of some queue.
func (t *turn) movable(ctx context.Context) ([]string, error) {
	if t.runsQueue() {
		return []string{t.anyQueue().name}, nil
	}
	d := pick(t.random, t.apps.Datasets()...)
	if t.movesBank {
		d = t.apps.Bank
	}
	return t.orDynamoTable(d).Shards(ctx)
}

// otherGroups returns those to which the next move of preset.movesBank may take a keyspace.
func (t *turn) otherGroups(ctx context.Context, keyspace string, groups []health.Placement) ([]health.Placement, error) {
	now, err := query[home](ctx, t, "keyspace", "describe", keyspace)
	toSuspect := t.counted()[eventMoved]%2 == 0
	groups = slices.DeleteFunc(groups, func(g health.Placement) bool {
		return g.Group == now.destination() || toSuspect && !slices.Contains(g.Nodes, t.site.suspect.ID)
	})
	if err == nil && len(groups) == 0 {
		err = fmt.Errorf("no other group suits %s", keyspace)
	}
	return groups, err
}

func moveCommand(name string, target uint64) string {
	return fmt.Sprintf("Move keyspace %q to group %d.", name, target)
}

// move also asks the cluster's history, because the planner moves keyspaces and cancels moves too.
func (t *turn) move(ctx context.Context) error {
	name, target, r, err := t.startMove(ctx)
	if err != nil {
		return err
	}
	if r.code == 0 && t.dynamoCaller != nil { // its splits seldom let the whole cluster settle
		return t.awaitArrival(ctx, name, target)
	} else if r.code == 0 {
		defer t.start()()
	}
	now, err := query[home](ctx, t, "keyspace", "describe", name)
	if err != nil {
		return err
	}
	events, err := t.moveEvents(ctx)
	if err != nil || t.site.recovered.Load() {
		return err
	}
	command := moveCommand(name, target)
	if err := cmp.Or(t.checkRecorded(command, events), r.err()); err != nil {
		return err
	}
	ended := regexp.MustCompile(fmt.Sprintf(`(?s)%s.*(was cancelled:[^\n]* to|started:[^\n]* from) group %d\b`, regexp.QuoteMeta(command), target))
	replaced := strings.Contains(events[strings.LastIndex(events, command)+1:], fmt.Sprintf("Move keyspace %q to", name)) // while it waited for room
	if now.destination() != target && !ended.MatchString(events) && !replaced {
		return model.Outcomes.Violated("%s stays in group %d after the command %v has succeeded", name, now.Group, r.args)
	}
	if err = t.awaitSettled(ctx); err == nil && (now.Move != nil || ended.MatchString(events)) {
		t.count(eventMoved)
	}
	return err
}

// moveOntoFullDisks withdraws a move that waits for room, with the command that status prints.
// The cluster starts a move at once until some group has reported its size.
func (t *turn) moveOntoFullDisks(ctx context.Context) error {
	name, target, r, err := t.as("move").startMove(ctx)
	if err != nil || r.code != 0 {
		return err
	}
	now, err := query[home](ctx, t, "keyspace", "describe", name)
	if err != nil || now.WaitingTarget == nil || *now.WaitingTarget != target {
		return err
	}
	undo := []string{"keyspace", "move", name, fmt.Sprint(now.Group)}
	if err := t.await(ctx, "the report of the missing space", func() bool {
		status, _ := query[health.Report](ctx, t, "status") // it exits with 4 beside other faults
		return len(status.Shortages) > 0 && slices.Contains(status.Undo, strings.Join(undo, " "))
	}); err != nil {
		return err
	}
	end := t.moves.Write(moveCommand(name, now.Group), present)
	r = t.operate(ctx, undo...)
	end(r.outcome)
	t.log.Printf("%s: a move of %s has waited for room", t.name, name)
	return r.err()
}

// awaitArrival counts a move once a keyspace that was elsewhere is in its target group.
func (t *turn) awaitArrival(ctx context.Context, name string, target uint64) error {
	return t.countSuccess(eventMoved, t.await(ctx, "the end of the move", func() bool {
		now, err := query[home](ctx, t, "keyspace", "describe", name)
		return err == nil && now.Group == target && now.Move == nil
	}))
}

var startedMove = regexp.MustCompile(`(?s).*Move (\d+) started`)

// cancelMove starts a move and cancels the newest, which may have ended by then.
func (t *turn) cancelMove(ctx context.Context) error {
	_, _, moved, err := t.as("move").startMove(ctx)
	for try := 1; try < 3 && err == nil && moved.outcome == model.NotDone && async.Sleep(ctx, time.Duration(try)*time.Second); try++ {
		_, _, moved, err = t.as("move").startMove(ctx)
	}
	if err != nil {
		return err
	}
	before, err := t.moveEvents(ctx)
	newest := startedMove.FindStringSubmatch(before)
	if newest == nil {
		return cmp.Or(err, moved.err())
	}
	id := newest[1]
	command := "Cancel move " + id + ","
	end := t.moves.Write(command, present)
	r := t.operate(ctx, "move", "cancel", id)
	end(r.outcome)
	events, err := t.moveEvents(ctx)
	switch events = sinceMoveStarted(events, id); {
	case err != nil:
		return err
	case r.code == 0 && strings.Contains(events, "Move "+id+" finished"):
		return model.Outcomes.Violated("move %s has finished, although its cancellation has succeeded", id)
	case strings.Contains(events, "Move "+id+" was cancelled"):
		err = t.checkRecorded(command, events)
	}
	return cmp.Or(err, r.err())
}

// sinceMoveStarted leaves out the events of earlier moves with the same ID. A restored or recovered
// cluster keeps the history, but numbers its moves from 1.
func sinceMoveStarted(events, id string) string {
	return events[max(0, strings.LastIndex(events, "Move "+id+" started")):]
}

// checkRecorded fails if the history has a command of which every call was reported as not done.
func (t *turn) checkRecorded(command, events string) error {
	if !strings.Contains(events, command) {
		return nil
	}
	return t.moves.Check(command, present, model.Since(0))
}
