package apps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/server/dynamo"
)

const dynamoGateways = 3

// Events of the application DynamoDB.
const (
	EventAttempts      = "HTTP attempts"
	EventRetries       = "HTTP attempts that are the SDK's retries"
	EventUnanswered    = "HTTP attempts without an answer"
	EventServerErrors  = "HTTP attempts with status 500"
	EventItemHistories = "linearizable histories of an item"
	EventPayments      = "transfers with a token"
	EventTokenRepeats  = "transfers that were repeated after an unknown outcome"
	EventAudits        = "audits of the total"
	EventTableScans    = "scans of the table"
	EventIndexScans    = "scans of an index"
	EventEntryAudits   = "snapshots whose indexes equal their items"
	EventPausedIndexes = "indexes that were built while a gateway was paused"
	EventGatewayKills  = "kills of a gateway"
)

// dynamoWorkloads has one for each caller of the application DynamoDB. The last is the one that must work after the faults, beside auditDynamoDB.
var dynamoWorkloads = [...]func(*dynamoTable, context.Context) error{
	(*dynamoTable).killGateway, (*dynamoTable).rebuildIndex, (*dynamoTable).auditEntries, (*dynamoTable).importRecords,
	(*dynamoTable).rewrite, (*dynamoTable).scanAny, (*dynamoTable).pay, (*dynamoTable).pay, (*dynamoTable).auditAccounts, (*dynamoTable).contend,
}

// dynamoRun has the gateways of the applications DynamoDB and Streams, which last through all clusters of a run.
type dynamoRun struct {
	*Run
	caller   DynamoDBCaller
	http     recordingClient
	gateways [dynamoGateways]dynamoGateway
	started  int          // callers
	losses   model.Ledger // has only restores and announced losses

	creating slowLock
	table    atomic.Pointer[dynamoTable] // the newest
}

type dynamoGateway struct {
	Gateway
	name    string
	config  aws.Config
	paused  atomic.Bool
	stopped slowLock // held for as long as somebody keeps it stopped
}

// slowLock may be held across calls and sleeps. A goroutine that waits for a sync.Mutex would stop virtual time.
type slowLock chan struct{}

func (l slowLock) lock() (unlock func()) {
	l <- struct{}{}
	return func() { <-l }
}

func (r *Run) startDynamoDB(ctx context.Context) error {
	if err := r.startDynamoGateways(); err != nil {
		return err
	}
	r.atEnd(DynamoDB, r.auditDynamoDB)
	return r.Patience.Require(ctx, model.Bystanders, "creating a DynamoDB table", func() error {
		_, err := r.dynamo.currentTable(ctx)
		return err
	})
}

// startDynamoGateways starts them once, for all applications.
func (r *Run) startDynamoGateways() (err error) {
	if r.dynamo != nil {
		return nil
	}
	d := &dynamoRun{Run: r, caller: r.DynamoDBCaller, http: recordingClient{&r.transport}, creating: make(slowLock, 1)}
	if d.caller == nil {
		d.caller = callOnce
	}
	id, secret := dynamo.Credentials(r.client)
	key := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: id, SecretAccessKey: secret}, nil
	})
	for i := range d.gateways {
		g, o := &d.gateways[i], GatewayOptions{Name: fmt.Sprint("dynamodb-gateway", i), DynamoDB: true}
		if i == 0 { // it answers with status 500 before its callers give up
			o.Timeout = time.Second
		}
		if g.Gateway, err = r.serve(o); err != nil {
			return err
		}
		g.name, g.stopped = o.Name, make(slowLock, 1)
		g.config = aws.Config{Region: "local", BaseEndpoint: new("http://" + g.Address()), Credentials: key, HTTPClient: d.http}
	}
	r.dynamo = d
	return nil
}

// reviveGateways starts those that have refused to start without a cluster.
func (d *dynamoRun) reviveGateways() {
	for i := range d.gateways {
		if g := &d.gateways[i]; !g.Running() {
			d.Note(DynamoDB, g.restart(func() {}))
		}
	}
}

// restart kills a gateway, calls meanwhile, and starts it again.
func (g *dynamoGateway) restart(meanwhile func()) error {
	defer g.stopped.lock()()
	crash := g.Kill()
	meanwhile()
	return errors.Join(crash, g.Start())
}

func (d *dynamoRun) killGateway(ctx context.Context) error {
	if !async.Sleep(ctx, 4*time.Second+rand.N(8*time.Second)) {
		return ctx.Err()
	}
	g := &d.gateways[rand.IntN(dynamoGateways)]
	if g.paused.Load() {
		return nil
	}
	return g.restart(func() {
		d.Log.Printf("%s is killed", g.name)
		d.Count(EventGatewayKills)
		async.Sleep(ctx, rand.N(time.Second))
	})
}

// dynamoCalls returns the step of the next workload.
func (r *Run) dynamoCalls() Step {
	workload := dynamoWorkloads[r.dynamo.started%len(dynamoWorkloads)]
	r.dynamo.started++
	return r.dynamo.onTable(workload)
}

// onTable returns a step that judges a table only until a restore or a loss, which may leave any part of it.
func (d *dynamoRun) onTable(workload func(*dynamoTable, context.Context) error) Step {
	return func(ctx context.Context) error {
		if d.losses.RolledBack(model.Now()) { // one is under way, or has an unknown outcome
			return nil
		}
		began := model.Now()
		t, err := d.currentTable(ctx)
		if err == nil {
			began, err = t.created, workload(t, ctx)
		}
		if err != nil && d.losses.RolledBack(began) {
			return errors.New(err.Error())
		}
		return err
	}
}

// currentTable returns a table that no restore or loss has touched, and creates one if need be.
func (d *dynamoRun) currentTable(ctx context.Context) (*dynamoTable, error) {
	defer d.creating.lock()()
	t := d.table.Load()
	if t == nil || d.losses.RolledBack(t.created) {
		t = &dynamoTable{dynamoRun: d, created: model.Now()}
		t.rows = &Dataset{Client: d.client.Keyspace(dynamo.DefaultKeyspace), Name: d.Unique("items"), IsTable: true}
		d.table.Store(t)
	}
	return t, t.create(ctx)
}

// LoseDynamoTable records that a restore or a loss begins. Call the result with its outcome.
func (r *Run) LoseDynamoTable(affects func(*Dataset) bool) func(model.Outcome) {
	var ends []func(model.Outcome)
	for rows, losses := range r.dynamoTables() {
		if affects(rows) {
			ends = append(ends, losses.Lose())
		}
	}
	return func(o model.Outcome) {
		for _, end := range ends {
			end(o)
		}
	}
}

// dynamoTables returns the Tagma tables behind the DynamoDB tables that are in use, each with the ledger of its losses.
func (r *Run) dynamoTables() map[*Dataset]*model.Ledger {
	tables := map[*Dataset]*model.Ledger{}
	if r.dynamo != nil && r.dynamo.table.Load() != nil {
		tables[r.dynamo.table.Load().rows] = &r.dynamo.losses
	}
	if r.streams != nil {
		tables[r.streams.newest.Load().rows] = &r.streams.lost
	}
	return tables
}

// DynamoTable returns the Tagma table behind some DynamoDB table that is in use, or nil if the run has none.
func (r *Run) DynamoTable() *Dataset {
	tables := slices.Collect(maps.Keys(r.dynamoTables()))
	if len(tables) == 0 {
		return nil
	}
	return tables[rand.IntN(len(tables))]
}

// auditDynamoDB follows all other calls.
func (r *Run) auditDynamoDB(ctx context.Context) error {
	return r.dynamo.onTable(func(table *dynamoTable, ctx context.Context) error {
		err := errors.Join(table.pay(ctx), table.auditAccounts(ctx), table.checkSnapshot(ctx), table.checkScan(ctx, ""))
		return cmp.Or(err, table.auditIndexes(ctx))
	})(ctx)
}
