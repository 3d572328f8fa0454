package client

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/clusterdir"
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

	Keyspace string                // DefaultKeyspace if empty
	Timeout  time.Duration         // DefaultTimeout if 0
	Event    func(transport.Event) // told what links tell; may be nil
}

// Client is a connection to a cluster. Its methods may be called by any number
// of goroutines at once.
type Client struct {
	*shared
	as kv.As // without an operation; see As
}

// shared is what clients that differ in their user have in common.
type shared struct {
	genesis  *Genesis
	folder   string         // where epochs are remembered; empty: nowhere
	override map[int]string // Options.Addresses
	identity *transport.Identity
	event    func(transport.Event) // may be nil
	members  atomic.Pointer[members]
	signer   auth.Signer
	keyspace []byte
	timeout  time.Duration
	began    time.Time
	inbox    *transport.Inbox

	strange atomic.Bool // somebody has another key than this client knows: a later member?

	wake chan struct{} // capacity 1
	stop chan struct{}
	done chan struct{} // closed when run has returned
	once sync.Once

	news    news
	queries memberQueries

	agreed  atomic.Uint64 // reads that a quorum answered alike
	ordered atomic.Uint64 // reads for which it took the order

	mu       sync.Mutex
	closed   bool
	queue    []*call                      // handed in, not yet taken by run
	left     []*call                      // cancelled, likewise
	failed   []string                     // by replica: why its link is down, "" if it is not known to be
	suspects []bool                       // by replica
	surveys  map[pbft.SessionID]*question // of surveys under way
	probes   map[uint64]*probing          // of probes under way, by nonce
}

// call is one operation on its way.
type call struct {
	op       []byte
	deadline pbft.Ticks
	watch    *uint64 // not nil: wait until the keyspace is beyond this version
	leave    bool    // only end the call that waits
	read     bool    // writes nothing: need not be ordered
	mayWrite bool    // of a read: the client cannot check that it writes nothing
	exact    bool    // of a read: at one version
	again    bool    // sent anew after its session had expired
	left     bool    // cancelled: nobody waits for it
	token    uint64  // in a core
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
	var folder string
	if o.Genesis == nil || o.Key == nil {
		var err error
		if folder, o.Genesis, o.Key, err = clusterdir.ReadClient(o.Dir); err != nil {
			return nil, err
		}
		if o.Epochs, err = ReadEpochs(folder, o.Genesis); err != nil {
			return nil, err
		}
	}
	cfg, err := o.Genesis.Config()
	if err != nil {
		return nil, err
	}
	first, err := o.Genesis.First()
	if err != nil {
		return nil, err
	}
	if o.Keyspace == "" {
		o.Keyspace = DefaultKeyspace
	}
	if len(o.Keyspace) > pbft.MaxKeyspace {
		return nil, Refuse("give a shorter one", "the keyspace name has %d bytes; it must have 1 to %d", len(o.Keyspace), pbft.MaxKeyspace)
	}
	if o.Timeout <= 0 {
		o.Timeout = DefaultTimeout
	}
	identity, err := transport.NewIdentity(o.Key)
	if err != nil {
		return nil, err
	}
	n := len(cfg.Members)
	c := &Client{shared: &shared{
		genesis: o.Genesis, folder: folder, identity: identity, event: o.Event, signer: auth.NewSigner(o.Key), keyspace: []byte(o.Keyspace), timeout: o.Timeout,
		override: o.Addresses, began: time.Now(), inbox: transport.NewInbox(0),
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
		failed: make([]string, n), suspects: make([]bool, n),
		surveys: map[pbft.SessionID]*question{}, probes: map[uint64]*probing{},
	}}
	c.join(members{cfg: cfg, conf: first}.after(0, o.Epochs), nil)
	go newLoop(c).run()
	return c, nil
}

// Genesis is the cluster's genesis.
func (c *Client) Genesis() *Genesis { return c.genesis }

// Config is the configuration of the cluster's group.
func (c *Client) Config() *pbft.Config { return c.members.Load().cfg }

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
	if len(k.op) > pbft.MaxOperation {
		return outcome{err: notDone(fmt.Sprintf("the operation has %d bytes; the limit is %d", len(k.op), pbft.MaxOperation), "split it")}
	}
	end := time.Now().Add(c.timeout)
	if given, ok := ctx.Deadline(); ok {
		end = given
	}
	k.deadline, k.done = c.ticksAt(end), make(chan outcome, 1)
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
	c.mu.Unlock()
	c.signal()
	return <-k.done // the loop knows whether it was sent, and keeps it no longer
}

// hand gives a call to the loop, unless the client is closed.
func (c *Client) hand(k *call) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.queue = append(c.queue, k)
		c.signal()
	}
	return !c.closed
}

// Reads counts the operations that wrote nothing: those that a quorum answered alike, and
// those that had to be ordered because it did not.
func (c *Client) Reads() (agreed, ordered uint64) { return c.agreed.Load(), c.ordered.Load() }

// Suspects lists the replicas that contradicted f+1 others in their replies to
// this client, ascending.
func (c *Client) Suspects() []int {
	c.mu.Lock()
	defer c.mu.Unlock()
	var ids []int
	for id, bad := range c.suspects {
		if bad {
			ids = append(ids, id)
		}
	}
	return ids
}

// Close ends the client. Calls under way end with an Error.
func (c *Client) Close() {
	c.once.Do(func() { close(c.stop) })
	<-c.done
	var group sync.WaitGroup
	for _, l := range c.members.Load().links {
		group.Go(l.Close)
	}
	group.Wait()
	c.inbox.Close()
}

func (c *Client) signal() { tell(c.wake) }

// linked notes what became of a link.
func (c *Client) linked(id int, failure string) {
	c.mu.Lock()
	c.failed[id] = failure
	for _, p := range c.probes {
		tell(p.news)
	}
	c.mu.Unlock()
	c.signal()
}

// connected counts the links that are made, and reports whether no other is
// likely to follow at once.
func (c *Client) connected() (count int, settled bool) {
	settled = true
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, l := range c.members.Load().links {
		if l.Connected() {
			count++
		} else if c.failed[id] == "" {
			settled = false
		}
	}
	return count, settled || time.Since(c.began) > settleTime
}

// reachable says in words which replicas are connected, and why not the others.
func (c *Client) reachable() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	up := 0
	var why []string
	m := c.members.Load()
	for id, l := range m.links {
		switch {
		case l.Connected():
			up++
		case c.failed[id] != "":
			why = append(why, fmt.Sprintf("replica %d at %s: %s", id, m.conf.Nodes[id].Address, c.failed[id]))
		default:
			why = append(why, fmt.Sprintf("replica %d at %s: still connecting", id, m.conf.Nodes[id].Address))
		}
	}
	text := fmt.Sprintf("%d of %d replicas are connected", up, len(m.links))
	if quorum := m.cfg.Size().Quorum(); up < quorum {
		text += fmt.Sprintf(", but %d are needed", quorum)
	}
	if len(why) > 0 {
		text += " (" + strings.Join(why[:min(len(why), 4)], ", ") + ")"
	}
	return text
}

// unreached is what to do if fewer than weak replicas are connected.
func (c *Client) unreached(weak int) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	others := 0
	for _, why := range c.failed {
		if strings.HasPrefix(why, transport.RefusedKey.String()) {
			others++
		}
	}
	if others >= weak {
		return "their keys do not match this client directory: copy the file " + clusterdir.EpochsFile + " from an up-to-date client directory or, if the cluster was rebuilt (tagma recover quorum), ask its operator for the new client directory"
	}
	return "start the nodes, or see `tagma status`"
}

func (c *Client) ticksAt(t time.Time) pbft.Ticks {
	if d := t.Sub(c.began); d > 0 {
		return pbft.Ticks((d + tick - 1) / tick)
	}
	return 0
}
