package sshagent

import (
	"crypto"
	"crypto/ed25519"
	"errors"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

const (
	// delegationLifetime is half of what nodes accept, which allows for a wrong clock. A temporary
	// key never leaves the process, so it usually ends much earlier.
	delegationLifetime = auth.MaxDelegationMillis / 2 * time.Millisecond
	// renewalMargin is how long before its expiry a delegation is replaced.
	renewalMargin = time.Hour
	// maxDiscovered bounds the clusters for which a server, which may lie, can cause a prompt.
	maxDiscovered = 2
)

// Temporary is a key in memory to which an operator's key has delegated.
type Temporary struct {
	Private    ed25519.PrivateKey
	Delegation *auth.Delegation
}

// temporaries has a *temporaryKeys for each agentKey. It is global so that all connections of a
// command share one prompt, whoever opens them.
var temporaries sync.Map

type agentKey struct {
	socket string
	public auth.PublicKey
}

// temporaryKeys are those of one key in one agent.
type temporaryKeys struct {
	byCluster sync.Map // *Temporary by cluster ID; it can be read during a prompt

	asking     sync.Mutex // held during a prompt
	discovered int        // clusters for which only a server has caused one
}

func (t *temporaryKeys) fresh(cluster wire.Digest) *Temporary {
	stored, _ := t.byCluster.Load(cluster)
	if x, ok := stored.(*Temporary); ok && time.Until(time.UnixMilli(x.Delegation.Expires)) > renewalMargin {
		return x
	}
	return nil
}

func (k *Key) temporaries() *temporaryKeys {
	t, _ := temporaries.LoadOrStore(agentKey{k.socket, k.public}, new(temporaryKeys))
	return t.(*temporaryKeys)
}

// Temporary returns the process's temporary key for a cluster. It asks the agent for one signature
// the first time, and again shortly before the delegation expires.
func (k *Key) Temporary(cluster wire.Digest) (*Temporary, error) {
	return k.temporary(cluster, false)
}

// ErrOtherCluster means that a server has named a cluster for which the agent is not asked.
var ErrOtherCluster = errors.New("the server belongs to another cluster")

// Named is Temporary for a cluster that a server has named. If the process has not used that cluster
// yet, it asks the agent only while the client is searching for a restored or recovered one.
func (k *Key) Named(cluster wire.Digest, searching bool) (*Temporary, error) {
	_, used := k.temporaries().byCluster.Load(cluster)
	if !used && !searching {
		return nil, ErrOtherCluster
	}
	return k.temporary(cluster, !used)
}

func (k *Key) temporary(cluster wire.Digest, discovered bool) (*Temporary, error) {
	t := k.temporaries()
	if x := t.fresh(cluster); x != nil {
		return x, nil
	}
	t.asking.Lock()
	defer t.asking.Unlock()
	if x := t.fresh(cluster); x != nil {
		return x, nil
	}
	if discovered {
		if t.discovered >= maxDiscovered {
			return nil, ErrOtherCluster
		}
		t.discovered++
	}
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	d := &auth.Delegation{Key: auth.PublicKey(public), Expires: time.Now().Add(delegationLifetime).UnixMilli()}
	signature, err := k.Sign(nil, d.Statement(cluster, k.public), crypto.Hash(0))
	if err != nil {
		return nil, err
	}
	copy(d.Signature[:], signature)
	x := &Temporary{private, d}
	t.byCluster.Store(cluster, x)
	return x, nil
}
