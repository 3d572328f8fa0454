package apps

import (
	"context"
	"net"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
)

// Harness gives the applications a cluster, and takes their findings. Its methods are called concurrently,
// except AddKeys and NewGateway.
type Harness interface {
	// Note records how a step has ended. A *model.Violation fails the run.
	Note(name string, err error)
	// Count records an event.
	Count(event string)
	// Excuses reports whether something has happened since a moment that suspends a promise.
	Excuses(e Excuse, since model.Moment) bool

	// Genesis returns that of the present cluster.
	Genesis() *client.Genesis
	// AddKeys registers at least one new client key and at most k.Count, and returns their directories.
	AddKeys(ctx context.Context, k Keys) (dirs []string, _ error)
	// Open returns a new client with the key in a directory. Its calls time out after CallTimeout.
	Open(dir string) (*client.Client, error)

	// NewGateway returns a gateway that does not run yet. One for DynamoDB's API has the applications' key.
	NewGateway(GatewayOptions) (Gateway, error)
	// Dial connects to the address of a gateway.
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// Excuse is something that a harness may do, and after which some check does not apply.
// Restores and announced losses of a [Dataset] are in its ledger instead.
type Excuse int

// The excuses.
const (
	Rebuilt     Excuse = iota // a restore of the cluster or a recovery may have taken any keyspace back
	WrongClocks               // the nodes' time may differ from the applications'
	NoRenewals                // a correct client may have been unable to renew a lease while its group's time went on
	NodeDown                  // a node has been stopped or disturbed
	LostHistory               // a compaction, or a restore that was cancelled, may have ended a watch
)

// Keys describes new client keys.
type Keys struct {
	Prefix    string // of their names
	Count     int
	ReadOnly  bool
	Keyspaces string // the pattern to which they are confined; empty: none
}

// GatewayOptions describe a gateway.
type GatewayOptions struct {
	Name     string        // unique in the run; for its files
	Keyspace string        // for etcd's API and the HTTP API
	DynamoDB bool          // it serves that API instead
	Timeout  time.Duration // of its calls to the cluster; 0: the default
}

// Gateway is a process, or its model. Only Address is called concurrently with other methods.
type Gateway interface {
	Address() string // host:port, the same after each start
	Start() error
	// Kill ends the gateway if it runs. It returns a violation if that had crashed.
	Kill() error
	Running() bool
	// WhilePaused keeps a running gateway from answering until meanwhile returns.
	WhilePaused(meanwhile func() error) error
}
