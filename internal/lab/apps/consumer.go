package apps

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math/big"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/lab/consumer"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

const (
	restartOneIn = 12 // steps
	largestPage  = 64 // records
)

type streamAnswer = consumer.Answer[streamRecord]

type streamRecord struct {
	EventName string
	Dynamodb  struct {
		Keys, OldImage, NewImage item
		SequenceNumber           string
	}
}

func (r streamRecord) SequenceNumber() string { return r.Dynamodb.SequenceNumber }

// streamConsumer drives a consumer, which sends each call to any gateway, and judges its records.
type streamConsumer struct {
	*stream
	busy slowLock // guards all else

	reader     consumer.Consumer[streamRecord]
	times      map[*consumer.Shard]*shardTimes
	records    map[string][]model.Record // by item; all of the stream, as they have arrived
	sequences  map[string]*big.Int       // by item, that of its last record
	catchingUp bool                      // see lag
	told       bool                      // of a restore
}

// shardTimes are when a consumer has found a shard, and last got a page with records from it.
type shardTimes struct{ listed, lastRead model.Moment }

func newConsumer(s *stream, kind consumer.Kind) *streamConsumer {
	c := &streamConsumer{stream: s, busy: make(slowLock, 1), times: map[*consumer.Shard]*shardTimes{},
		records: map[string][]model.Record{}, sequences: map[string]*big.Int{}}
	c.reader = consumer.Consumer[streamRecord]{Kind: kind, Call: s.callStreams}
	return c
}

func (s *stream) callStreams(ctx context.Context, operation string, r consumer.Request) (streamAnswer, error) {
	var input fields
	text, err := json.Marshal(r)
	if err = cmp.Or(err, json.Unmarshal(text, &input)); err != nil {
		return streamAnswer{}, err
	}
	answer, err := s.failOver(ctx, operation, input, nil)
	return answer.streamAnswer, err
}

// judged turns a consumer's report of a wrong answer into a violation.
func judged(err error) error {
	if errors.Is(err, consumer.ErrWrongAnswer) {
		return model.Watches.Violated("%v", err)
	}
	return err
}

// join precedes the first write. A consumer that starts at LATEST does so in all shards that exist, and so must get
// every record. Its time is just after theirs, and not this computer's, because a run may set the nodes' clocks
// wrong.
func (c *streamConsumer) join(ctx context.Context, arn string) error {
	c.reader.ARN, c.reader.Shards = arn, nil
	if c.reader.Kind != consumer.FromLatest {
		return nil
	}
	scout := consumer.Consumer[streamRecord]{ARN: arn, Call: c.callStreams}
	if err := scout.Discover(ctx); err != nil || len(scout.Shards) == 0 {
		return cmp.Or(judged(err), errors.New("the stream has no shards"))
	}
	newest, err := consumer.Created(scout.Shards[len(scout.Shards)-1].ID)
	c.reader.Since = newest.Add(time.Millisecond)
	return judged(cmp.Or(err, c.reader.Discover(ctx)))
}

// begin sometimes restarts the consumer, and then learns of new shards.
func (c *streamConsumer) begin(ctx context.Context) error {
	if rand.IntN(restartOneIn) == 0 {
		c.reader.Restart()
	}
	err := c.reader.Discover(ctx)
	for _, s := range c.reader.Shards {
		if c.times[s] == nil {
			c.times[s] = &shardTimes{listed: model.Now()}
		}
	}
	return judged(err)
}

// follow reads a page of each shard whose turn has come.
func (c *streamConsumer) follow(ctx context.Context) error {
	defer c.busy.lock()()
	if err := c.begin(ctx); err != nil {
		return err
	}
	_, err := c.readAll(ctx)
	return err
}

// lag reads one record, and so falls behind. Once a shard that it is reading has grandchildren, it catches up.
func (c *streamConsumer) lag(ctx context.Context) error {
	defer c.busy.lock()()
	if err := c.begin(ctx); err != nil {
		return err
	}
	var ready []*consumer.Shard
	for _, s := range c.reader.Shards {
		if s.Ready() {
			ready = append(ready, s)
		}
		if s.Parent != nil && s.Parent.Parent != nil && s.Parent.Parent.Ready() {
			c.catchingUp = true
		}
	}
	if !c.catchingUp && len(ready) > 0 {
		_, err := c.read(ctx, ready[rand.IntN(len(ready))], 1)
		return err
	}
	more, err := c.readAll(ctx)
	c.catchingUp = more || err != nil
	return err
}

// readAll reads a page of each shard whose turn has come, and reports whether more seems to be waiting.
func (c *streamConsumer) readAll(ctx context.Context) (more bool, _ error) {
	var failures error
	for _, s := range c.reader.Shards {
		if !s.Ready() {
			continue
		}
		full, err := c.read(ctx, s, 2+rand.IntN(largestPage-1))
		if isViolation(err) {
			return false, err
		}
		more = more || full || s.Finished
		failures = cmp.Or(failures, err)
	}
	return more, failures
}

// read applies one page, and reports whether that has reached its limit.
func (c *streamConsumer) read(ctx context.Context, s *consumer.Shard, limit int) (full bool, _ error) {
	previous, resumes := s.Checkpoint, s.Iterator == "" && s.Checkpoint != ""
	records, err := c.reader.Read(ctx, s, limit)
	if err != nil {
		return false, judged(err)
	}
	if resumes {
		c.Count(EventResumed)
	}
	if len(records) > 0 {
		c.countPage(s)
	}
	for _, r := range records {
		if err := c.apply(s, previous, r); err != nil {
			return false, err
		}
		previous = r.SequenceNumber()
	}
	return len(records) == limit, nil
}

// countPage counts a page with records. The first of a shard shows whether the consumer has lagged across two levels of splits.
func (c *streamConsumer) countPage(s *consumer.Shard) {
	c.Count(EventRecords)
	if c.former != "" {
		c.Count(EventRestoredRecords)
	}
	late := 0 // ancestors that still gave records when this shard existed
	for a := s.Parent; a != nil; a = a.Parent {
		if c.times[a].lastRead > c.times[s].listed {
			late++
		}
	}
	if c.times[s].lastRead == 0 && late >= 2 {
		c.Count(EventLagged)
	}
	c.times[s].lastRead = model.Now()
}

// apply judges a record. previous is the sequence number of the one before it in its shard, or empty.
func (c *streamConsumer) apply(s *consumer.Shard, previous string, r streamRecord) error {
	key, text := r.Dynamodb.Keys["p"], r.Dynamodb.SequenceNumber
	change := model.Record{Old: streamedItem(r.Dynamodb.OldImage), New: streamedItem(r.Dynamodb.NewImage)}
	name := "MODIFY"
	switch {
	case change.Old == model.Item{}:
		name = "INSERT"
	case change.New == model.Item{}:
		name = "REMOVE"
	}
	sequence, numeric := new(big.Int).SetString(text, 10)
	if !numeric || len(text) < 21 || len(text) > 40 || r.EventName != name {
		return model.Watches.Violated("the shard %s has the malformed record %+v", s.ID, r)
	}
	inShard, _ := new(big.Int).SetString(previous, 10) // nil before the first record
	for _, before := range []*big.Int{inShard, c.sequences[key]} {
		if before != nil && sequence.Cmp(before) <= 0 {
			return model.Watches.Violated("the record %s of the item %s follows %v in the shard %s", text, key, before, s.ID)
		}
	}
	c.sequences[key] = sequence
	if !strings.HasPrefix(key, c.prefix) { // a late write of the stream before a restore
		return nil
	}
	c.records[key] = append(c.records[key], change)
	return c.changes.Check(key, c.records[key])
}

// compare catches up, and then judges the copy by a scan that was taken while nobody wrote.
func (c *streamConsumer) compare(ctx context.Context, table map[string]model.Item) error {
	defer c.busy.lock()()
	if err := c.catchUp(ctx); err != nil {
		return err
	}
	return c.changes.CheckCopy(c.records, table)
}

func (c *streamConsumer) catchUp(ctx context.Context) error {
	for more := true; more; {
		err := c.begin(ctx)
		if err != nil {
			return err
		}
		if more, err = c.readAll(ctx); err != nil {
			return err
		}
	}
	return nil
}

// expectEnd requires that the consumer can go on in no way after a restore, and is told that its stream is gone.
// After "trimmed" or an empty page, it would go on with a copy that differs from the table.
func (c *streamConsumer) expectEnd(ctx context.Context) error {
	defer c.busy.lock()()
	if c.told {
		return nil
	}
	err := c.expectNotFound(ctx, "DescribeStream", fields{"StreamArn": c.arn})
	for _, s := range c.reader.Shards {
		if err == nil && s.Iterator != "" {
			err = c.expectNotFound(ctx, "GetRecords", fields{"ShardIterator": s.Iterator})
		}
		if err == nil {
			err = c.expectNotFound(ctx, "GetShardIterator", fields{"StreamArn": c.arn, "ShardId": s.ID, "ShardIteratorType": "TRIM_HORIZON"})
		}
		if err == nil && s.Checkpoint != "" {
			err = c.expectNotFound(ctx, "GetShardIterator",
				fields{"StreamArn": c.arn, "ShardId": s.ID, "ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": s.Checkpoint})
		}
	}
	c.told = err == nil
	return c.countSuccess(EventStreamEnded, err)
}

func (c *streamConsumer) expectNotFound(ctx context.Context, operation string, input fields) error {
	_, err := c.failOver(ctx, operation, input, nil)
	if err == nil {
		return model.Watches.Violated("%s succeeds for a stream that a restore has ended", operation)
	}
	if hasCode(err, apierr.NotFound) {
		return nil
	}
	return err
}
