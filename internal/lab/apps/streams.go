package apps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/lab/consumer"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/server/dynamo"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// Events of the application Streams.
const (
	EventRecords         = "pages of a stream's records"
	EventResumed         = "shards that a restarted consumer has resumed"
	EventLagged          = "shards that existed before a consumer had read their parent and grandparent"
	EventCopies          = "copies from a stream that equal the table"
	EventStreamEnded     = "consumers that were told of a restore"
	EventRestoredRecords = "pages of a restored table's new stream"
	EventDeletedStreams  = "streams that all consumers have finished after their table's deletion"
)

const (
	streamItems  = 96
	hotWriters   = 4   // write one item through one gateway at once, which commits them together in a table without a stream
	paddingBytes = 200 // so that the table splits
	copyTime     = 30 * time.Second
)

// streamWorkloads has one for each caller of the application Streams.
var streamWorkloads = [...]func(*stream, context.Context) error{
	(*stream).killGateway, (*stream).follow, (*stream).lag, (*stream).writePair, (*stream).writeHot, (*stream).writeAny, (*stream).writeAny,
	(*stream).liveShortly,
}

// streamRun is the application Streams. It shares the gateways of the application DynamoDB.
type streamRun struct {
	*dynamoRun
	callers int
	lost    model.Ledger // has only announced losses and restores of the cluster

	// newestProtocol says that the run has begun with it. Before version 9, a shard's ID lacks the time of
	// its split, so only a consumer that lists all shards is safe. A release of that time keeps no deleted table's stream.
	newestProtocol bool

	opening slowLock
	newest  atomic.Pointer[stream]

	shortBusy slowLock // guards short
	short     *shortLived
}

// stream is a table's stream between two restores, with its writers and consumers.
type stream struct {
	*streamRun
	rows    *Dataset
	prefix  string // of its items; a restored table also has those of earlier streams
	created model.Moment
	arn     string // set under streamRun.opening, once the stream is enabled
	former  string // the stream of this table before a restore

	changes model.Changes
	eager   []*streamConsumer // one of each kind
	laggard *streamConsumer
	quiet   atomic.Bool // the writers wait for a comparison

	restoring atomic.Bool // a restore of the table has begun
	restored  atomic.Bool // a restore is complete
	abandoned atomic.Bool // the outcome of a restore is unknown
	deleting  bool        // see deleteLast
}

func (r *Run) startStreams(ctx context.Context) error {
	if err := r.startDynamoGateways(); err != nil {
		return err
	}
	r.streams = &streamRun{dynamoRun: r.dynamo, opening: make(slowLock, 1), shortBusy: make(slowLock, 1)}
	r.streams.newestProtocol = r.client.ControlPlane().Versions(ctx).Active() >= protocol.Newest
	r.streams.replace("")
	r.atEnd(Streams, r.streams.onStream((*stream).audit))
	r.atEnd(Streams, r.streams.onStream((*stream).deleteLast))
	return r.Patience.Require(ctx, model.Bystanders, "creating a table with a stream", func() error {
		_, err := r.streams.current(ctx)
		return err
	})
}

// replace begins with the stream of a table, which is new if its name is empty.
func (r *streamRun) replace(table string) *stream {
	s := r.newStream(table)
	r.newest.Store(s)
	return s
}

func (r *streamRun) newStream(table string) *stream {
	s := &stream{streamRun: r, prefix: r.Unique("item"), created: model.Now()}
	s.rows = &Dataset{Client: r.client.Keyspace(dynamo.DefaultKeyspace), Name: cmp.Or(table, r.Unique("streamed")), IsTable: true}
	s.eager, s.laggard = []*streamConsumer{newConsumer(s, consumer.ListsAll)}, newConsumer(s, consumer.ListsAll)
	if r.newestProtocol {
		s.eager = append(s.eager, newConsumer(s, consumer.AfterHighest), newConsumer(s, consumer.FromLatest))
	}
	return s
}

func (s *stream) consumers() []*streamConsumer { return append(slices.Clip(s.eager), s.laggard) }

// forEach calls do with each of some consumers, whether or not it fails for another.
func forEach(consumers []*streamConsumer, do func(*streamConsumer) error) (err error) {
	for _, c := range consumers {
		err = errors.Join(err, do(c))
	}
	return err
}

// current returns an enabled stream. It leaves one that was restored only when its consumers have been told.
func (r *streamRun) current(ctx context.Context) (*stream, error) {
	defer r.opening.lock()()
	if r.lost.RolledBack(model.Now()) {
		return nil, errLossUnderWay
	}
	s := r.newest.Load()
	if s.restored.Load() && s.arn != "" {
		if err := forEach(s.consumers(), func(c *streamConsumer) error { return c.expectEnd(ctx) }); err != nil {
			return nil, err
		}
	}
	switch {
	case s.abandoned.Load() || r.lost.RolledBack(s.created):
		s = r.replace("")
	case s.restored.Load():
		former := s.arn
		s = r.replace(s.rows.Name)
		s.former = former
	}
	if s.arn != "" {
		return s, nil
	}
	err := s.open(ctx)
	return s, excuse(err, r.lost.RolledBack(s.created))
}

var errLossUnderWay = errors.New("a loss is under way, or has an unknown outcome")

// open creates the table unless it exists, and fails until its stream is enabled.
func (s *stream) open(ctx context.Context) error {
	if s.former == "" {
		_, err := s.failOver(ctx, "CreateTable", fields{"TableName": s.rows.Name, "BillingMode": "PAY_PER_REQUEST",
			"KeySchema": keySchema("p"), "AttributeDefinitions": stringAttributes("p"),
			"StreamSpecification": fields{"StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES"}}, nil)
		if err != nil && !hasCode(err, apierr.InUse) {
			return err
		}
	}
	table, err := s.failOver(ctx, "DescribeTable", fields{"TableName": s.rows.Name}, nil)
	if err != nil {
		return err
	}
	arn := table.Table.LatestStreamArn
	if arn == s.former {
		return fmt.Errorf("the table %s has no new stream, but %q", s.rows.Name, arn)
	}
	described, err := s.failOver(ctx, "DescribeStream", fields{"StreamArn": arn}, nil)
	if err != nil {
		return err
	}
	if status := described.StreamDescription.StreamStatus; status != "ENABLED" {
		return fmt.Errorf("the stream of %s is %s", s.rows.Name, status)
	}
	if err := forEach(s.consumers(), func(c *streamConsumer) error { return c.join(ctx, arn) }); err != nil {
		return err
	}
	s.arn = arn
	return nil
}

// streamCalls returns the step of the next workload.
func (r *Run) streamCalls() Step {
	workload := streamWorkloads[r.streams.callers%len(streamWorkloads)]
	r.streams.callers++
	return r.streams.onStream(workload)
}

// onStream returns a step whose violations an announced loss excuses. A restore excuses only that something is not found,
// because every record that a consumer still gets must be right.
func (r *streamRun) onStream(workload func(*stream, context.Context) error) Step {
	return func(ctx context.Context) error {
		s, err := r.current(ctx)
		if errors.Is(err, errLossUnderWay) {
			return nil
		}
		if err != nil {
			return err
		}
		err = workload(s, ctx)
		return excuse(err, r.lost.RolledBack(s.created) || s.restoring.Load() && hasCode(err, apierr.NotFound))
	}
}

func (s *stream) key(n int) item { return item{"p": fmt.Sprint(s.prefix, "-", n)} }

func streamedItem(it item) model.Item { return model.Item{Value: it["v"], Count: number(it["n"])} }

func (s *stream) writeAny(ctx context.Context) error {
	return s.write(ctx, rand.IntN(dynamoGateways), rand.IntN(streamItems))
}

func (s *stream) writeHot(ctx context.Context) error {
	gateway, n := rand.IntN(dynamoGateways), rand.IntN(streamItems/8)
	return repeatAll(ctx, 0, slices.Repeat([]Step{func(ctx context.Context) error { return s.write(ctx, gateway, n) }}, hotWriters)...)
}

// addRequest is an update that always changes its item.
func (s *stream) addRequest(key item, value string) fields {
	return fields{"TableName": s.rows.Name, "Key": key, "UpdateExpression": "SET v = :v ADD n :n", "ExpressionAttributeValues": item{":v": value, ":n": "1"}}
}

// write puts, updates or deletes an item. It sometimes sends its request twice, so that a put or a deletion changes nothing.
func (s *stream) write(ctx context.Context, gateway, n int) (err error) {
	key, value := s.key(n), s.Unique("v")
	op, operation, input := model.ItemAdd, "UpdateItem", s.addRequest(key, value)
	switch rand.IntN(5) {
	case 0:
		op, operation, value = model.ItemDelete, "DeleteItem", ""
		input = fields{"TableName": s.rows.Name, "Key": key}
	case 1, 2:
		op, operation = model.ItemPut, "PutItem"
		input = fields{"TableName": s.rows.Name, "Item": item{"p": key["p"], "v": value, "padding": strings.Repeat("x", paddingBytes)}}
	}
	input["ReturnValues"] = "ALL_OLD"
	for more := true; more && err == nil && !s.quiet.Load(); more = rand.IntN(8) == 0 {
		_, err = s.call(ctx, gateway, operation, input, func() func(model.Outcome, *dynamoAnswer) {
			end := s.changes.Attempt(key["p"], op, value)
			return func(o model.Outcome, answer *dynamoAnswer) { end(o, streamedItem(answer.Attributes)) }
		})
	}
	return err
}

// writePair updates two items in a transaction, which mostly spans two shards.
func (s *stream) writePair(ctx context.Context) error {
	if s.quiet.Load() {
		return nil
	}
	order, value := rand.Perm(streamItems), s.Unique("v")
	a, b := s.key(order[0]), s.key(order[1])
	input := fields{"TransactItems": []fields{{"Update": s.addRequest(a, value)}, {"Update": s.addRequest(b, value)}}}
	_, err := s.call(ctx, rand.IntN(dynamoGateways), "TransactWriteItems", input, func() func(model.Outcome, *dynamoAnswer) {
		endA, endB := s.changes.Attempt(a["p"], model.ItemAdd, value), s.changes.Attempt(b["p"], model.ItemAdd, value)
		return func(o model.Outcome, _ *dynamoAnswer) {
			endA(o, model.Item{})
			endB(o, model.Item{})
		}
	})
	return err
}

func (s *stream) follow(ctx context.Context) error {
	return forEach(s.eager, func(c *streamConsumer) error { return c.follow(ctx) })
}

func (s *stream) lag(ctx context.Context) error { return s.laggard.lag(ctx) }

// audit stops the writers, lets all consumers catch up, and compares their copies with the table.
func (s *stream) audit(ctx context.Context) error {
	s.quiet.Store(true)
	defer s.quiet.Store(false)
	ctx, cancel := context.WithTimeout(ctx, copyTime)
	defer cancel()
	for {
		table, err := s.scan(ctx)
		if err == nil {
			err = forEach(s.consumers(), func(c *streamConsumer) error { return c.compare(ctx, table) })
		}
		if err == nil || isViolation(err) || !async.Sleep(ctx, time.Second/2) {
			return s.countSuccess(EventCopies, err)
		}
	}
}

// deleteLast follows the last audit, and leaves records that only the deleted table's stream has.
func (s *stream) deleteLast(ctx context.Context) error {
	if !s.deleting {
		if err := s.writePair(ctx); err != nil {
			return err
		}
		s.deleting = true
	}
	return s.deleteAndDrain(ctx)
}

func (s *stream) scan(ctx context.Context) (map[string]model.Item, error) {
	found, input := map[string]model.Item{}, fields{"TableName": s.rows.Name, "ConsistentRead": true}
	for more := true; more; {
		page, err := s.failOver(ctx, "Scan", input, nil)
		if err != nil {
			return nil, err
		}
		for _, it := range page.Items {
			if strings.HasPrefix(it["p"], s.prefix) {
				found[it["p"]] = streamedItem(it)
			}
		}
		input["ExclusiveStartKey"], more = page.LastEvaluatedKey, len(page.LastEvaluatedKey) > 0
	}
	return found, nil
}

// RestoreStream has an operator back up the table of the application Streams and restore it, which must end its stream.
// The table changes in between, and the consumers' copies are compared with it. Only one call may run at a time.
func (r *Run) RestoreStream(ctx context.Context, backUp func() error, restore func(table string) model.Outcome) error {
	return r.streams.onStream(func(s *stream, ctx context.Context) error {
		if err := backUp(); err != nil {
			return err
		}
		if err := s.writePair(ctx); err != nil { // a restore that would change nothing does nothing
			return err
		}
		if err := s.audit(ctx); err != nil {
			return err
		}
		s.restoring.Store(true)
		switch restore(s.rows.Name) {
		case model.Done:
			s.restored.Store(true)
		case model.Unknown:
			s.abandoned.Store(true)
		case model.NotDone:
			return errors.New("the table with a stream was not restored")
		}
		return nil
	})(ctx)
}

// EndStream records that a restore has replaced the cluster, which must end the stream of the application Streams.
// Call it between LoseDynamoTable and that loss's end.
func (r *Run) EndStream() {
	if r.streams != nil {
		r.streams.newest.Load().restored.Store(true)
	}
}
