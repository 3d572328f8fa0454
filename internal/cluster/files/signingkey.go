package files

import (
	"crypto"
	"crypto/ed25519"
	"io/fs"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/transport"
)

// AgentKeyFile takes the place of KeyFile for an operator whose private key is in an SSH agent.
const AgentKeyFile = "ssh-key.pub"

// Key is the key of a directory, in a file or in an SSH agent.
type Key interface {
	// Signer returns invalid signatures once the agent has failed. Check Err before you keep one.
	auth.Signer
	Err() error
	// InAgent reports whether each signature may need a touch or a PIN.
	InAgent() bool
	// Check says why the agent does not offer the key. It asks for no signature.
	Check() error
	// Identity returns the key for links to a cluster. The first call for a cluster asks the agent
	// to delegate to a temporary key, so make it before any timeout starts.
	Identity(cluster wire.Digest) (*transport.Identity, error)
	// ForRequests returns the signer of requests. With an agent, that is an auth.Delegator.
	ForRequests() auth.Signer
	// Write stores the key, or the reference to it, in a directory that has none. Root gives the copy of a
	// key file to nobody but that file's owner.
	Write(dir string) error
}

// HasKey reports whether a directory has a key of either kind.
func HasKey(dir string) bool { return Exists(dir, KeyFile) || Exists(dir, AgentKeyFile) }

// UsesAgent reports whether the key of a directory is in an SSH agent.
func UsesAgent(dir string) bool { return Exists(dir, AgentKeyFile) && !Exists(dir, KeyFile) }

func keyFileOf(dir string) string {
	if UsesAgent(dir) {
		return AgentKeyFile
	}
	return KeyFile
}

// OpenKey reads the key of a directory. It does not contact the agent.
func OpenKey(dir string) (Key, error) {
	if UsesAgent(dir) {
		return ReadAgentKey(filepath.Join(dir, AgentKeyFile))
	}
	private, source, err := readKeyFile(filepath.Join(dir, KeyFile))
	if err != nil {
		return nil, err
	}
	return privateKey{auth.NewSigner(private), private, source}, nil
}

// PrivateKey returns the Key for one in memory.
func PrivateKey(private ed25519.PrivateKey) Key {
	return privateKey{Signer: auth.NewSigner(private), private: private}
}

type privateKey struct {
	auth.Signer
	private ed25519.PrivateKey
	source  fs.FileInfo // of the file that it was read from, or nil
}

func (privateKey) Err() error    { return nil }
func (privateKey) InAgent() bool { return false }

func (privateKey) Check() error { return nil }

func (k privateKey) ForRequests() auth.Signer { return k }

func (k privateKey) Identity(wire.Digest) (*transport.Identity, error) {
	return transport.NewIdentity(k.private)
}

func (k privateKey) Write(dir string) error {
	if k.source != nil {
		if err := asowner.Reserve(dir, k.source); err != nil {
			return err
		}
	}
	return WriteKey(filepath.Join(dir, KeyFile), k.private)
}

// ReadAgentKey reads an OpenSSH public key, whose private key is in the agent.
func ReadAgentKey(path string) (Key, error) {
	text, err := ReadBounded(path, sshagent.MaxPublicKeyBytes)
	if err != nil {
		return nil, err
	}
	if text, err = input.DecodeText(text); err != nil {
		return nil, advice.Refuse("name an OpenSSH public key", "%s: %w", path, err)
	}
	public, err := sshagent.ParsePublicKey(path, text)
	if err != nil {
		return nil, err
	}
	return agentKey{public, sshagent.NewKey(public)}, nil
}

type agentKey struct {
	public auth.PublicKey
	agent  *sshagent.Key
}

func (k agentKey) Public() auth.PublicKey { return k.public }
func (k agentKey) Err() error             { return k.agent.Err() }
func (agentKey) InAgent() bool            { return true }

func (k agentKey) Sign(statement []byte) []byte {
	signature, err := k.agent.Sign(nil, statement, crypto.Hash(0))
	if err != nil {
		return make([]byte, auth.SignatureSize)
	}
	return signature
}

func (k agentKey) Check() error { return k.agent.Check() }

func (k agentKey) Identity(cluster wire.Digest) (*transport.Identity, error) {
	if err := k.agent.Check(); err != nil { // unlike a failed signature, this lets a command go on without the cluster
		return nil, err
	}
	if _, err := k.agent.Temporary(cluster); err != nil {
		return nil, err
	}
	temporary := func(cluster wire.Digest, known bool) (ed25519.PrivateKey, *auth.Delegation, error) {
		t, err := k.agent.Named(cluster, !known)
		if err != nil {
			return nil, nil, err
		}
		return t.Private, t.Delegation, nil
	}
	return transport.NewDelegatingIdentity(k.agent, temporary)
}

func (k agentKey) ForRequests() auth.Signer { return delegatingKey{k} }

type delegatingKey struct{ agentKey }

// Delegate implements auth.Delegator. A failure of the agent shows in Err.
func (k delegatingKey) Delegate(cluster wire.Digest) (auth.Signer, *auth.Delegation) {
	t, err := k.agent.Temporary(cluster)
	if err != nil {
		return nil, nil
	}
	return auth.NewSigner(t.Private), t.Delegation
}

func (k agentKey) Write(dir string) error {
	return WriteFile(filepath.Join(dir, AgentKeyFile), sshagent.EncodePublicKey(k.public), 0o644)
}
