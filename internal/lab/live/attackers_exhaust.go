package live

import (
	"crypto/ed25519"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/transport"
)

// strangers has no key of the cluster. It completes handshakes with a key of its own making,
// beside the connections of slowLoris.
func (a *attacker) strangers() error {
	const dialers = 1000
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	identity, err := transport.NewIdentity(key)
	if err != nil {
		return err
	}
	inbox := transport.NewInbox(0)
	var callers sync.WaitGroup
	defer callers.Wait()
	for i := range dialers {
		to := i % len(a.cfg.Members)
		callers.Go(func() {
			for a.ctx.Err() == nil {
				failed := make(chan struct{})
				fail := sync.OnceFunc(func() { close(failed) })
				l := transport.Dial(transport.DialOptions{Address: a.genesis.Nodes[to].Address, Want: transport.Key(a.cfg.Members[to]), Identity: identity, Inbox: inbox,
					Event: func(transport.Event) { fail() }})
				<-failed
				l.Close()
			}
		})
	}
	return a.slowLoris()
}

// connections keeps opening connections with a valid key, and closes none. It goes on until it has
// far more than a node has memory for. Those that are refused try again.
func (a *attacker) connections() error {
	const step, most = 25, 3000 // for each node
	key, err := a.key("client-1")
	for opened := 0; err == nil && opened < most && async.Sleep(a.ctx, 50*time.Millisecond); opened += step {
		_, err = a.links(key, step)
	}
	if err == nil {
		<-a.ctx.Done()
	}
	return err
}

// sessions begins a new session with each request.
func (a *attacker) sessions() error {
	key, err := a.key("client-1")
	if err != nil {
		return err
	}
	return a.flood(key, 1, func(int) *wire.Frame { return a.request(key, newSession(), 1) })
}
