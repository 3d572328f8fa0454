package console

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const idleTime = 30 * time.Second

// connection is the console's link to the cluster, with the answers that all browsers share.
type connection struct {
	options Options
	ctx     context.Context // for shared queries, which must outlive the request that started them
	cancel  context.CancelFunc
	admin   *admin.Conn
	client  *client.Client // nil with Options.NoData

	lastView        cached[view]
	lastActivity    cached[activity]
	lastHealth      cached[health.Report]
	lastDiagnosis   cached[diagnosis]
	lastEvidence    cached[evidence]
	lastListing     cached[listing]
	lastSources     cached[health.Sources]
	lastRanking     cached[ranking]
	lastUnavailable cached[[]lostGroup]
	shardLists      shardLists
	listed          atomic.Int64 // keyspaces in lastListing
	keyValue        atomic.Bool  // the cluster is known to be a key-value store
}

func connect(o Options) (_ *connection, err error) {
	c := &connection{options: o}
	if c.admin, err = admin.Open(o.Client); err != nil {
		return nil, err
	}
	if !o.NoData {
		if c.client, err = openClient(o); err != nil {
			c.admin.Close()
			return nil, err
		}
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

// openClient gives Options.User the login that the command line has saved. Those of Options.Login stay in this process.
func openClient(o Options) (*client.Client, error) {
	c, err := client.Open(o.Client)
	if err != nil || o.User == "" || o.Client.Key != nil {
		return c, err
	}
	if c, err = c.ControlPlane().WithSavedLogins(o.Client.Dir); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// dialer keeps a connection while requests use it, and for idleTime afterwards.
type dialer struct {
	options  Options
	idleTime time.Duration

	mu      sync.Mutex
	current *connection
	users   int
	expiry  *time.Timer
	closed  bool
}

func (d *dialer) acquire() (_ *connection, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, net.ErrClosed
	}
	if d.current == nil {
		if d.current, err = connect(d.options); err != nil {
			return nil, err
		}
		d.expiry = time.AfterFunc(d.idleTime, d.disconnect)
	}
	d.users++
	return d.current, nil
}

func (d *dialer) release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.users--
	d.expiry.Reset(d.idleTime)
}

// with calls use with the connection.
func (d *dialer) with(use func(*connection) error) error {
	c, err := d.acquire()
	if err != nil {
		return err
	}
	defer d.release()
	return use(c)
}

// disconnect closes the connection if it is unused or the dialer is closed.
func (d *dialer) disconnect() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if c := d.current; c != nil && (d.users == 0 || d.closed) {
		d.current = nil
		c.cancel()
		if c.client != nil {
			c.client.Close()
		}
		c.admin.Close()
	}
}

func (d *dialer) close() {
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	d.disconnect()
}

// cached runs one query at a time, and reuses its result for a while.
type cached[T any] struct {
	mu    sync.Mutex
	at    time.Time
	value T
	err   error
}

func (c *cached[T]) get(maxAge time.Duration, query func(previous T) (T, error)) (T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) >= maxAge {
		c.value, c.err = query(c.value)
		c.at = time.Now()
	}
	return c.value, c.err
}
