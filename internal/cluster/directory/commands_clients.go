package directory

import (
	"errors"
	"fmt"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
)

// NamedKey is a client without its rights.
type NamedKey struct {
	Key  auth.PublicKey
	Name string
}

// Code implements codec.Value.
func (x *NamedKey) Code(c *codec.Coder) {
	codec.Hash(&x.Key, c)
	c.Text(&x.Name)
}

// PutClients is PutClient for many keys that get the same rights. All of them get those, or none does.
type PutClients struct {
	Keys      []NamedKey // 1 to MaxClients, in the order in which signers read them
	Rights    Rights
	Keyspaces []string // as in Client
	Grants    []Grant  // as in Client
}

// Tag implements Command.
func (*PutClients) Tag() uint8 { return 11 }

// Code implements codec.Value.
func (x *PutClients) Code(c *codec.Coder) {
	codec.List(c, &x.Keys, MaxClients, (*NamedKey).Code)
	c.Require(len(x.Keys) > 0)
	codeRights(c, &x.Rights, &x.Keyspaces, &x.Grants)
}

// Client returns the identity that the command gives to one key.
func (x *PutClients) Client(k NamedKey) *Client {
	return &Client{Key: k.Key, Name: k.Name, Rights: x.Rights, Keyspaces: x.Keyspaces, Grants: x.Grants}
}

func (x *PutClients) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "Give %d clients %s.", len(x.Keys), x.Client(NamedKey{}).describeRights())
	for _, k := range x.Keys {
		fmt.Fprintf(&text, "\nClient %q has the key %s.", k.Name, k.Key)
	}
	return text.String()
}

func (x *PutClients) run(d *Directory) error {
	if err := d.checkEnforceable(x.Client(NamedKey{})); err != nil {
		return err
	}
	if len(x.Keys)*len(codec.Encode(x.Client(NamedKey{}))) > maxPolicyBytes { // before each key gets its copy of the patterns
		return errPolicyFull
	}
	return d.editPolicy(func(p *Policy) error {
		clients, given := make([]Client, len(x.Keys)), map[auth.PublicKey]bool{}
		for i, k := range x.Keys {
			if given[k.Key] {
				return fmt.Errorf("key %.16s is given twice; give each public part once", k.Key)
			}
			clients[i], given[k.Key] = *x.Client(k), true
			if p.Client(k.Key) != nil {
				continue
			}
			if err := d.register(k.Key, KeyUse{Role: ClientKey}); err != nil {
				return err
			}
		}
		p.PutAll(clients)
		return x.checkNames(p)
	})
}

// checkNames refuses a policy in which one of the command's keys shares its name. Other keys may, after a restore.
func (x *PutClients) checkNames(p *Policy) error {
	users := map[string]int{}
	for _, c := range p.Clients {
		users[c.Name]++
	}
	for _, k := range x.Keys {
		if k.Name != "" && users[k.Name] > 1 {
			return fmt.Errorf("another client is named %q; choose another name", k.Name)
		}
	}
	return nil
}

var errPolicyFull = errors.New("the client keys with their names and keyspace patterns would take more than the policy's 1 MiB; revoke unused keys, shorten the patterns, or let hosts share a key")
