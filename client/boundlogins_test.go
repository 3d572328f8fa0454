package client

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// wantRead requires the outcome of a get.
func (m *model) wantRead(what string, s interface {
	Get(context.Context, []byte) (kv.KV, bool, error)
}, want error) {
	m.t.Helper()
	if _, _, err := s.Get(m.t.Context(), []byte("k")); !errors.Is(err, want) {
		m.t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func (m *model) logIn(c *Client) [16]byte {
	m.t.Helper()
	secret, err := c.Login(m.t.Context(), kv.Root, "secret")
	m.must(err)
	return secret
}

// pass lets time go by for the clients and the replicas. It needs a synctest bubble.
func (m *model) pass(d time.Duration) {
	for range d / time.Hour {
		<-time.After(time.Hour)
		synctest.Wait()
		m.mu.Lock()
		m.elapsed += time.Hour.Milliseconds()
		m.mu.Unlock()
	}
}

// wantPut requires the outcome of a put, which unlike a get sees the replicas' time.
func (m *model) wantPut(what string, c *Client, want error) {
	m.t.Helper()
	if _, _, err := c.Put(m.t.Context(), kv.Put{Key: []byte("k")}); !errors.Is(err, want) {
		m.t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestOnlyTheClientThatLoggedInActsForTheUser(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	c, copied := m.protectedClient(), m.client(firstKey, unlimited)
	early := c.As(kv.Root)
	secret := m.logIn(c)
	m.wantRead("a client from before the login", early, nil)
	m.wantRead("a derived client", c.Keyspace("").As(kv.Root), nil)
	m.wantRead("a copy of the key", copied.As(kv.Root), kv.CodeNotLoggedIn)
	m.wantRead("a forged token's empty secret", c.AsLogin(kv.Root, [16]byte{}), kv.CodeNotLoggedIn)
	m.wantRead("a copy with the secret", copied.AsLogin(kv.Root, secret), nil)
	if m.logIn(c) != secret {
		t.Error("a second login has another secret")
	}

	m.logIn(copied)
	_, err := c.Execute(ctx, kv.Access{Do: kv.Logout, User: kv.Root})
	m.must(err)
	m.wantRead("after the logout", early, kv.CodeNotLoggedIn)
	m.wantRead("another host's login", copied.As(kv.Root), nil)
	m.logIn(c)
	m.wantRead("after the next login", early, nil)
	m.wantRead("the ended login's secret", copied.AsLogin(kv.Root, secret), kv.CodeNotLoggedIn)
}

func TestAnOpenClientRenewsItsLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, protocol.Newest)
		table := m.create(TableOptions{TableLayout: TableLayout{Shards: 2}, RootPassword: "secret"})
		open, closed := m.protectedClient(), m.client(firstKey, unlimited)
		m.logIn(open)
		secret := m.logIn(closed)
		closed.Close()
		m.splitAll(1)
		m.pass(2 * kv.LoginLifetime)
		m.wantPut("an open client", open.As(kv.Root), nil)
		m.wantPut("a table that has split", table.route([]byte("k")), nil)
		m.wantPut("the login of a closed client", open.AsLogin(kv.Root, secret), kv.CodeNotLoggedIn)
	})
}

func TestAProgramStaysLoggedInThroughTheUpgrade(t *testing.T) {
	m, ctx := newModel(t, protocol.OldestServed), t.Context()
	table := m.create(TableOptions{TableLayout: TableLayout{Shards: 2}, RootPassword: "secret"})
	c, copied, loggedOut := m.protectedClient(), m.client(firstKey, unlimited), m.client(otherKey, unlimited)
	tag := m.logIn(c)
	m.logIn(loggedOut)
	_, err := loggedOut.Execute(ctx, kv.Access{Do: kv.Logout, User: kv.Root})
	m.must(err)
	m.splitAll(1)
	m.wantRead("a table before the upgrade", table, nil)

	m.protocol = protocol.Newest
	m.wantRead("a copy of the key", copied.As(kv.Root), kv.CodeNotLoggedIn)
	m.wantRead("a gateway's token", c.AsLogin(kv.Root, tag), kv.CodeNotLoggedIn)
	m.wantRead("a client that had logged out", loggedOut.As(kv.Root), kv.CodeNotLoggedIn)
	m.wantPut("the program", c.As(kv.Root), nil)
	m.fill(table, 8, 1)
	m.splitAll(1)
	m.wantRead("a table after the upgrade", table, nil)
}

func TestTheClientRepeatsNoLoginThatEndedBeforeTheUpgrade(t *testing.T) {
	m := newModel(t, protocol.OldestServed)
	c := m.protectedClient()
	m.logIn(c)
	_, err := c.As(kv.Root).Execute(t.Context(), kv.Access{Do: kv.LogoutAll, User: kv.Root})
	m.must(err)
	m.wantRead("before the upgrade", c.As(kv.Root), kv.CodeNotLoggedIn)
	m.protocol = protocol.Newest
	m.wantRead("after the upgrade", c.As(kv.Root), kv.CodeNotLoggedIn)
}

// command returns a client as the command line has it.
func (m *model) command(dir string) *Client {
	m.must(os.MkdirAll(dir, 0o700))
	for _, name := range []string{GenesisFile, KeyFile} {
		m.must(os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	c, err := m.client(firstKey, unlimited).ControlPlane().WithSavedLogins(dir)
	m.must(err)
	return c
}

func TestSavedLoginsBelongToOneDirectory(t *testing.T) {
	state, dirs := t.TempDir(), t.TempDir()
	t.Setenv("XDG_STATE_HOME", state)
	synctest.Test(t, func(t *testing.T) {
		m, dir := newModel(t, protocol.Newest), filepath.Join(dirs, "client")
		m.protectedClient()
		gateway, first := m.command(dir).As(kv.Root), m.command(dir)
		m.wantRead("before the login", gateway, kv.CodeNotLoggedIn)
		m.logIn(first)
		first.Close()
		m.wantRead("a process that was running", gateway, nil)
		gateway.Close()
		m.wantRead("a copy of the directory", m.command(filepath.Join(dirs, "copy")).As(kv.Root), kv.CodeNotLoggedIn)
		for range 3 {
			m.pass(kv.LoginLifetime - time.Hour)
			c := m.command(dir).As(kv.Root)
			m.wantPut("a weekly command", c, nil)
			c.Close()
		}

		saved, err := filepath.Glob(filepath.Join(state, "tagma", "logins", "*"))
		if m.must(err); len(saved) != 1 {
			t.Fatalf("the saved logins are %q", saved)
		}
		if info, err := os.Stat(saved[0]); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("the file is not private: %v, %v", info, err)
		}
		m.must(files.ReplaceFile(saved[0], []byte("{"), 0o600))
		c := m.command(dir)
		if _, _, err := c.As(kv.Root).Get(t.Context(), []byte("k")); err == nil || !strings.Contains(err.Error(), "corrupt") {
			t.Errorf("with a corrupt file: %v", err)
		}
		m.logIn(c)
		m.must(c.ControlPlane().ForgetLogin("", kv.Root))
		m.wantRead("after the secret is deleted", m.command(dir).As(kv.Root), kv.CodeNotLoggedIn)
	})
}
