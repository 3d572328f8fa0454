package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// mixedReader makes stale and verified reads of one key with one client.
type mixedReader struct{ *staleReader }

var mixedKey = kv.Range{Interval: kv.Key([]byte("k"))}

// withMixedReader runs a test once the client has a horizon, and all replicas a checkpoint with the value "old".
func withMixedReader(t *testing.T, test func(r mixedReader)) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		r := mixedReader{&staleReader{sites: startSites(t, network, testcluster.Genesis(6), otherZone, otherZone, otherZone, otherZone, nearTrip, nearTrip)}}
		r.c, r.writer = testcluster.Connect(t, r.Options), r.other()
		r.put(r.writer, "k", "old")
		pass(t.Context(), 15*time.Second)
		r.expectStale("old")
		test(r)
	})
}

func (r mixedReader) expectStale(want string) {
	r.Helper()
	page, _, err := r.c.RangeStale(r.Context(), mixedKey, time.Hour)
	r.must(err)
	if got := string(page.KVs[0].Value); got != want {
		r.Fatalf("a stale read has %q, want %q", got, want)
	}
}

// leaveFarZones lets the client reach only the near replicas.
func (r mixedReader) leaveFarZones() {
	for _, far := range r.nodes[:4] {
		r.network.Impair(r.home, far, bubble.Path{Cut: true})
	}
}

// proven returns the value of a verified read, or "" if no replica has a proof that the client accepts.
func (r mixedReader) proven(maxAge time.Duration) string {
	ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
	defer cancel()
	pair, _, _, err := r.c.GetVerified(ctx, mixedKey.Key, client.VerifyOptions{MaxAge: maxAge, ProofOnly: true})
	if err != nil {
		r.Logf("a verified read: %v", err)
	}
	return string(pair.Value)
}

func TestAStaleReadRaisesTheFloorOfVerifiedReads(t *testing.T) {
	withMixedReader(t, func(r mixedReader) {
		for _, value := range []string{"old", "new"} { // only the first write after a rest gets a checkpoint at once
			r.put(r.writer, "k", value)
			pass(r.Context(), 200*time.Millisecond)
		}
		r.isolate()
		r.leaveFarZones()
		if got := r.proven(0); got != "old" {
			r.Fatalf("before the stale read, a verified read has %q", got)
		}
		r.expectStale("new")
		if got := r.proven(0); got != "" {
			r.Errorf("after the stale read, a verified read has %q", got)
		}
	})
}

func TestAStaleReadDoesNotResetTheFloorOfVerifiedReads(t *testing.T) {
	withMixedReader(t, func(r mixedReader) {
		r.isolate()
		r.put(r.writer, "k", "new")
		r.get(r.c)
		r.leaveFarZones()
		r.expectStale("old")
		if got := r.proven(0); got != "" {
			r.Errorf("after a quorum read of the new value, a verified read has %q", got)
		}
	})
}

func TestAStaleReadDoesNotConfirmAnOldCheckpoint(t *testing.T) {
	withMixedReader(t, func(r mixedReader) {
		const maxAge = 10 * time.Second
		r.isolate()
		r.put(r.writer, "k", "new")
		pass(r.Context(), 2*maxAge)
		r.leaveFarZones()
		r.expectStale("old")
		if got := r.proven(maxAge); got != "" {
			r.Errorf("a verified read of at most %v has %q", maxAge, got)
		}
		if got := r.proven(0); got != "old" {
			r.Errorf("a verified read of any age has %q", got)
		}
	})
}
