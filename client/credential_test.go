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

// protectedClient returns a client of a keyspace whose root has the password "secret".
func (m *model) protectedClient() *Client {
	c := m.client(firstKey, unlimited)
	secret, err := NewSecret(m.t.Context(), "secret")
	m.must(err)
	m.must(rulesOf(c).enable(m.t.Context(), secret))
	return c
}

func TestLoginsAreSingleUse(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	first, second := m.protectedClient(), m.client(otherKey, unlimited)
	var ordered []string
	m.before = func(_ string, op kv.Op) { ordered = append(ordered, fmt.Sprintf("%T", op)) }
	salt, err := first.Login(ctx, kv.Root, "secret")
	m.must(err)
	m.must(first.AsLogin(kv.Root, salt).ShareLogin(ctx, "token"))
	user, shared, err := second.LoginWithToken(ctx, "token")
	m.must(err)
	want := []string{"kv.LoginChallenge", "kv.SingleUseLogin", "kv.As", "kv.LoginChallenge", "kv.SingleUseLogin"}
	if user != kv.Root || shared == salt || !slices.Equal(ordered, want) {
		t.Errorf("%v log %q in, with the secrets %x and %x", ordered, user, salt, shared)
	}
}

func TestLoginOutlastsTheEndOfItsChallenge(t *testing.T) {
	m := newModel(t, protocol.Newest)
	c := m.protectedClient()
	m.before = func(_ string, op kv.Op) {
		if _, answers := op.(kv.SingleUseLogin); answers {
			m.elapsed = 3_600_000
		}
	}
	_, err := c.Login(t.Context(), kv.Root, "secret")
	m.must(err)
}

// Other processes with the same client key take every challenge's place for a while.
func TestLoginBacksOffWhileItsChallengesAreDisplaced(t *testing.T) {
	m := newModel(t, protocol.Newest)
	c, attempts := m.protectedClient(), 0
	m.before = func(_ string, op kv.Op) {
		if _, answers := op.(kv.SingleUseLogin); answers {
			if attempts++; attempts <= 4 {
				m.elapsed += 3_600_000
			}
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	salt, err := c.Login(ctx, kv.Root, "secret")
	if m.must(err); attempts != 5 {
		t.Errorf("the login took %d attempts", attempts)
	}
	m.must(c.AsLogin(kv.Root, salt).ShareLogin(ctx, "token"))
	attempts = 0
	if _, _, err := c.LoginWithToken(ctx, "token"); !errors.Is(err, kv.CodeLoginFailed) || attempts > 2 {
		t.Errorf("an expired token gets %v after %d attempts", err, attempts)
	}
}

func TestLoginGivesUpIfItsChallengesStayDisplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, protocol.Newest)
		m.protectedClient()
		c, attempts := m.client(otherKey, unlimited), 0
		m.before = func(_ string, op kv.Op) {
			if _, answers := op.(kv.SingleUseLogin); answers {
				attempts++
				m.elapsed += 3_600_000
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := c.Login(ctx, kv.Root, "secret"); !errors.Is(err, errLoginsDisplaced) || attempts < 2 || ctx.Err() != nil {
			t.Errorf("got %v after %d attempts; the context has ended: %v", err, attempts, ctx.Err())
		}
		if _, err := c.Execute(t.Context(), kv.Range{Interval: allKeys}); !errors.Is(err, kv.CodeNoUser) {
			t.Errorf("a read after the failed login: %v", err)
		}
	})
}
