package conn

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft"
)

// visitTime bounds the wait for a quorum of a successor.
const visitTime = 5 * time.Second

// Why a client does not follow a successor whose signatures suffice.
var (
	errNotVouched = errors.New("it answers at too few of the known addresses, and no new address of it was given")
	errStillAlive = errors.New("a quorum of this client's own cluster is still running")
	errNotServing = errors.New("it does not serve this client")
)

// Genesis returns the genesis of the cluster, which changes when the client follows a restore or a recovery.
func (r *Router) Genesis() *files.Genesis { return r.genesis.Load() }

// root returns the session of group 0's cluster keyspace.
func (r *Router) root() *Keyspace { return r.Bind(Binding{Keyspace: string(pbft.ClusterKeyspace)}) }

// follow moves the client to the first cluster of a lineage, or says why it does not.
// vouched is called with routing held.
func (r *Router) follow(l files.Lineage, vouched func() bool) error {
	r.routing.Lock()
	defer r.routing.Unlock()
	err := r.mayFollow(l, vouched)
	var table *route.Table
	began := time.Now()
	if err == nil {
		r.routing.Unlock()
		table, err = r.visit(l[0])
		r.routing.Lock()
	}
	if err == nil {
		err = r.mayFollow(l, vouched) // the own cluster may have answered meanwhile
	}
	if err == nil {
		r.succeed(l, table)
		r.trust.confirmed.Store(began.UnixMilli())
	} else if !errors.Is(err, files.ErrNotLater) {
		r.search.refusal = fmt.Sprintf("this client does not follow to the restored cluster %s, because %v", l[0].ID(), err)
	}
	return err
}

// mayFollow checks all that needs no answer from the successor. The caller holds routing.
func (r *Router) mayFollow(l files.Lineage, vouched func() bool) error {
	var family []wire.Digest
	for _, known := range r.family {
		family = append(family, known.Clusters()...)
	}
	if err := l.CheckSuccession(r.Genesis(), family, r.table.Policy()); err != nil {
		return err
	}
	own := r.membersOf(r.table.Group(0))
	if count, _ := own.connected(); count >= own.Config.Size().Quorum() {
		return errStillAlive
	}
	if !vouched() {
		return errNotVouched
	}
	return nil
}

// visit has a quorum of a cluster's group 0 answer this client's key, so that it never leaves for
// a cluster that does not run or admit it. It returns the routes that it has verified.
func (r *Router) visit(g *files.Genesis) (_ *route.Table, err error) {
	o := r.options
	o.Dir, o.Genesis, o.Keyspace, o.Event, o.Timeout, o.visiting = "", g, string(pbft.ClusterKeyspace), nil, visitTime, true
	if o.Known, err = files.FirstDirectory(g, nil); err != nil {
		return nil, err
	}
	there, err := Open(o)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", errNotServing, err)
	}
	defer there.Router.Close()
	answered := make(chan error, 1)
	go func() {
		answered <- there.Do(context.Background(), &Call{Op: control.EncodeOp(0, &control.Version{}), Read: true}).Err
	}()
	select {
	case err = <-answered:
	case <-r.stop:
		err = ErrClosed
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %v", errNotServing, err)
	}
	for { // the own cluster gets the time to connect that a first request gives it
		r.routing.Lock()
		_, settled := r.membersOf(r.table.Group(0)).connected()
		r.routing.Unlock()
		if settled || !r.Rest(context.Background()) {
			break
		}
	}
	there.Router.routing.Lock()
	defer there.Router.routing.Unlock()
	return there.Router.table.Clone(), nil
}

// succeed replaces all that the router knows of its cluster. The caller holds routing.
func (r *Router) succeed(l files.Lineage, table *route.Table) {
	old := r.Genesis()
	r.cache.succeed(old, l)
	r.genesis.Store(l[0])
	r.family = append(r.family, l)
	if !l[0].Continues(old) {
		r.losses++
		r.floors.reset()
	}
	r.table.Replace(table)
	r.pool.drop(func(*Peer) bool { return true })
	clear(r.groups)
	clear(r.operators.asked)
	r.operators.version, r.heard, r.search.refusal = 0, false, ""
	r.publish()
}

// restart continues in a new session of a successor cluster. A write that was sent to the old
// one is never sent again, because the recovered state may or may not include it.
func (l *loop) restart() {
	for _, core := range append(l.over, l.core) {
		l.unsent(core)
	}
	for _, token := range slices.Sorted(maps.Keys(l.calls)) {
		if k := l.calls[token]; k.Read && !k.MayWrite {
			l.held = append(l.held, k)
		} else {
			k.end(unknown("the cluster was restored or recovered after the operation was sent"))
		}
	}
	clear(l.calls)
	l.over, l.via, l.policy, l.obstacles, l.lookup = nil, nil, nil, newObstacles(), newLookup()
	l.core, l.coordinator = l.session(), route.NewCoordinator(l.r.Signer, auth.Ed25519{}, l.lookup.nonce)
	l.s.Limits.Store(nil)
	if l.losses != l.r.losses {
		l.losses = l.r.losses
		l.s.rollBack()
	}
}
