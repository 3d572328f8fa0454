package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

const (
	leaseID   = 7
	leaseTTL  = 9
	homeRoute = "ann/"
	guests    = 40
)

// leasedTable is a table of one shard with a lease that was granted through homeRoute.
type leasedTable struct {
	*model
	table *Table
	keys  []string // of the lease, ascending
}

func newLeasedTable(t *testing.T, version, foreignKeys int) *leasedTable {
	m := newModel(t, protocol.Newest)
	x := &leasedTable{model: m, table: m.create(TableOptions{TableLayout: TableLayout{Shards: 1, RouteSeparator: "/"}})}
	if m.protocol = version; protocol.Has(version, protocol.SplitLeases) {
		m.must(x.through(homeRoute, kv.Grant{ID: leaseID, TTL: leaseTTL}))
	} else { // as the clients of that version did
		_, err := x.table.route([]byte(homeRoute)).current().send(t.Context(), kv.Grant{ID: leaseID, TTL: leaseTTL})
		m.must(err)
	}
	m.must(x.attach(homeRoute))
	for i := range foreignKeys {
		m.must(x.attach(fmt.Sprintf("guest%02d/", i)))
	}
	return x
}

// through runs an operation as another process, which knows no split.
func (x *leasedTable) through(route string, op kv.Op) error {
	_, err := x.reopen().route([]byte(route)).Execute(x.t.Context(), op)
	return err
}

func (x *leasedTable) attach(key string) error {
	_, _, err := x.table.Put(x.t.Context(), kv.Put{Key: []byte(key), Lease: leaseID})
	if err == nil {
		x.keys = append(x.keys, key)
		slices.Sort(x.keys)
	}
	return err
}

// routeApartAt returns a route that shares a shard with homeRoute down to a depth, and no further.
func (x *leasedTable) routeApartAt(depth int) string {
	locate := x.table.tree.Load().table.Locate
	for i := 0; ; i++ {
		if route := fmt.Sprintf("other%d/", i); locate([]byte(route)).Place().Join(locate([]byte(homeRoute)).Place()).Depth == depth {
			return route
		}
	}
}

// outlive lets two TTLs pass, and calls renew three times in each.
func (x *leasedTable) outlive(renew func()) {
	for range 6 {
		renew()
		x.mu.Lock()
		x.elapsed += 1000 * leaseTTL / 3
		for _, name := range x.stored(homeOfT) {
			kv.Machine{}.Expire(x.rows(name), 1+x.elapsed)
		}
		x.mu.Unlock()
	}
}

func (x *leasedTable) renewThrough(route string) {
	x.outlive(func() { x.must(x.through(route, kv.KeepAlive{ID: leaseID})) })
}

func (x *leasedTable) expectKeys(want ...string) {
	x.t.Helper()
	x.expectScan(x.table, kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}}, want, len(want), func() {})
}

func TestLeaseKeepsItsKeysThroughSplits(t *testing.T) {
	for _, granted := range []int{protocol.V3, protocol.Newest} {
		for every := 1; every <= 4; every++ {
			x := newLeasedTable(t, granted, guests)
			x.protocol = protocol.Newest
			x.splitEvery(every, 3)
			x.renewThrough(homeRoute)
			x.must(x.attach(x.routeApartAt(0)))
			x.renewThrough("bob/")
			x.expectKeys(x.keys...)

			x.splitEvery(every, 5)
			route := x.table.route([]byte(homeRoute))
			whole, err := route.Execute(t.Context(), kv.TimeToLive{ID: leaseID, Keys: true})
			x.must(err)
			paged, err := (&completion{c: route}).timeToLive(t.Context(), leaseID)
			x.must(err)
			for _, r := range []kv.Result{whole, paged} {
				if got := r.Reply.(kv.LeaseReply).Keys; fmt.Sprintf("%s", got) != fmt.Sprint(x.keys) {
					t.Errorf("the lease lists %s, want %s", got, x.keys)
				}
			}
			x.splitEvery(every, 7)
			x.must(x.through(homeRoute, kv.Revoke{ID: leaseID}))
			x.expectKeys()
		}
	}
}

func TestLeaseFromBeforeTheUpgradeIsSafeAmongMany(t *testing.T) {
	x := newLeasedTable(t, protocol.V3, guests)
	route := x.table.route([]byte(homeRoute))
	run := func(ops ...kv.Op) {
		for _, op := range ops {
			_, err := route.Execute(t.Context(), op)
			x.must(err)
		}
	}
	for id := int64(100); id < 100+1024; id++ { // a split looks only at these, because they end later
		_, err := route.current().send(t.Context(), kv.Grant{ID: id, TTL: 1000})
		x.must(err)
		run(kv.Put{Key: fmt.Append(nil, homeRoute, "many", id), Lease: id})
	}
	x.protocol = protocol.Newest
	x.splitAll(1)
	x.splitAll(1)
	x.renewThrough(homeRoute)
	run(kv.DeleteRange{Interval: kv.Prefix([]byte(homeRoute + "many"))})
	x.expectKeys(x.keys...)

	before := x.calls
	if run(kv.Grant{ID: 1, TTL: leaseTTL}, kv.KeepAlive{ID: 1}); x.calls != before+2 {
		t.Errorf("the grant and the renewal of a new lease took %d requests", x.calls-before)
	}
	run(kv.Revoke{ID: leaseID})
	x.expectKeys()
}

func TestLeaseExpiresInEveryShard(t *testing.T) {
	x := newLeasedTable(t, protocol.Newest, guests)
	x.splitAll(2)
	x.renewThrough(homeRoute)
	x.outlive(func() {})
	x.expectKeys()
}

func TestLeaseOfOneRouteTakesOneRequest(t *testing.T) {
	for _, granted := range []int{protocol.V3, protocol.Newest} {
		x := newLeasedTable(t, granted, 0)
		x.must(x.attach(homeRoute + "second"))
		x.protocol = protocol.Newest
		route := x.table.route([]byte(homeRoute))
		renew := func() {
			_, err := route.Execute(t.Context(), kv.KeepAlive{ID: leaseID})
			x.must(err)
		}
		x.splitAll(2)
		renew()
		before := x.calls
		renew()
		if _, err := route.Revoke(t.Context(), leaseID); err != nil || x.calls != before+2 {
			t.Errorf("granted at version %d: a renewal and a revocation took %d requests: %v", granted, x.calls-before, err)
		}
		x.expectKeys()
	}
}

func TestLeaseCopyThatNobodyRenewsTakesNoKey(t *testing.T) {
	x := newLeasedTable(t, protocol.Newest, 0)
	far := x.routeApartAt(0)
	x.splitAll(1)
	x.must(x.attach(x.routeApartAt(1)))
	x.splitAll(1)
	x.renewThrough(far) // its copy knows only the reach from before the first split
	x.expectKeys(x.keys...)
	if err := x.attach(far); !errors.Is(err, kv.CodeLeaseNotFound) {
		t.Errorf("a put beyond the lease's reach gives %v", err)
	}
	x.must(x.through(homeRoute, kv.Revoke{ID: leaseID}))
	if err := x.through(far, kv.KeepAlive{ID: leaseID}); !errors.Is(err, kv.CodeLeaseNotFound) {
		t.Errorf("the renewal of a revoked lease gives %v", err)
	}
}

func TestLeasesWithOneIDStayApart(t *testing.T) {
	x := newLeasedTable(t, protocol.Newest, 0)
	far := x.routeApartAt(0)
	x.must(x.attach(far))
	x.splitAll(1)
	x.expectKeys(x.keys...)
	_, err := x.table.route([]byte(far)).current().Revoke(t.Context(), leaseID) // only this shard's copy
	x.must(err)
	x.must(x.through(far, kv.Grant{ID: leaseID, TTL: leaseTTL}))
	x.must(x.attach(far))
	x.must(x.through(homeRoute, kv.Revoke{ID: leaseID}))
	x.expectKeys(far)
}

func TestLeaseRevocationCanBeRepeated(t *testing.T) {
	for writes := 1; writes <= 3; writes++ { // to the pointer, the route's shard and the other shard
		x := newLeasedTable(t, protocol.Newest, 0)
		x.must(x.attach(x.routeApartAt(0)))
		x.splitAll(1)
		table, err := x.client(firstKey, writes).Table(t.Context(), "t")
		x.must(err)
		if _, err := table.route([]byte(homeRoute)).Revoke(t.Context(), leaseID); !Unknown(err) {
			t.Errorf("a revocation that is cut off at write %d gives %v", writes, err)
		}
		x.must(x.through(homeRoute, kv.Revoke{ID: leaseID}))
		x.expectKeys()
	}
}

func TestLeaseThatIsKeptSurvivesSplits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newLeasedTable(t, protocol.Newest, guests)
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- x.table.route([]byte(homeRoute)).Keep(ctx, leaseID) }()
		for range 3 {
			synctest.Wait()
			x.splitAll(1)
			x.outlive(func() {
				<-time.After(leaseTTL * time.Second / 3)
				synctest.Wait()
			})
			x.expectKeys(x.keys...)
		}
		stop()
		x.must(<-ended)
	})
}
