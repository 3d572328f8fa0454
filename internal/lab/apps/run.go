package apps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	// CallTimeout bounds one operation of a client.
	CallTimeout = 10 * time.Second

	failurePause = 100 * time.Millisecond // the least before a background task is repeated
)

// Events that the applications on the bank count.
const (
	EventTransferAcross  = "transfers across groups"
	EventHistoryAcross   = "commits of a history across groups"
	EventFraudCommitted  = "commits of a hostile client"
	EventFraudLockPrefix = "measured locks of a client that " // and one of Frauds
)

// Options size the applications of a run.
type Options struct {
	Seed     uint64
	Names    []string // of the applications; others are ignored
	KeyDir   string   // has the key of the applications' client
	Patience model.Patience
	Log      *log.Logger

	// Place returns a keyspace name with a prefix, if possible in a group, counted modulo their number. Nil returns the prefix.
	Place func(group int, prefix string) string

	Impatient bool // until Conclude, hasty applications and the shop give calls up even while the cluster is healthy
	// LongestOutage is for how long the faults may leave no quorum, in all. 0 means that nothing bounds it.
	LongestOutage time.Duration

	Accounts, Shards int           // of the bank
	FleetSize        int           // agents; 0: the default
	SpreadCallers    int           // that each write to another keyspace in a step of the fleet; at most 256
	Burst            time.Duration // for which callers work without a pause; bursts leave CPU time for the rest of the run
	LockBound        time.Duration // for which a lock may outlast its deadline while no node is down; 0: any time
	SnapshotTimeout  time.Duration // 0: CallTimeout for each call

	HistoryTime, HistoryPause time.Duration // the most of one history, and before each of its steps; 0: the default

	DynamoDBCaller DynamoDBCaller // nil: one attempt, without an SDK
}

// Run has the data and the state of the applications on one cluster, and on those that replace it.
type Run struct {
	Harness
	Options

	Shop, Bank *Dataset  // a keyspace and a table
	Vault      *Dataset  // a keyspace with users; nil until CreateVault
	Secret     kv.Secret // of Password; likewise

	client     *client.Client
	numbers    atomic.Int64
	steps      map[string]Step   // of the last caller of each application
	transport  http.Transport    // to the gateways
	closers    []func()          // in the order of opening
	checks     map[string][]Step // by application; see atEnd
	began      model.Moment      // of SetUp
	concluding atomic.Bool

	background context.Context // of the tasks
	stopTasks  context.CancelFunc
	tasks      sync.WaitGroup // what goes on between steps

	shop         *shop
	growth       *growth
	lockOrder    lockOrder
	reader       *client.Client
	tenant       confinedKey
	vaultConn    *grpc.ClientConn
	tableGateway Gateway
	dynamo       *dynamoRun // nil without the applications DynamoDB and Streams
	streams      *streamRun // nil without that application
	fleet        fleet
	swindler     swindler
	transferred  transferLog
}

// New returns a run that has no data yet. The caller closes it.
func New(h Harness, o Options) *Run {
	r := &Run{Harness: h, Options: o, steps: map[string]Step{}, checks: map[string][]Step{}}
	r.transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) { return r.Dial(ctx, address) }
	r.background, r.stopTasks = context.WithCancel(context.Background())
	return r
}

// SetUp creates the data, keys and gateways of the applications. It must precede all faults. The caller closes c after the run.
func (r *Run) SetUp(ctx context.Context, c *client.Client) error {
	r.client, r.began = c, model.Now()
	r.Shop = &Dataset{Client: c, Name: r.place(0, "shop")}
	r.Bank = &Dataset{Client: c, Name: "bank", IsTable: true}
	table, err := c.CreateTable(ctx, r.Bank.Name, client.TableOptions{TableLayout: client.TableLayout{Shards: r.Shards}})
	if err != nil {
		return err
	}
	if err := model.OpenAccounts(ctx, table, r.Accounts); err != nil {
		return err
	}
	for _, a := range r.selected() {
		if a.setUp == nil {
			continue
		}
		if err := a.setUp(r, ctx); err != nil {
			return fmt.Errorf("setting up %s: %w", a.Name, err)
		}
	}
	return nil
}

func (r *Run) selected() []Application {
	return slices.DeleteFunc(slices.Clone(All), func(a Application) bool { return !slices.Contains(r.Names, a.Name) })
}

// NewCaller returns the step of one more caller of an application. It is not safe for concurrent use.
func (r *Run) NewCaller(a Application) Step {
	next := a.caller(r)
	r.steps[a.Name] = func(ctx context.Context) error {
		if a.hasty && r.Impatient {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, r.timeout())
			defer cancel()
		}
		called := model.Now()
		err := next(ctx)
		if !r.rolledBack(called) {
			err = cmp.Or(model.CheckRefusal(a.Name, err), err)
		}
		if isViolation(err) && r.voided(a) {
			return nil
		}
		return err
	}
	return r.steps[a.Name]
}

// timeout returns that of one call; see Options.Impatient.
func (r *Run) timeout() time.Duration {
	if !r.Impatient || r.concluding.Load() {
		return CallTimeout
	}
	limits := []time.Duration{20 * time.Millisecond, 500 * time.Millisecond, 3 * time.Second, CallTimeout}
	return time.Millisecond + rand.N(limits[rand.IntN(len(limits))])
}

func (r *Run) voided(a Application) bool { return a.private && r.Excuses(Rebuilt, r.began) }

// excuse turns a violation into a mere failure if there is a reason.
func excuse(err error, reason bool) error {
	if err == nil || !reason {
		return err
	}
	return errors.New(err.Error())
}

// atEnd adds a check that follows the last step of an application, and is repeated while it fails.
// Call it while the application is set up, or a caller is made.
func (r *Run) atEnd(name string, check Step) { r.checks[name] = append(r.checks[name], check) }

// Conclude follows the last fault and the last step. It requires that all leases end, that every application
// works again, also beside the others, and that all data is there.
func (r *Run) Conclude(ctx context.Context) {
	require := func(name string, rule model.Rule, what string, try Step) {
		r.Note(name, r.Patience.Require(ctx, rule, what, func() error { return try(ctx) }))
	}
	r.concluding.Store(true)
	if r.dynamo != nil {
		r.dynamo.reviveGateways()
	}
	async.Sleep(ctx, time.Until(r.fleet.expiry))
	require("audit", model.Leaks, "the expiry of leases and locks", r.findLeasedKeys)
	var checks sync.WaitGroup
	for name, next := range r.steps {
		checks.Go(func() { require(name, model.Bystanders, "the application "+name, next) })
	}
	checks.Wait()
	for _, a := range r.selected() {
		for _, check := range r.checks[a.Name] {
			if !r.voided(a) {
				require(a.Name, model.Bystanders, "the last check of "+a.Name, check)
			}
		}
	}
	r.stopTasks()
	r.tasks.Wait()
	require("compete", model.Bystanders, "running the bank's applications together", r.compete)
	for _, d := range r.Datasets() {
		require("audit", model.WayBack, "the last snapshot", func(ctx context.Context) error { return r.Audit(ctx, d) })
	}
}

// Close ends the background work, the gateways and the clients that the run has opened.
func (r *Run) Close() {
	r.stopTasks()
	r.tasks.Wait()
	for _, end := range slices.Backward(r.closers) {
		end()
	}
	r.transport.CloseIdleConnections()
}

// Unique returns a name that no other call returns, and that contains no other such name.
func (r *Run) Unique(prefix string) string { return fmt.Sprintf("%s%06d", prefix, r.numbers.Add(1)) }

func (r *Run) place(group int, prefix string) string {
	if r.Place == nil {
		return prefix
	}
	return r.Place(group, prefix)
}

// countSuccess counts an event unless there is an error, which it returns.
func (r *Run) countSuccess(event string, err error) error {
	if err == nil {
		r.Count(event)
	}
	return err
}

func (r *Run) addKey(ctx context.Context, k Keys) (dir string, _ error) {
	k.Count = 1
	dirs, err := r.AddKeys(ctx, k)
	if err != nil {
		return "", err
	}
	return dirs[0], nil
}

// connect opens a client until the run is closed.
func (r *Run) connect(dir string) (*client.Client, error) {
	c, err := r.Open(dir)
	if err == nil {
		r.closers = append(r.closers, c.Close)
	}
	return c, err
}

// serve runs a gateway until the run is closed.
func (r *Run) serve(o GatewayOptions) (Gateway, error) {
	g, err := r.NewGateway(o)
	if err != nil {
		return nil, err
	}
	r.closers = append(r.closers, func() { r.Note(o.Name, g.Kill()) })
	return g, g.Start()
}
