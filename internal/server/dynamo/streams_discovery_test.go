package dynamo_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/bubble"
)

// follower is a consumer that asks only for the shards after the highest ID that it knows.
type follower struct {
	since     time.Time // unless zero, it starts at LATEST in a shard whose ID has an earlier time
	highest   string
	iterators []string // parents first
	records   []record
}

// createdAt returns the time in a shard's ID, which Flink and Kinesis's adapter read.
func (c consumer) createdAt(shardID string) time.Time {
	millis, err := strconv.ParseInt(strings.Split(shardID, "-")[1], 10, 64)
	c.must(err)
	return time.UnixMilli(millis)
}

func (f *follower) poll(c consumer) {
	c.Helper()
	for more := true; more; {
		d := c.askStreams("", "DescribeStream", `{"StreamArn": %q, "Limit": 2, "ExclusiveStartShardId": %q}`, c.arn, f.highest).StreamDescription
		for _, s := range d.Shards {
			start := "TRIM_HORIZON"
			if c.createdAt(s.ShardID).Before(f.since) {
				start = "LATEST"
			}
			f.highest, f.iterators = s.ShardID, append(f.iterators, c.seek("", s.ShardID, start, ""))
		}
		more = d.LastEvaluatedShardID != ""
	}
	for i, iterator := range f.iterators {
		records, next := c.drain(iterator, 100)
		f.records, f.iterators[i] = append(f.records, records...), next
	}
}

func TestConsumersFindNewShardsByTheirIDs(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		g := startGrownTable(t, network)
		c := g.createStreamed(2, bothImages)
		early := g.recolour("", "red")
		bubble.Advance(2 * time.Second)
		fromStart, fromLatest := &follower{}, &follower{since: time.Now()}
		var later []string
		for _, step := range []func() []string{
			func() []string { return nil },
			func() []string { return slices.Concat(g.splitTo(4, "one"), g.recolour("red", "green")) },
			func() []string { return slices.Concat(g.splitTo(10, "two"), g.recolour("green", "blue")) },
		} {
			later = append(later, step()...)
			fromStart.poll(c)
			c.gateway = g.world.gateway() // it has listed nothing yet
			fromLatest.poll(c)
		}
		g.expectRecords(fromStart.records, slices.Concat(early, later)...)
		g.expectRecords(fromLatest.records, later...)
		if all := c.shards(); len(all) != len(fromStart.iterators) || c.createdAt(all[len(all)-1].ShardID).After(time.Now()) {
			g.Errorf("the consumer knows %d of the shards %v", len(fromStart.iterators), all)
		}
	})
}

func TestIteratorStartsAtATime(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		g := startGrownTable(t, network)
		c := g.createStreamed(1, bothImages)
		pause := func() int64 {
			bubble.Advance(2 * time.Second)
			defer bubble.Advance(2 * time.Second)
			return time.Now().Unix()
		}
		first := g.recolour("", "red")
		beforeSplit := pause()
		second := g.splitTo(2, "one")
		afterSplit := pause()
		third := g.recolour("red", "green")
		const seek = `{"StreamArn": %q, "ShardId": %q, "ShardIteratorType": %q%s}`
		for at, want := range map[int64][]string{0: slices.Concat(first, second, third), beforeSplit: slices.Concat(second, third), afterSplit: third, pause(): nil} {
			var got []record
			for _, s := range c.shards() {
				a := c.askStreams("", "GetShardIterator", seek, c.arn, s.ShardID, "AT_TIMESTAMP", `, "Timestamp": `+strconv.FormatInt(at, 10)+".5")
				records, _ := c.drain(a.ShardIterator, 100)
				got = append(got, records...)
			}
			g.expectRecords(got, want...)
		}
		root := c.shards()[0].ShardID
		c.askStreams(invalid, "GetShardIterator", seek, c.arn, root, "AT_TIMESTAMP", "")
		c.askStreams(invalid, "GetShardIterator", seek, c.arn, root, "LATEST", `, "Timestamp": 1`)
	})
}
