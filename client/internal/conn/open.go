package conn

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/transport"
)

// Options say which cluster a Router talks to, and as whom. They have no defaults.
type Options struct {
	Dir     string      // where epochs, routes and confirmations are kept; empty: nowhere
	Stamp   files.Stamp // of Dir from before it was read; zero: unknown
	Genesis *files.Genesis
	Known   *directory.Copy // what is already verified of the directory
	Key     files.Key

	// The others are described at client.Options.
	Addresses    map[int]string
	Coordinators []int
	TrustAge     time.Duration
	Keyspace     string
	Timeout      time.Duration
	Event        func(transport.Event)

	TimeoutIsDefault bool // the program has chosen no Timeout

	visiting bool // the router only checks a successor, and follows no further
}

// Open starts a router, and returns the session of o.Keyspace. It begins to connect to
// that keyspace's members, and does not wait for them.
func Open(o Options) (*Keyspace, error) {
	r, err := newRouter(o)
	if err != nil {
		return nil, err
	}
	r.version.needed = max(o.Genesis.Protocol, o.Known.Protocol()) < protocol.OldestServed
	r.first.Members()
	go r.run()
	if o.TrustAge > 0 {
		go r.keepTrust()
	}
	return r.first, nil
}

// newRouter returns a router that has no links or goroutines yet.
func newRouter(o Options) (*Router, error) {
	if err := checkKeyspace([]byte(o.Keyspace)); err != nil {
		return nil, err
	}
	identity, err := o.Key.Identity(o.Known.Epoch.Config.Cluster)
	if err != nil {
		return nil, err
	}
	identity = identity.Through(route.CoordinatorAddresses(o.Known.Snapshot, o.Coordinators, o.Addresses)...)
	if role := o.Known.Key(o.Key.Public()).Role; role == directory.NodeKey || role == directory.OperatorKey {
		identity = identity.Protected()
	}
	r := &Router{
		options: o, Timeout: o.Timeout, coordinators: slices.Clone(o.Coordinators),
		began: sshagent.Now(), inbox: transport.NewInbox(0), table: route.NewTable(o.Known, auth.Ed25519{}),
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
		groups: map[uint64]*Members{}, suspects: map[auth.PublicKey]bool{}, keyspaces: map[Binding]*Keyspace{},
	}
	r.Signer, r.table.Reader = o.Key.ForRequests(), o.Key.Public()
	r.pool = pool{identity: identity, inbox: r.inbox, stalls: &r.stalls, override: maps.Clone(o.Addresses), event: o.Event, changed: r.linkChanged}
	r.options.Known, r.options.Addresses, r.options.Coordinators = nil, r.pool.override, r.coordinators
	r.genesis.Store(o.Genesis)
	r.family = []files.Lineage{files.ReadLineage(o.Genesis, o.Dir)}
	r.search.disabled, r.search.stamp = o.visiting, o.Stamp
	r.operators = operatorWatch{nonce: rand.Uint64(), polledAt: time.Now(), asked: map[*transport.Link]uint64{}}
	r.cache.load(o.Dir, r.table)
	if err := r.loadTrust(o.TrustAge); err != nil {
		return nil, err
	}
	r.generation.Store(1)
	r.first = r.Bind(Binding{Keyspace: o.Keyspace})
	return r, nil
}

// Close ends the calls under way with an Error, and closes the links. It may be called again.
func (r *Router) Close() {
	r.once.Do(func() { r.trust.finish(); close(r.stop) })
	<-r.done
	r.search.attempts.Wait()
	r.routing.Lock()
	r.pool.closed = true
	r.pool.drop(func(*Peer) bool { return true })
	r.routing.Unlock()
	r.pool.closing.Wait()
	r.cache.writing.Wait()
	r.inbox.Close()
}

// Closed returns a channel that is closed once Close has begun.
func (r *Router) Closed() <-chan struct{} { return r.stop }
