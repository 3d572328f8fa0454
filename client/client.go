package client

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// DefaultKeyspace is the keyspace of clients that name none.
	DefaultKeyspace = "default"
	// DefaultTimeout is how long an operation may take, if its context says nothing.
	DefaultTimeout = 5 * time.Second

	tick = conn.Tick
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
	Epochs []*message.Closing
	// Addresses overrides, by node ID, the registered address at which a node is reached.
	// One entry suffices to find a cluster that has moved, or was restored at other addresses.
	Addresses map[int]string
	// Coordinators lists the IDs of nodes, best first, through which all operations go.
	// A coordinator sees them and can delay them, but the members sign their answers.
	// If it is empty, the client uses any node as a coordinator, but only while it
	// reaches fewer than a quorum of the members.
	// The listed nodes also open tunnels to the nodes that the client cannot connect to.
	Coordinators []int
	// TrustAge limits how long the client relies on the membership that it last confirmed
	// with a quorum; see ErrTrustExpired. 0 means no limit.
	TrustAge time.Duration

	Keyspace string          // DefaultKeyspace if empty
	Timeout  time.Duration   // DefaultTimeout if 0
	Event    func(LinkEvent) // told what links tell; may be nil
}

// Client is a connection to a cluster. Its methods may be called by any number
// of goroutines at once.
type Client struct {
	conn     *conn.Keyspace
	reads    *readLimits // shared by the clients of all keyspaces
	shards   *shardCache // likewise
	txns     *txnState   // likewise
	part     tablePart
	logins   *keyring // likewise
	as       actor
	caller   callerTraits
	borrowed bool // Close does nothing
}

// callerTraits says who makes the calls of a Client. The clients that it derives, such as those of
// other keyspaces and of a table's shards, inherit them.
type callerTraits struct {
	fanOut      bool // it makes other calls at the same time; see conn.Call.FanOut
	ownsStream  bool // it may discard a stream's records; see streamguard.go
	timesLeases bool // the deadline of each keep-alive is that of its lease
}

// Open makes a client and begins to connect to all replicas; it does not wait
// for them. Errors are of the folder's files.
func Open(o Options) (*Client, error) {
	settings, err := o.load()
	if err != nil {
		return nil, err
	}
	keyspace, err := conn.Open(settings)
	if err != nil {
		return nil, err
	}
	return newClient(keyspace), nil
}

func newClient(keyspace *conn.Keyspace) *Client {
	return &Client{conn: keyspace, reads: &readLimits{pages: make(chan struct{}, pagesInFlight)},
		shards: &shardCache{trees: map[shard.Table]*atomic.Pointer[shardTree]{}}, txns: new(txnState), logins: newKeyring(nil)}
}

// load reads the client directory, unless the options have a genesis and a key, and fills in the defaults.
func (o Options) load() (settings conn.Options, err error) {
	var dir string
	var stamp files.Stamp
	var known *directory.Copy
	key := files.PrivateKey(o.Key)
	if o.Genesis != nil && o.Key != nil {
		known, err = files.FirstDirectory(o.Genesis, o.Epochs)
	} else if dir, err = files.FindClient(o.Dir); err == nil {
		stamp = files.StampOf(dir)
		if o.Genesis, known, err = files.ReadKnown(dir); err == nil {
			key, err = files.OpenKey(dir)
		}
		if err == nil && o.Keyspace != string(pbft.ClusterKeyspace) {
			err = checkClientKey(dir, known, key.Public())
		}
	}
	return conn.Options{
		Dir: dir, Stamp: stamp, Genesis: o.Genesis, Key: key, Known: known,
		Addresses: o.Addresses, Coordinators: o.Coordinators, TrustAge: o.TrustAge, Event: o.Event,
		Keyspace: cmp.Or(o.Keyspace, DefaultKeyspace), Timeout: cmp.Or(max(o.Timeout, 0), DefaultTimeout), TimeoutIsDefault: o.Timeout <= 0,
	}, err
}

// checkClientKey refuses the key of a node or an operator, which can never become a client's.
func checkClientKey(dir string, known *directory.Copy, key auth.PublicKey) error {
	if role := known.Key(key).Role; role == directory.NodeKey || role == directory.OperatorKey {
		if files.UsesAgent(dir) {
			return Refuse("use a directory from `tagma client add`", "%s has an operator's key, which cannot access data", dir)
		}
		return Refuse("restore both files from the client directory that `tagma init` made, or use one from `tagma client add`: keys of operators and nodes cannot access data", "%s: the key in %s is not a client key of this cluster", dir, KeyFile)
	}
	return nil
}

// Keyspace returns a client of another keyspace that shares this client's links, routes
// and goroutine. It is cheap, and clients of the same name share a session. The result
// acts for no user, because users belong to a keyspace. It needs no closing, and ends
// with the client that Open returned. If the name is too long, its operations fail.
func (c *Client) Keyspace(name string) *Client {
	return c.bind(conn.Binding{Keyspace: cmp.Or(name, DefaultKeyspace)})
}

// bind returns a client of another session on the same connection. It acts for no user.
func (c *Client) bind(b conn.Binding) *Client {
	return &Client{conn: c.conn.Router.Bind(b), reads: c.reads, shards: c.shards, txns: c.txns, logins: c.logins,
		caller: c.caller, borrowed: true}
}

// fanOut is ControlPlane.FanOut.
func (c *Client) fanOut(calls int) *Client {
	if calls <= 1 {
		return c
	}
	marked := *c
	marked.caller.fanOut = true
	return &marked
}

// Genesis is the cluster's genesis. It changes when the client follows a restore or a recovery.
func (c *Client) Genesis() *Genesis { return c.conn.Router.Genesis() }

// Config is the configuration of the group that owns the keyspace, as far as the client knows.
func (c *Client) Config() *GroupConfig { return c.current().conn.Members().Config }

// Do has one operation of the machine executed and returns its result. The
// error is an *Error. The operation's bytes must not change until Do returns.
// With a deadline in ctx, or else the client's time-out, Do returns at the
// latest one tick after it; when ctx is cancelled, at once. After an error that is
// [Unknown] the operation may still take effect.
func (c *Client) Do(ctx context.Context, op []byte) ([]byte, error) {
	out := c.current().conn.Do(ctx, &conn.Call{Op: op})
	return out.Result, out.Err
}

// Read runs a read-only operation of a machine.Reader without ordering it: it
// takes one round trip and no disk write. The result is linearizable, because a
// quorum of replicas must return the same bytes.
//
// If they do not, for example under concurrent writes, or if the machine declines
// the read, the operation is ordered as by [Client.Do]. The machine's Execute
// must therefore answer it as its Read does. Deadlines and errors are those of Do.
func (c *Client) Read(ctx context.Context, op []byte) ([]byte, error) {
	out := c.current().conn.Do(ctx, &conn.Call{Op: op, Read: true, MayWrite: true})
	return out.Result, out.Err
}

// Reads counts the operations that wrote nothing: those that a quorum answered alike, and
// those that had to be ordered because it did not.
func (c *Client) Reads() (agreed, ordered uint64) { return c.current().conn.Reads() }

// Suspects lists the IDs of the nodes that contradicted f+1 others in their replies to
// this client, in any keyspace, ascending.
func (c *Client) Suspects() []int { return c.conn.Router.Suspects() }

// Close ends the client. Calls under way end with an Error.
func (c *Client) Close() {
	if !c.borrowed {
		c.logins.awaitCatchUps(c.conn.Router.Timeout)
		c.conn.Router.Close()
	}
}

// soon is ControlPlane.Soon.
func (c *Client) soon(ctx context.Context) context.Context { return c.conn.Router.Soon(ctx) }
