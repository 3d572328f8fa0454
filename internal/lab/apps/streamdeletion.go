package apps

import (
	"context"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// shortLifeSteps is how many steps write to a short-lived table before its deletion.
const shortLifeSteps = 12

// shortLived is a table that is deleted while its consumers are behind. Only one caller uses it.
type shortLived struct {
	*stream
	steps int
}

// liveShortly takes the next step in the life of a further table, so that deletions meet the run's faults.
func (s *stream) liveShortly(ctx context.Context) error {
	r := s.streamRun
	defer r.shortBusy.lock()()
	if !r.newestProtocol {
		return nil
	}
	lost := func() bool { return r.lost.RolledBack(r.short.created) || r.Excuses(Rebuilt, r.short.created) }
	if r.short == nil || lost() {
		r.short = &shortLived{stream: r.newStream("")}
	}
	over, err := r.short.step(ctx)
	err = excuse(err, lost())
	if over {
		r.short = nil
	}
	return err
}

func (t *shortLived) step(ctx context.Context) (over bool, _ error) {
	switch {
	case t.arn == "":
		return false, t.open(ctx)
	case t.steps == shortLifeSteps:
		err := t.deleteAndDrain(ctx)
		return err == nil, err
	}
	t.steps++
	err := errors.Join(t.writeAny(ctx), t.writePair(ctx))
	if t.steps == shortLifeSteps/2 {
		err = errors.Join(err, t.follow(ctx))
	}
	return false, err
}

// deleteAndDrain deletes the table, and has each consumer read the stream to its end. It can be repeated.
func (s *stream) deleteAndDrain(ctx context.Context) error {
	if !s.newestProtocol {
		return nil
	}
	if _, err := s.failOver(ctx, "DeleteTable", fields{"TableName": s.rows.Name}, nil); !hasCode(err, apierr.NotFound) {
		if err != nil {
			return err
		}
		if _, err := s.failOver(ctx, "DescribeTable", fields{"TableName": s.rows.Name}, nil); !hasCode(err, apierr.NotFound) {
			return errors.Join(fmt.Errorf("the table %s is not gone yet", s.rows.Name), err)
		}
	}
	described, err := s.failOver(ctx, "DescribeStream", fields{"StreamArn": s.arn}, nil)
	if err != nil {
		return err
	}
	if status := described.StreamDescription.StreamStatus; status != "DISABLED" {
		return model.Watches.Violated("the stream of the deleted table %s is %s", s.rows.Name, status)
	}
	var first map[string]model.Item // with the table gone, the first consumer's copy is the measure of the others
	for _, c := range s.consumers() {
		if first, err = c.drain(ctx, first); err != nil {
			return err
		}
	}
	s.Count(EventDeletedStreams)
	return nil
}

// drain reads a disabled stream to its end, and requires that the copy has every acknowledged
// change. It must also equal want, unless that is nil. drain returns the copy.
func (c *streamConsumer) drain(ctx context.Context, want map[string]model.Item) (map[string]model.Item, error) {
	defer c.busy.lock()()
	if err := c.catchUp(ctx); err != nil {
		return nil, err
	}
	if !c.reader.Finished() {
		return nil, errors.New("a consumer has not reached the end of a deleted table's stream")
	}
	if want == nil {
		want = map[string]model.Item{}
		for key, records := range c.records {
			want[key] = records[len(records)-1].New
		}
	}
	if err := c.changes.CheckCopy(c.records, want); err != nil {
		return nil, model.Watches.Violated("at the end of the stream of the deleted table %s, %v", c.rows.Name, err)
	}
	return want, nil
}
