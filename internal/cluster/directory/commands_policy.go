package directory

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// PutClient adds a client identity, or changes the rights of one.
type PutClient struct{ Client }

func (*PutClient) Tag() uint8 { return 7 }

func (x *PutClient) String() string {
	return fmt.Sprintf("Give client %q, with key %s, %s.", x.Name, x.Key, x.describeRights())
}

func describeKeyspaces(patterns []string) string {
	if len(patterns) == 0 {
		return "every keyspace"
	}
	return fmt.Sprintf("the keyspaces %q", patterns)
}

func (x *PutClient) run(d *Directory) error {
	if err := d.checkEnforceable(&x.Client); err != nil {
		return err
	}
	return d.editPolicy(func(p *Policy) (err error) {
		if x.Name != "" && slices.ContainsFunc(p.Clients, func(c Client) bool { return c.Name == x.Name && c.Key != x.Key }) {
			return fmt.Errorf("another client is named %q; choose another name", x.Name)
		}
		if p.Client(x.Key) == nil {
			err = d.register(x.Key, KeyUse{Role: ClientKey})
		}
		p.Put(x.Client)
		return err
	})
}

// RevokeClient retires a client's key. Name must match, so that signers can rely on it.
type RevokeClient struct {
	Key  auth.PublicKey
	Name string
}

func (*RevokeClient) Tag() uint8 { return 8 }

func (x *RevokeClient) Code(c *codec.Coder) {
	codec.Hash(&x.Key, c)
	c.Text(&x.Name)
}

func (x *RevokeClient) String() string {
	return fmt.Sprintf("Revoke client %q, with key %s, for good. Any other key of that name needs a revocation of its own.", x.Name, x.Key)
}

func (x *RevokeClient) run(d *Directory) error {
	return d.editPolicy(func(p *Policy) error {
		at, ok := p.search(x.Key)
		if !ok || p.Clients[at].Name != x.Name {
			return fmt.Errorf("there is no client %q with key %.16s; see `tagma client ls`", x.Name, x.Key)
		}
		p.Clients = slices.Delete(p.Clients, at, at+1)
		d.retireClient(NamedKey{x.Key, x.Name})
		return nil
	})
}

// ChangeOperators adds and removes operators and sets the threshold.
type ChangeOperators struct {
	Add, Remove []Operator
	Threshold   int
}

func (*ChangeOperators) Tag() uint8 { return 9 }

func (x *ChangeOperators) Code(c *codec.Coder) {
	codec.List(c, &x.Add, MaxPrincipals, (*Operator).Code)
	codec.List(c, &x.Remove, MaxPrincipals, (*Operator).Code)
	codec.Numbers(c, &x.Threshold)
}

func (x *ChangeOperators) String() string {
	var text strings.Builder
	for _, o := range x.Add {
		fmt.Fprintf(&text, "Add operator %q, with key %s.\n", o.Name, o.Key)
	}
	for _, o := range x.Remove {
		fmt.Fprintf(&text, "Remove operator %q, with key %s, for good.\n", o.Name, o.Key)
	}
	return text.String() + fmt.Sprintf("From then on, any %d of the operators can change everything in the cluster.", x.Threshold)
}

func (x *ChangeOperators) run(d *Directory) error {
	h := d.Head()
	for _, o := range x.Remove {
		at := slices.Index(h.Operators, o)
		if at < 0 {
			return fmt.Errorf("there is no operator %q with key %.16s; see `tagma operator ls`", o.Name, o.Key)
		}
		h.Operators = slices.Delete(h.Operators, at, at+1)
		d.retire(o.Key)
	}
	for _, o := range x.Add {
		if err := d.register(o.Key, KeyUse{Role: OperatorKey}); err != nil {
			return err
		}
		h.Operators = append(h.Operators, o)
	}
	if len(h.Operators) > MaxPrincipals {
		return fmt.Errorf("a cluster has at most %d operators", MaxPrincipals)
	}
	if x.Threshold < 1 || x.Threshold > len(h.Operators) {
		return fmt.Errorf("the threshold would be %d with %d operators; it must be at least 1 and at most their number", x.Threshold, len(h.Operators))
	}
	h.Threshold = x.Threshold
	d.put(HeadRow, h)
	return d.editPolicy(func(p *Policy) error {
		p.SetOperators(h.Operators)
		p.Threshold = h.Threshold
		return nil
	})
}

// Configure changes one of the Settings, or the PolicyExtension.
type Configure struct{ Name, Value string }

func (*Configure) Tag() uint8            { return 10 }
func (x *Configure) Code(c *codec.Coder) { c.Text(&x.Name, &x.Value) }
func (x *Configure) String() string      { return fmt.Sprintf("Set %q to %q.", x.Name, x.Value) }

func (x *Configure) run(d *Directory) error {
	if x.Name == RemoveLiarsName && protocol.Has(d.Protocol(), protocol.Convictions) {
		return d.configureRemovals(x.Value)
	}
	if x.Name == PermanentName && x.Value != "" && d.wholeKeyspaces && protocol.Has(d.Protocol(), protocol.Permanence) {
		return ErrNoPermanence
	}
	return d.editPolicy(func(p *Policy) error {
		if q, ok, err := ParseQuota(x.Name, x.Value); ok && protocol.Has(p.Protocol, protocol.SharedQuotas) {
			if err == nil {
				err = p.Quotas.set(q)
			}
			return err
		}
		if x.Name == LoginTTLName && protocol.Has(p.Protocol, protocol.LoginExpiry) {
			return p.setLoginTTL(x.Value, d.now)
		}
		if x.Name == LegacyLoginsName && p.hasLegacyLoginsSetting() {
			return p.setLegacyLogins(x.Value, d.now)
		}
		before := p.slowdown()
		err := p.Set(x.Name, x.Value)
		if err == nil && p.slowdown() < before {
			d.restartLearners()
		}
		return err
	})
}
