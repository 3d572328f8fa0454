package sshagent

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
)

// SocketVariable is the environment variable with the path of the agent's socket.
const SocketVariable = "SSH_AUTH_SOCK"

const (
	// CardMessageBytes is what every agent can sign, and the most that one is asked to sign.
	// Ed25519 signs the message itself and not a hash, so a smart card
	// must hold all of it, and those with the Gnuk firmware take no more.
	CardMessageBytes = 256

	maxAnswerBytes = 1 << 20
	answerTimeout  = time.Minute // a person may have to find a token, or type a PIN

	startAgent = "start an agent, set " + SocketVariable + ", and load the key with `ssh-add`"
)

// Key is a crypto.Signer for a key in the agent. It is safe for concurrent use.
type Key struct {
	public  auth.PublicKey
	socket  string
	timeout time.Duration // of one request

	mu     sync.Mutex // held during a signature
	failed error
}

// NewKey does not contact the agent.
func NewKey(public auth.PublicKey) *Key {
	waiting.used.Store(true)
	return &Key{public: public, socket: os.Getenv(SocketVariable), timeout: answerTimeout}
}

// Public implements crypto.Signer.
func (k *Key) Public() crypto.PublicKey { return ed25519.PublicKey(k.public[:]) }

// String returns the fingerprint, as `ssh-add -l` prints it.
func (k *Key) String() string { return ssh.FingerprintSHA256(sshKey(k.public)) }

// Check reports why the agent does not offer the key. It asks for no signature.
func (k *Key) Check() error {
	return k.request(func(a agent.Agent) error {
		switch keys, err := a.List(); {
		case err != nil:
			return advice.Refuse("check the agent with `ssh-add -l`", "the SSH agent at %s does not list its keys: %v", k.socket, err)
		case len(keys) == 0:
			return advice.Refuse("unlock it with `ssh-add -X`, or load the key with `ssh-add`", "the SSH agent is locked or empty, and the operator key %s is needed", k)
		case !slices.ContainsFunc(keys, func(x *agent.Key) bool { return bytes.Equal(x.Blob, sshKey(k.public).Marshal()) }):
			return advice.Refuse("load it with `ssh-add`, or set "+SocketVariable+" to the agent that has it", "the SSH agent does not have the operator key %s", k)
		}
		return nil
	})
}

// Sign implements crypto.Signer for a message that is not hashed.
func (k *Key) Sign(_ io.Reader, message []byte, _ crypto.SignerOpts) (signature []byte, _ error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.failed == nil {
		if signature, k.failed = k.sign(message); k.failed != nil {
			guards.fail(k.failed)
		}
	}
	return signature, k.failed
}

// Err returns why a signature has failed, or nil.
func (k *Key) Err() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.failed
}

var errRefused = errors.New("the SSH agent has refused to sign")

func (k *Key) sign(message []byte) (signature []byte, _ error) {
	defer waiting.start()()
	err := k.request(func(a agent.Agent) error {
		answer, err := a.Sign(sshKey(k.public), message)
		if err != nil {
			return advice.Refuse("approve the agent's prompt, and load the key without `ssh-add -h`", "%w with the operator key %s (%v)", errRefused, k, err)
		}
		if !(auth.Ed25519{}).Verify(k.public, message, answer.Blob) {
			return advice.Refuse("check the agent with `ssh-add -T FILE.pub`", "the SSH agent has returned an invalid signature for the operator key %s", k)
		}
		signature = answer.Blob
		return nil
	})
	if errors.Is(err, errRefused) { // the protocol gives no reason
		err = cmp.Or(k.Check(), err)
	}
	return signature, err
}

// request uses a connection of its own, so that a Key needs no closing.
func (k *Key) request(ask func(agent.Agent) error) error {
	if k.socket == "" {
		return advice.Refuse(startAgent, "the operator key %s is in an SSH agent, but %s is not set", k, SocketVariable)
	}
	ctx, cancel := context.WithTimeout(context.Background(), k.timeout)
	defer cancel()
	defer guards.onInterrupt(cancel)()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", k.socket)
	if err != nil {
		err = advice.Refuse(startAgent, "cannot reach the SSH agent: %v", err)
	} else {
		context.AfterFunc(ctx, func() { _ = conn.Close() }) // nothing is buffered
		err = ask(agent.NewClient(struct {
			io.Reader
			io.Writer
		}{io.LimitReader(conn, maxAnswerBytes), conn}))
	}
	switch {
	case err == nil || ctx.Err() == nil:
		return err
	case errors.Is(ctx.Err(), context.Canceled):
		return advice.Wrap(ctx.Err(), "", "interrupted while waiting for the SSH agent")
	}
	return advice.Refuse("touch the token or answer the agent's prompt in time, or restart the agent", "the SSH agent at %s has not answered within %v", k.socket, k.timeout)
}
