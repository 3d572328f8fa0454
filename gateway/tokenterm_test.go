package gateway

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/machine"
)

func TestTokenTermEndsStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var terms tokenTerms
		lasts := func(term tokenTerm, want time.Duration) {
			t.Helper()
			began := time.Now()
			err := terms.during(t.Context(), term, func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
			if !errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) || time.Since(began) != want || !terms.over(term) {
				t.Errorf("%+v ends after %v with %v; want %v", term, time.Since(began), err, want)
			}
		}
		policy := machine.LoginPolicy{TTLMillis: 60_000, Generation: 5}
		time.AfterFunc(time.Hour, func() { terms.observe(policy) })
		lasts(tokenTerm{}, time.Hour)
		lasts(terms.begin(policy, 0), time.Minute)
		policy.Generation = 0 // the cluster is restored
		lasts(terms.begin(policy, 5), time.Minute)
		lasts(tokenTerm{}, 0)
	})
}

func FuzzSplitToken(f *testing.F) {
	for _, token := range []string{"sealed", "sealed.1.2", "sealed.0.0", "sealed.01.2", "sealed.1.2.3"} {
		f.Add([]byte(token))
	}
	f.Fuzz(func(t *testing.T, token []byte) {
		allocs.Decoder(t, allocs.Default, token, func(b []byte) { splitToken(string(b)) })
		if sealed, term := splitToken(string(token)); sealed+term.suffix() != string(token) {
			t.Errorf("%q is split into %q and %+v", token, sealed, term)
		}
	})
}
