package client

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/transport"
)

const (
	// DefaultKeyspace is the keyspace of clients that name none.
	DefaultKeyspace = "default"
	// DefaultTimeout is how long an operation may take, if its context says nothing.
	DefaultTimeout = 5 * time.Second

	tick = TickMillis * time.Millisecond
	// settleTime is how long a first request waits for links that are neither
	// made nor refused: it should reach all replicas at once.
	settleTime = 300 * time.Millisecond
)

// Options of a Client. Dir, or Genesis and Key, say whose client it is.
type Options struct {
	// Dir is the folder with genesis.json and key.pem, or the folder that
	// contains it as "client".
	Dir     string
	Genesis *Genesis
	Key     ed25519.PrivateKey

	// Epochs is what ended the epochs since Genesis, as far as it is known; with Dir
	// the folder has it.
	Epochs []*pbft.Closing
	// Addresses overrides, by node ID, the registered address at which a node is reached.
	Addresses map[int]string
	// Coordinators lists the IDs of nodes, best first, through which all operations go.
	// A coordinator sees them and can delay them, but the members sign their answers.
	// If it is empty, the client uses any node as a coordinator, but only while it
	// reaches fewer than a quorum of the members. Coordinators need protocol version 2.
	Coordinators []int
	// TrustAge limits how long the client relies on the membership that it last confirmed
	// with a quorum; see ErrTrustExpired. 0 means no limit.
	TrustAge time.Duration

	Keyspace string                // DefaultKeyspace if empty
	Timeout  time.Duration         // DefaultTimeout if 0
	Event    func(transport.Event) // told what links tell; may be nil
}

// Client is a connection to a cluster. Its methods may be called by any number
// of goroutines at once.
type Client struct {
	*shared
	as       kv.As // without an operation; see As
	borrowed bool  // Close does nothing
}

// shared is what clients that differ in their user have in common.
type shared struct {
	*router
	keyspace []byte
	isShard  bool        // of a table
	path     *route.Path // guarded by routing
	loop     *loop       // likewise; nil before the first call

	members  atomic.Pointer[members] // see current
	resolved atomic.Uint64           // the router's generation when members was stored

	limits        atomic.Pointer[kv.Limits] // last read; nil: none
	version1Until atomic.Int64              // nanoseconds after began until which kv.KeyChanges is not tried

	news  news
	fresh freshness
	owner ownerCheck

	agreed  atomic.Uint64 // reads that a quorum answered alike
	ordered atomic.Uint64 // reads for which it took the order

	// Guarded by mu.
	queue     []*call // handed in, not yet taken by run
	left      []*call // cancelled, likewise
	scheduled bool    // it is in ready
	used      time.Time
}

// call is one operation on its way.
type call struct {
	op       []byte
	deadline pbft.Ticks
	limit    pbft.Ticks // up to which deadline moves while the call waits behind others; 0: it stays
	started  pbft.Ticks // when it entered a core
	watch    *uint64    // not nil: wait until the keyspace is beyond this version
	locate   bool       // only wait until the route is checked
	denial   *Error     // why it lost its permission
	leave    bool       // only end the call that waits
	read     bool       // writes nothing: need not be ordered
	mayWrite bool       // of a read: the client cannot check that it writes nothing
	page     bool       // of a read: its result may be long
	short    bool       // of a read: its result is known to be short
	checked  bool       // against the limits of the store
	exact    bool       // of a read: at one version
	again    bool       // sent anew after its session had expired
	left     bool       // cancelled: nobody waits for it
	token    uint64     // in a core
	done     chan outcome
}

// outcome ends a call.
type outcome struct {
	result  []byte
	read    bool // not ordered: the result is of machine.Reader
	version uint64
	err     error
}

// Open makes a client and begins to connect to all replicas; it does not wait
// for them. Errors are of the folder's files.
func Open(o Options) (*Client, error) {
	c, err := newClient(o)
	if err != nil {
		return nil, err
	}
	c.current()
	go c.run()
	if o.TrustAge > 0 {
		go c.keepTrust()
	}
	return c, nil
}

// newClient returns a client that has no links or goroutines yet.
func newClient(o Options) (c *Client, err error) {
	var dir string
	var known *directory.Copy
	if o.Genesis != nil && o.Key != nil {
		known, err = files.FirstDirectory(o.Genesis, o.Epochs)
	} else if dir, o.Genesis, o.Key, err = files.ReadClient(o.Dir); err == nil {
		known, err = files.ReadDirectory(dir, o.Genesis)
		if err == nil && o.Keyspace != string(pbft.ClusterKeyspace) {
			err = checkClientKey(dir, known, auth.NewSigner(o.Key).Public())
		}
	}
	if err = cmp.Or(err, checkKeyspace([]byte(o.Keyspace))); err != nil {
		return nil, err
	}
	identity, err := transport.NewIdentity(o.Key)
	if err != nil {
		return nil, err
	}
	r := &router{
		genesis: o.Genesis, signer: auth.NewSigner(o.Key), timeout: cmp.Or(max(o.Timeout, 0), DefaultTimeout),
		coordinators: slices.Clone(o.Coordinators),
		began:        time.Now(), inbox: transport.NewInbox(0), table: route.NewTable(known, auth.Ed25519{}),
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}), paging: make(chan struct{}, pagesInFlight),
		groups: map[uint64]*members{}, suspects: map[auth.PublicKey]bool{}, keyspaces: map[binding]*shared{},
		surveys: map[pbft.SessionID]*question{}, probes: map[uint64]*probing{},
	}
	r.pool = pool{identity: identity, inbox: r.inbox, override: maps.Clone(o.Addresses), event: o.Event, changed: r.linkChanged}
	r.table.HasDirectory = r.table.HasDirectory || o.Genesis.Protocol > ProtocolVersion
	r.cache.load(dir, r.table)
	if err := r.loadTrust(o.TrustAge); err != nil {
		return nil, err
	}
	r.generation.Store(1)
	r.first = r.bind(binding{keyspace: cmp.Or(o.Keyspace, DefaultKeyspace)})
	return &Client{shared: r.first}, nil
}

func checkKeyspace(name []byte) error {
	if len(name) > pbft.MaxKeyspace {
		return Refuse("give a shorter one", "the keyspace name has %d bytes; it must have 1 to %d", len(name), pbft.MaxKeyspace)
	}
	return nil
}

// Keyspace returns a client of another keyspace that shares this client's links, routes
// and goroutine. It is cheap, and clients of the same name share a session. The result
// acts for no user, because users belong to a keyspace. It needs no closing, and ends
// with the client that Open returned. If the name is too long, its operations fail.
func (c *Client) Keyspace(name string) *Client {
	return &Client{shared: c.bind(binding{keyspace: cmp.Or(name, DefaultKeyspace)}), borrowed: true}
}

// Genesis is the cluster's genesis.
func (c *Client) Genesis() *Genesis { return c.genesis }

// Config is the configuration of the group that owns the keyspace, as far as the client knows.
func (c *Client) Config() *pbft.Config { return c.current().cfg }

// Do has one operation of the machine executed and returns its result. The
// error is an *Error. The operation's bytes must not change until Do returns.
// With a deadline in ctx, or else the client's time-out, Do returns at the
// latest one tick after it; when ctx is cancelled, at once. After an error that is
// [Unknown] the operation may still take effect.
func (c *Client) Do(ctx context.Context, op []byte) ([]byte, error) {
	out := c.do(ctx, &call{op: op})
	return out.result, out.err
}

// Read runs a read-only operation of a machine.Reader without ordering it: it
// takes one round trip and no disk write. The result is linearizable, because a
// quorum of replicas must return the same bytes.
//
// If they do not, for example under concurrent writes, or if the machine declines
// the read, the operation is ordered as by [Client.Do]. The machine's Execute
// must therefore answer it as its Read does. Deadlines and errors are those of Do.
func (c *Client) Read(ctx context.Context, op []byte) ([]byte, error) {
	out := c.do(ctx, &call{op: op, read: true, mayWrite: true})
	return out.result, out.err
}

// do hands a call to the loop and waits for its end.
func (c *Client) do(ctx context.Context, k *call) outcome {
	if !k.checked && len(k.op) > pbft.MaxOperation {
		return outcome{err: notDone(fmt.Sprintf("the operation has %d bytes; the limit is %d", len(k.op), pbft.MaxOperation), "split it")}
	}
	k.deadline, k.limit = c.deadlines(ctx)
	k.done = make(chan outcome, 1)
	if !c.hand(k) {
		return outcome{err: errClosed}
	}
	select {
	case out := <-k.done:
		return out
	case <-ctx.Done():
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return <-k.done // the core keeps the deadline, and knows whether it was sent
	}
	c.mu.Lock()
	c.left = append(c.left, k)
	c.schedule()
	c.mu.Unlock()
	return <-k.done // the loop knows whether it was sent, and keeps it no longer
}

// hand gives a call to the loop, unless the client is closed.
func (c *Client) hand(k *call) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	if err := checkKeyspace(c.keyspace); err != nil {
		k.done <- outcome{err: err}
		return true
	}
	c.queue = append(c.queue, k)
	c.schedule()
	return true
}

// schedule has the router run this keyspace's loop. The caller holds mu.
func (s *shared) schedule() {
	if !s.scheduled {
		s.scheduled, s.ready = true, append(s.ready, s)
	}
	tell(s.wake)
}

// Reads counts the operations that wrote nothing: those that a quorum answered alike, and
// those that had to be ordered because it did not.
func (c *Client) Reads() (agreed, ordered uint64) { return c.agreed.Load(), c.ordered.Load() }

// Suspects lists the IDs of the nodes that contradicted f+1 others in their replies to
// this client, in any keyspace, ascending.
func (c *Client) Suspects() []int {
	c.routing.Lock()
	defer c.routing.Unlock()
	var ids []int
	for _, m := range c.groups {
		for seat, key := range m.cfg.Members {
			if c.suspects[key] && m.ids[seat] >= 0 {
				ids = append(ids, m.ids[seat])
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Close ends the client. Calls under way end with an Error.
func (c *Client) Close() {
	if !c.borrowed {
		c.close()
	}
}

func (c *Client) reachable() string { return c.current().reachable() }

func (r *router) ticksAt(t time.Time) pbft.Ticks {
	if d := t.Sub(r.began); d > 0 {
		return pbft.Ticks((d + tick - 1) / tick)
	}
	return 0
}
