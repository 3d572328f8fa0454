package gateway

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

func TestPutsThatWaitForAGrantLetVirtualTimePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pool leasePool
		var puts sync.WaitGroup
		grants := int64(0)
		grant := func() (int64, error) {
			<-time.After(time.Second)
			grants++
			return grants, nil
		}
		for range 3 {
			puts.Go(func() {
				if id, err := pool.take(leaseScope{ttl: 600}, grant).id(); id != 1 || err != nil {
					t.Errorf("a put has lease %d, %v", id, err)
				}
			})
		}
		puts.Wait()
	})
}

func TestPutsShareALeaseOnlyWhileItOutlastsTheirTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pool leasePool
		grants := int64(0)
		take := func(scope leaseScope) int64 {
			id, err := pool.take(scope, func() (int64, error) { grants++; return grants, nil }).id()
			must(t, err)
			return id
		}
		for ttl, slack := range map[int64]time.Duration{1: time.Second, 600: 30 * time.Second, 86400: time.Minute} {
			scope := leaseScope{ttl: ttl}
			first := take(scope)
			pass(slack - 1)
			last := take(scope)
			pass(1)
			if next := take(scope); last != first || next == first || slackSeconds(ttl) != int64(slack.Seconds()) {
				t.Errorf("with a TTL of %d s, the leases are %d, %d and %d", ttl, first, last, next)
			}
		}
		before := grants
		for range 2*putsPerLease + 1 {
			take(leaseScope{ttl: 7})
		}
		if grants-before != 3 {
			t.Errorf("%d leases are granted", grants-before)
		}
		for shard := range 2 * maxOpenLeases {
			take(leaseScope{shard: shard, ttl: 1})
		}
		full := len(pool.leases)
		pass(time.Minute)
		if take(leaseScope{ttl: kv.MaxTTL}); full != maxOpenLeases || len(pool.leases) != 1 || slackSeconds(kv.MaxTTL) != 0 {
			t.Errorf("the pool has %d leases, and a minute later %d", full, len(pool.leases))
		}
	})
}

func TestPutIsNotRepeatedAfterAnUnknownOutcome(t *testing.T) {
	for _, code := range []kv.Code{kv.CodeLeaseNotFound, kv.CodeDenied} {
		unknown := &client.Error{Outcome: client.OutcomeUnknown, Err: code}
		if blamesLease(t.Context(), nil, kv.Permission{}, unknown) {
			t.Errorf("a put is repeated after %v", code)
		}
		if err := grantFailure(unknown); client.Unknown(err) || !errors.As(err, new(*client.Error)) {
			t.Errorf("a put without a lease fails with %v", err)
		}
	}
}

func (a api) expiry() {
	const ttl = 2 * time.Second
	a.expect("PUT /v1/keys/kept?ttl=2", "", 200)
	a.expect("PUT /v1/keys/kept", "", 200)
	a.expect("PUT /v1/keys/renewed?ttl=2", "", 200)
	a.expect("PUT /v1/keys/renewed?ttl=3600", "", 200)
	a.with("If-None-Match", "*").expect("PUT /v1/keys/kept?ttl=2", "", 412)
	began := time.Now()
	a.with("If-None-Match", "*").expect("PUT /v1/keys/brief?ttl=2", "", 200)
	a.succeed("?ttl=2", numbered(50, `{"key":"brief%d","value":""}`)...)
	reads := append(numbered(50, `{"key":"brief%d"}`), `{"key":"brief"}`)
	testcluster.Until(a, "the keys expire", func() bool {
		got := a.succeed("", reads...)
		if age := time.Since(began); age < ttl && slices.Contains(got, batchResult{}) {
			a.Fatalf("a key has expired after %v", age)
		}
		return !slices.ContainsFunc(got, func(r batchResult) bool { return r.Key != "" })
	})
	a.expect("GET /v1/keys/kept", "", 200)
	a.expect("GET /v1/keys/renewed", "", 200)
}

func (a api) revokedLease() {
	c := a.g.o.Client
	if a.table != "" {
		table, err := c.Table(a.Context(), a.table)
		must(a, err)
		c, err = table.Route(kv.Key([]byte("leased")))
		must(a, err)
	}
	for range 2 {
		a.expect("PUT /v1/keys/leased?ttl=1200", "", 200)
		result, err := c.Execute(a.Context(), kv.Revoke{ID: a.succeed("", `{"key":"leased"}`)[0].leaseID(a.T)})
		if must(a, err); result.Reply.(kv.LeaseReply).TTL != 1260 {
			a.Errorf("the lease was %+v", result.Reply)
		}
		a.expect("GET /v1/keys/leased", "", 404)
	}
}

// checkReplacedLease has bob, who may not touch ann's keys, try to choose when they expire.
func checkReplacedLease(ann, bob api) {
	put := func() int64 {
		ann.expect("PUT /v1/keys/ann-session?ttl=1200", "", 200)
		return ann.succeed("", `{"key":"ann-session"}`)[0].leaseID(ann.T)
	}
	id := put()
	for _, ttl := range []int{0, 60, 1e6} {
		revoke := fmt.Sprintf(`{"ID":"%d"}`, id)
		bob.expect("POST /v3/lease/revoke", revoke, 403)
		ann.expect("DELETE /v1/keys/ann-session", "", 200)
		bob.expect("POST /v3/lease/revoke", revoke, 200)
		if ttl != 0 {
			bob.expect("POST /v3/lease/grant", fmt.Sprintf(`{"ID":"%d","TTL":%d}`, id, ttl), 200)
		}
		id = put()
		ann.expect("POST /v3/lease/timetolive", fmt.Sprintf(`{"ID":"%d"}`, id), 200, `"grantedTTL":"1260"`)
	}
}

// sharedLeases shows that the puts to one shard do not displace the open lease of another.
func (a api) sharedLeases() {
	leases := map[string]bool{}
	for range 2 {
		for i := range 8 {
			a.expect(fmt.Sprintf("PUT /v1/keys/shared%d?ttl=86400", i), "", 200)
		}
		for _, r := range a.succeed("", numbered(8, `{"key":"shared%d"}`)...) {
			leases[r.Key+" "+r.Lease] = true
		}
	}
	if len(leases) != 8 {
		a.Errorf("the keys have changed their leases: %v", leases)
	}
}
