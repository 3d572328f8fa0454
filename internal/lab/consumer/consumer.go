package consumer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Kind is a way to find shards.
type Kind int

// The kinds.
const (
	ListsAll     Kind = iota // lists all shards each time, and begins each at TRIM_HORIZON
	AfterHighest             // asks only for the shards after the highest ID that it knows
	FromLatest               // lists all shards, and begins at LATEST in those whose IDs have a time before Since
)

// Request has the parameters of all operations.
type Request struct {
	StreamArn, ShardIteratorType, SequenceNumber, ShardIterator string `json:",omitzero"`

	ShardID string `json:"ShardId,omitzero"`
	After   string `json:"ExclusiveStartShardId,omitzero"`
	Limit   int    `json:",omitzero"`
}

// Record is the caller's type for a record.
type Record interface{ SequenceNumber() string }

// Answer has the fields of all answers.
type Answer[R Record] struct {
	StreamDescription struct {
		StreamStatus, LastEvaluatedShardID string
		Shards                             []struct{ ShardID, ParentShardID string }
	}
	ShardIterator, NextShardIterator string
	Records                          []R
}

// ErrWrongAnswer marks what no fault can explain. After any other error, the call can be repeated.
var ErrWrongAnswer = errors.New("the stream has given a wrong answer")

// Consumer reads one stream. It is not safe for concurrent use.
type Consumer[R Record] struct {
	Kind  Kind
	Since time.Time // only for FromLatest
	ARN   string
	Call  func(ctx context.Context, operation string, r Request) (Answer[R], error)

	Shards []*Shard // all that were ever listed, in that order
}

// Shard is what a consumer knows of a shard. A restart loses only the Iterator.
type Shard struct {
	ID         string
	Parent     *Shard // may be nil
	Iterator   string
	Checkpoint string // the sequence number of the last record
	Finished   bool

	latest string // the iterator from LATEST, which stands in for the first checkpoint
}

// Ready reports whether the shard's turn has come.
func (s *Shard) Ready() bool { return !s.Finished && (s.Parent == nil || s.Parent.Finished) }

// Created returns the time in a shard's ID, which Flink and Kinesis's adapter read.
func Created(shardID string) (time.Time, error) {
	digits, _, _ := strings.Cut(strings.TrimPrefix(shardID, "shardId-"), "-")
	millis, err := strconv.ParseInt(digits, 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("%w: the shard ID %q has no time", ErrWrongAnswer, shardID)
	}
	return time.UnixMilli(millis), nil
}

// Restart forgets what a process would lose.
func (c *Consumer[R]) Restart() {
	for _, s := range c.Shards {
		s.Iterator = ""
	}
}

// Finished reports whether the consumer knows of shards, and has read each to its end.
func (c *Consumer[R]) Finished() bool {
	return len(c.Shards) > 0 && !slices.ContainsFunc(c.Shards, func(s *Shard) bool { return !s.Finished })
}

func (c *Consumer[R]) shard(id string) *Shard {
	if at := slices.IndexFunc(c.Shards, func(s *Shard) bool { return s.ID == id }); at >= 0 {
		return c.Shards[at]
	}
	return nil
}

// Discover learns of new shards, in pages of random sizes.
func (c *Consumer[R]) Discover(ctx context.Context) error {
	r := Request{StreamArn: c.ARN}
	if c.Kind == AfterHighest && len(c.Shards) > 0 {
		r.After = c.Shards[len(c.Shards)-1].ID
	}
	for {
		r.Limit = 1 + rand.IntN(100)>>rand.IntN(5)
		answer, err := c.Call(ctx, "DescribeStream", r)
		if err != nil {
			return err
		}
		for _, listed := range answer.StreamDescription.Shards {
			if err := c.add(ctx, listed.ShardID, listed.ParentShardID); err != nil {
				return err
			}
		}
		if r.After = answer.StreamDescription.LastEvaluatedShardID; r.After == "" {
			return nil
		}
	}
}

func (c *Consumer[R]) add(ctx context.Context, id, parentID string) error {
	if c.shard(id) != nil {
		return nil
	}
	s := &Shard{ID: id, Parent: c.shard(parentID)}
	if s.Parent == nil && parentID != "" { // both may be newer than the last page; none is old enough to expire
		return fmt.Errorf("the shard %s is listed without its parent %s", id, parentID)
	}
	created, err := Created(id)
	if err != nil {
		return err
	}
	if c.Kind == FromLatest && created.Before(c.Since) {
		answer, err := c.Call(ctx, "GetShardIterator", Request{StreamArn: c.ARN, ShardID: id, ShardIteratorType: "LATEST"})
		if err != nil {
			return err
		}
		s.latest = answer.ShardIterator
	}
	c.Shards = append(c.Shards, s)
	return nil
}

// position gets an iterator, or "" at the shard's end. It sometimes resumes at the checkpoint itself, and reads that
// record again.
func (c *Consumer[R]) position(ctx context.Context, s *Shard) (iterator string, _ error) {
	r := Request{StreamArn: c.ARN, ShardID: s.ID, ShardIteratorType: "TRIM_HORIZON", SequenceNumber: s.Checkpoint}
	inclusive := s.Checkpoint != "" && rand.IntN(3) == 0
	switch {
	case inclusive:
		r.ShardIteratorType = "AT_SEQUENCE_NUMBER"
	case s.Checkpoint != "":
		r.ShardIteratorType = "AFTER_SEQUENCE_NUMBER"
	case s.latest != "":
		return s.latest, nil
	}
	answer, err := c.Call(ctx, "GetShardIterator", r)
	if err != nil || !inclusive {
		return answer.ShardIterator, err
	}
	answer, err = c.Call(ctx, "GetRecords", Request{ShardIterator: answer.ShardIterator, Limit: 1})
	if err != nil {
		return "", err
	}
	if len(answer.Records) == 0 {
		return "", errors.New("a page at a checkpoint is empty")
	}
	if got := answer.Records[0].SequenceNumber(); got != s.Checkpoint {
		return "", fmt.Errorf("%w: an iterator at %s in the shard %s begins with %s", ErrWrongAnswer, s.Checkpoint, s.ID, got)
	}
	return answer.NextShardIterator, nil
}

// Read returns the next page of a shard that is Ready, and moves its checkpoint past that.
func (c *Consumer[R]) Read(ctx context.Context, s *Shard, limit int) ([]R, error) {
	if s.Iterator == "" {
		iterator, err := c.position(ctx, s)
		if err != nil {
			return nil, err
		}
		s.Iterator, s.Finished = iterator, iterator == ""
		if s.Finished {
			return nil, nil
		}
	}
	page, err := c.Call(ctx, "GetRecords", Request{ShardIterator: s.Iterator, Limit: limit})
	if err != nil {
		return nil, err
	}
	if len(page.Records) > limit {
		return nil, fmt.Errorf("%w: a page has %d records, and its limit is %d", ErrWrongAnswer, len(page.Records), limit)
	}
	s.Iterator, s.Finished = page.NextShardIterator, page.NextShardIterator == ""
	if n := len(page.Records); n > 0 {
		s.Checkpoint = page.Records[n-1].SequenceNumber()
	}
	return page.Records, nil
}
