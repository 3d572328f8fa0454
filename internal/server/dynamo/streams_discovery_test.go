package dynamo_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	labconsumer "github.com/tagma-db/tagma/internal/lab/consumer"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/bubble"
)

// follower is one of the consumers that the workloads have too.
type follower struct {
	*gateway
	reader  labconsumer.Consumer[record]
	records []record
}

func (r record) SequenceNumber() string { return r.Dynamodb.SequenceNumber }

func (c consumer) follower(kind labconsumer.Kind) *follower {
	f := &follower{gateway: c.gateway}
	f.reader = labconsumer.Consumer[record]{Kind: kind, Since: time.Now(), ARN: c.arn, Call: f.call}
	return f
}

func (f *follower) call(_ context.Context, operation string, r labconsumer.Request) (
	a labconsumer.Answer[record], _ error) {
	body, err := json.Marshal(r)
	f.must(err)
	answer := f.try(streamsAPI+operation, "%s", body)
	if answer.Code != "" {
		return a, fmt.Errorf("%s %s: %s", operation, body, answer.Raw)
	}
	err = json.Unmarshal(answer.Raw, &a)
	return a, err
}

// poll looks for shards, and reads a page of each whose turn has come.
func (f *follower) poll(limit int) {
	f.Helper()
	f.must(f.reader.Discover(f.Context()))
	for _, s := range f.reader.Shards {
		if s.Ready() {
			records, err := f.reader.Read(f.Context(), s, limit)
			f.must(err)
			f.records = append(f.records, records...)
		}
	}
}

// Consumers of three kinds get every record once and in order, through two levels of splits, restarts and their
// table's deletion.
func TestConsumersFindNewShardsByTheirIDs(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		g := startGrownTable(t, network)
		c := g.createStreamed(2, bothImages)
		early := g.recolour("", "red")
		bubble.Advance(2 * time.Second)
		followers := []*follower{c.follower(labconsumer.ListsAll), c.follower(labconsumer.AfterHighest),
			c.follower(labconsumer.FromLatest)}
		poll := func() {
			restarted := g.world.gateway() // it has listed nothing yet
			for _, f := range followers {
				f.gateway = restarted
				f.reader.Restart()
				f.poll(5) // this leaves it behind
			}
		}
		poll()
		later := slices.Concat(g.splitTo(4, "one"), g.recolour("red", "green"))
		poll()
		later = slices.Concat(later, g.splitTo(10, "two"), g.recolour("green", "blue"))
		g.do("DeleteTable", itemsTable)
		g.createStreamed(1, bothImages)
		g.put("t0", "of the next table")
		poll()

		all := c.shards()
		for _, f := range followers {
			for polls := 0; !f.reader.Finished() && polls < len(all); polls++ {
				f.poll(1000)
			}
			if !f.reader.Finished() || len(f.reader.Shards) != len(all) {
				t.Errorf("kind %d knows %d of %d shards, or has not finished them", f.reader.Kind, len(f.reader.Shards), len(all))
			}
			if f.reader.Kind == labconsumer.FromLatest {
				g.expectRecords(f.records, later...)
			} else {
				g.expectRecords(f.records, slices.Concat(early, later)...)
			}
		}
		isGrandchild := func(s *labconsumer.Shard) bool { return s.Parent != nil && s.Parent.Parent != nil }
		newest, err := labconsumer.Created(all[len(all)-1].ShardID)
		if !slices.ContainsFunc(followers[0].reader.Shards, isGrandchild) || newest.After(time.Now()) || err != nil {
			t.Errorf("the shards lack two levels of splits, or have a wrong time (%v): %v", err, all)
		}
	})
}

func TestWaitForAClockThatIsFarBehindCanBeRepeated(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		g.createStreamed(1, bothImages)
		table := g.table().ControlPlane()
		g.must(table.AwaitTime(t.Context(), time.Now().Unix()+2))
		err := table.AwaitTime(t.Context(), time.Now().Unix()+60)
		if err == nil || store.Explain(err).Code != apierr.Throttling {
			t.Errorf("a group that is a minute behind gives %v", err)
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
