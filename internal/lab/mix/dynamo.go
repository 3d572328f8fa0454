package mix

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/server/dynamo"
)

const (
	entryDynamoDB  = "dynamodb"
	dynamoGateways = 3
)

// Events of entryDynamoDB.
const (
	eventAttempts      = "HTTP attempts"
	eventRetries       = "HTTP attempts that are the SDK's retries"
	eventUnanswered    = "HTTP attempts without an answer"
	eventServerErrors  = "HTTP attempts with status 500"
	eventItemHistories = "linearizable histories of an item"
	eventPayments      = "transfers with a token"
	eventTokenRepeats  = "transfers that were repeated after an unknown outcome"
	eventAudits        = "audits of the total"
	eventTableScans    = "scans of the table"
	eventIndexScans    = "scans of an index"
	eventEntryAudits   = "snapshots whose indexes equal their items"
	eventPausedIndexes = "indexes that were built while a gateway was paused"
	eventLiarNoticed   = "gateway processes that have logged a lie"
	eventGatewayKills  = "kills of a gateway"
)

// DynamoDB returns a run in which applications use DynamoDB's API through a caller, beside kills, a liar,
// and splits and moves of their table.
func DynamoDB(caller DynamoDBCaller, faults time.Duration) Options {
	required := map[string]int{"kill": 2, eventSplit: 1, eventMoved: 2, eventGatewayKills: 2, eventPausedIndexes: 1, eventItemHistories: 3, eventPayments: 10,
		eventTokenRepeats: 1, eventAudits: 3, eventTableScans: 3, eventIndexScans: 3, eventEntryAudits: 3,
		eventAttempts: 1, eventRetries: 1, eventUnanswered: 1, eventServerErrors: 0, eventLiarNoticed: 1}
	return Options{
		Entries: []string{entryDynamoDB, "split", "move", "kill"},
		Time:    faults,
		preset: preset{accountCount: 2, shardCount: 8, // with maxSplits, that bounds the shards of the DynamoDB table too
			steadyLiar: true, movesBank: true, dynamoCaller: caller, required: required,
			pacing: map[string]pacing{entryDynamoDB: {len(dynamoWorkloads), 200 * time.Millisecond},
				"split": {period: 10 * time.Second}, "move": {period: 3 * time.Second}, "kill": {period: 8 * time.Second}}},
	}
}

// dynamoWorkloads has one for each caller of entryDynamoDB. The last is the one that must work after the faults, beside auditDynamoDB.
var dynamoWorkloads = [...]func(*dynamoTable, context.Context) error{
	(*dynamoTable).killGateway, (*dynamoTable).rebuildIndex, (*dynamoTable).auditEntries,
	(*dynamoTable).rewrite, (*dynamoTable).scanAny, (*dynamoTable).pay, (*dynamoTable).pay, (*dynamoTable).auditAccounts, (*dynamoTable).contend,
}

// dynamoRun has the gateways of entryDynamoDB, which last through all clusters of a run.
type dynamoRun struct {
	*run
	caller   DynamoDBCaller
	http     recordingClient
	gateways [dynamoGateways]dynamoGateway
	started  int          // callers
	losses   model.Ledger // has only restores and announced losses

	creating sync.Mutex
	table    atomic.Pointer[dynamoTable] // the newest
}

type dynamoGateway struct {
	config aws.Config
	dir    string
	flags  []string
	paused atomic.Bool

	mu      sync.Mutex // held for as long as somebody keeps it stopped
	process *launch.Process
}

// servesDynamoDB reports whether a binary has the API.
func servesDynamoDB(ctx context.Context, binary string) bool {
	help, _ := exec.CommandContext(ctx, binary, "gateway", "--help").Output() // a machine's program may have no gateway
	return bytes.Contains(help, []byte("--dynamodb-listen"))
}

func (t *turn) startDynamoDB(ctx context.Context) error {
	d := &dynamoRun{run: t.run, caller: t.dynamoCaller}
	if d.caller == nil {
		d.caller = callOnce
	}
	t.dynamo = d
	id, secret := dynamo.Credentials(t.client)
	key := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: id, SecretAccessKey: secret}, nil
	})
	for i := range d.gateways {
		g, address := &d.gateways[i], fmt.Sprintf("%s:%d", t.host, 7381+i)
		g.config = aws.Config{Region: "local", BaseEndpoint: new("http://" + address), Credentials: key, HTTPClient: &d.http}
		g.dir, g.flags = fmt.Sprint("dynamodb-gateway", i), []string{"--listen", "none", "--dynamodb-listen", address}
		if i == 0 { // it answers with status 500 before its callers give up
			g.flags = append(g.flags, "--timeout", "1s")
		}
		if err := copyDir(t.path(g.dir), t.path(appDir)); err != nil {
			return err
		} else if err := d.restart(g, func() {}); err != nil {
			return err
		}
	}
	return t.Patience.Require(ctx, model.Bystanders, "creating a DynamoDB table", func() error {
		_, err := d.currentTable(ctx)
		return err
	})
}

// restart kills a gateway, calls meanwhile, and starts it again.
func (d *dynamoRun) restart(g *dynamoGateway, meanwhile func()) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	crash := d.kill(g)
	meanwhile()
	process, err := launch.Start(d.program(append([]string{"gateway", "--dir", g.dir}, g.flags...)...), d.path(g.dir+".log"), (*exec.Cmd).Start)
	g.process = process
	return errors.Join(crash, err)
}

// kill returns a violation if the gateway has crashed, or has survived a panic in a request.
func (d *dynamoRun) kill(g *dynamoGateway) error {
	if g.process == nil {
		return nil
	}
	g.process.Kill()
	text := g.process.Log()
	if strings.Contains(text, "contradicted f+1 others") {
		d.count(eventLiarNoticed)
	}
	if crashLine.MatchString(text) || strings.Contains(text, "panic serving") {
		return model.Bystanders.Violated("%s.log has a panic", g.dir)
	}
	return nil
}

func (d *dynamoRun) close() {
	for i := range d.gateways {
		d.note(entryDynamoDB, d.kill(&d.gateways[i]))
	}
	d.http.transport.CloseIdleConnections()
}

func (d *dynamoRun) killGateway(ctx context.Context) error {
	if !launch.Sleep(ctx, 4*time.Second+rand.N(8*time.Second)) {
		return ctx.Err()
	}
	g := &d.gateways[rand.IntN(dynamoGateways)]
	if g.paused.Load() {
		return nil
	}
	return d.restart(g, func() {
		d.log.Printf("%s is killed", g.dir)
		d.count(eventGatewayKills)
		launch.Sleep(ctx, rand.N(time.Second))
	})
}

// dynamoCalls returns the step of the next workload.
func (r *run) dynamoCalls() step {
	workload := dynamoWorkloads[r.dynamo.started%len(dynamoWorkloads)]
	r.dynamo.started++
	return r.dynamo.onTable(workload)
}

// onTable returns a step that judges a table only until a restore or a loss, which may leave any part of it.
func (d *dynamoRun) onTable(workload func(*dynamoTable, context.Context) error) step {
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
	d.creating.Lock()
	defer d.creating.Unlock()
	t := d.table.Load()
	if t == nil || d.losses.RolledBack(t.created) {
		t = &dynamoTable{dynamoRun: d, created: model.Now()}
		t.rows = &dataset{client: d.client.Keyspace(dynamo.DefaultKeyspace), name: d.unique("items"), isTable: true}
		d.table.Store(t)
	}
	return t, t.create(ctx)
}

// loseDynamoTable records that a restore or a loss begins. Call the result with its outcome.
func (r *run) loseDynamoTable(affects func(*dataset) bool) func(model.Outcome) {
	if r.dynamo == nil || !affects(r.dynamo.table.Load().rows) {
		return func(model.Outcome) {}
	}
	return r.dynamo.losses.Lose()
}

// orDynamoTable sometimes chooses the table of entryDynamoDB in place of a dataset, and always in that entry's preset.
func (t *turn) orDynamoTable(d *dataset) *dataset {
	if t.dynamo != nil && (t.dynamoCaller != nil || t.random.IntN(3) == 0) {
		return t.dynamo.table.Load().rows
	}
	return d
}

// auditDynamoDB follows all other calls.
func (t *turn) auditDynamoDB(ctx context.Context) error {
	for i := range t.dynamo.gateways { // which may have refused to start without a cluster
		if g := &t.dynamo.gateways[i]; g.process == nil || g.process.Exited() {
			t.note(entryDynamoDB, t.dynamo.restart(g, func() {}))
		}
	}
	return t.dynamo.onTable(func(table *dynamoTable, ctx context.Context) error {
		err := errors.Join(table.pay(ctx), table.auditAccounts(ctx), table.checkSnapshot(ctx), table.checkScan(ctx, ""))
		return cmp.Or(err, table.auditIndexes(ctx))
	})(ctx)
}
