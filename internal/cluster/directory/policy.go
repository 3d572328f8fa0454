package directory

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Bounds of a Policy. Its encoding must fit in one operation.
const (
	MaxPrincipals  = 4096 // operators, and clients before protocol.ManyClients
	MaxPatterns    = 64
	maxPolicyBytes = 1 << 20

	// MaxClients bounds lists of clients before they are read. Fewer fit in a policy, because they have names and rights too.
	MaxClients = maxPolicyBytes / len(auth.PublicKey{})
)

// Rights say what a client may do besides reading.
type Rights uint8

// Rights.
const (
	Write    Rights = 1 << iota
	Proofs          // verified reads, which reveal neighbouring keys
	Backup          // fetch the whole state of any group
	Delegate        // name the user for whom it acts
	rightsEnd

	// FounderRights are those of a client in a genesis that says nothing else.
	FounderRights = Write | Proofs
)

var rightNames = []string{"write", "proofs", "backup", "delegate"}

// Names lists the rights, starting with "read".
func (r Rights) Names() []string {
	names := []string{"read"}
	for i, name := range rightNames {
		if r&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// ParseRights is the inverse of Names.
func ParseRights(names []string) (r Rights, err error) {
	for _, name := range names {
		if i := slices.Index(rightNames, name); i >= 0 {
			r |= 1 << i
		} else if name != "read" {
			return 0, fmt.Errorf("unknown right %q; the rights are read, %s", name, strings.Join(rightNames, ", "))
		}
	}
	return r, nil
}

// Client is one client identity.
type Client struct {
	Key    auth.PublicKey
	Name   string
	Rights Rights
	// Keyspaces confines the client; empty means all. A pattern that ends in "*" is a prefix.
	Keyspaces []string
}

// Code implements codec.Value.
func (x *Client) Code(c *codec.Coder) {
	codec.Hash(&x.Key, c)
	c.Text(&x.Name)
	codeRights(c, &x.Rights, &x.Keyspaces)
}

func codeRights(c *codec.Coder, rights *Rights, keyspaces *[]string) {
	codec.Enum(c, rights, rightsEnd)
	codec.List(c, keyspaces, MaxPatterns, func(s *string, c *codec.Coder) { c.String(s, message.MaxKeyspace) })
}

// Has reports whether the client, which may be nil, has all of rights.
func (x *Client) Has(rights Rights) bool { return x != nil && x.Rights&rights == rights }

// May reports whether the client, which may be nil, may read a keyspace and has rights.
func (x *Client) May(keyspace []byte, rights Rights) bool {
	return x.Has(rights) && (len(x.Keyspaces) == 0 || slices.ContainsFunc(x.Keyspaces, func(pattern string) bool { return matches(pattern, keyspace) }))
}

func matches(pattern string, keyspace []byte) bool {
	prefix, wild := strings.CutSuffix(pattern, "*")
	return pattern == string(keyspace) || wild && bytes.HasPrefix(keyspace, []byte(prefix))
}

// check refuses rights that would reach past the client's keyspaces.
func (x *Client) check() error {
	if len(x.Keyspaces) > 0 && x.Rights&(Proofs|Backup) != 0 {
		return errors.New("a client that is confined to keyspaces cannot have the proofs or backup right, which reveal other keyspaces")
	}
	return nil
}

// Policy is what every group enforces from its own replicated copy.
type Policy struct {
	Number   uint64 // rises with each change, from 1
	Settings Settings
	Clients  []Client // ascending by key
	// Operators repeats the keys of Head.Operators, so that every group answers their queries.
	Operators []auth.PublicKey
	Threshold int // repeats Head.Threshold

	policyTail
	PolicyExtension // like the tail, it has a row of its own
}

// policyTail is the part of a Policy that clients of protocol 2 must not meet. The
// directory keeps it in a row of its own, and groups get it appended to the rest.
type policyTail struct {
	Protocol     int // in force, if that is 3 or higher; otherwise 0, and there is no tail
	Restore      RestoreGrant
	CopyRate     int64 // bytes per second that a node may send for background copies; 0: no limit
	BalanceFloor int64 // bytes; 0: the default. See Policy.Floor
	// Confirm is the number of the last policy that groups must confirm in their rows. See Policy.Quiet.
	Confirm uint64
	shardSettings
	machine int         // see MachineVersion; 0 for the first
	Spare   codec.Spare // from protocol 4 on, see Policy.Staging
}

func (t *policyTail) Code(c *codec.Coder) {
	codec.Numbers(c, &t.Protocol)
	t.Restore.code(c)
	codec.Numbers(c, &t.CopyRate, &t.BalanceFloor)
	codec.Numbers(c, &t.Confirm)
	t.codeShards(c)
	codeWithMachine(c, t.Protocol, &t.machine, &t.Spare)
	c.Require(protocol.Has(t.Protocol, protocol.ProposedUpgrades))
	c.Require(t.BalanceFloor == 0 || t.BalanceFloor >= minFloorBytes && t.BalanceFloor <= maxFloorBytes)
	c.Require(t.CopyRate == 0 || t.CopyRate >= minCopyRate && t.CopyRate <= maxCopyRate)
}

// FirstPolicy returns the default policy of a cluster that is founded with a protocol version.
func FirstPolicy(version int) Policy {
	p := Policy{Number: 1, Settings: DefaultSettings()}
	if protocol.Has(version, protocol.ProposedUpgrades) {
		p.Protocol = version
	}
	return p
}

// withTail returns a copy of the policy with another tail.
func (p Policy) withTail(t policyTail) *Policy {
	p.policyTail = t
	return &p
}

// Code implements codec.Value.
func (p *Policy) Code(c *codec.Coder) {
	codec.Numbers(c, &p.Number)
	p.Settings.Code(c)
	codec.List(c, &p.Clients, MaxClients, (*Client).Code)
	codec.List(c, &p.Operators, MaxPrincipals, codec.Hash)
	codec.Numbers(c, &p.Threshold)
	if c.Optional(p.Protocol != 0) {
		p.policyTail.Code(c)
	}
	if protocol.Has(p.Protocol, protocol.SharedQuotas) && c.Optional(p.Extended()) {
		p.PolicyExtension.Code(c)
		c.Require(!p.Logins.SingleUseOnly || protocol.Has(p.Protocol, protocol.SingleUseLogins))
	}
}

// PolicyNumber returns the Number of an encoded policy, without decoding the rest. It is 0 if that is too short.
func PolicyNumber(encoded []byte) uint64 {
	r := wire.NewReader(encoded)
	return r.U64()
}

func (p *Policy) search(key auth.PublicKey) (int, bool) {
	return slices.BinarySearchFunc(p.Clients, key, func(x Client, key auth.PublicKey) int { return bytes.Compare(x.Key[:], key[:]) })
}

// Client returns the identity with a key, or nil.
func (p *Policy) Client(key auth.PublicKey) *Client {
	if at, ok := p.search(key); ok {
		return &p.Clients[at]
	}
	return nil
}

// SetOperators records the keys of the operators.
func (p *Policy) SetOperators(operators []Operator) {
	p.Operators = nil
	for _, o := range operators {
		p.Operators = append(p.Operators, o.Key)
	}
}

// Put adds an identity, or replaces the one with its key.
func (p *Policy) Put(x Client) {
	if at, ok := p.search(x.Key); ok {
		p.Clients[at] = x
	} else {
		p.Clients = slices.Insert(p.Clients, at, x)
	}
}

// PutAll is Put for many identities, and takes no longer than sorting them.
func (p *Policy) PutAll(clients []Client) {
	all := slices.Concat(p.Clients, clients)
	order := make([]int, len(all)) // identities are large, so their indexes are sorted
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Or(bytes.Compare(all[a].Key[:], all[b].Key[:]), b-a) })
	order = slices.CompactFunc(order, func(a, b int) bool { return all[a].Key == all[b].Key }) // the last of each key stays
	p.Clients = slices.Grow([]Client(nil), len(order))
	for _, i := range order {
		p.Clients = append(p.Clients, all[i])
	}
}

// Check refuses a policy that groups could not receive or enforce.
func (p *Policy) Check() error {
	raw, many := codec.Encode(p.withTail(policyTail{})), protocol.Has(p.Protocol, protocol.ManyClients)
	malformed := len(raw) > maxPolicyBytes || codec.Decode(raw, &Policy{}) != nil
	switch {
	case many && len(raw) > maxPolicyBytes:
		return errPolicyFull
	case many && malformed:
		return fmt.Errorf("a client needs a printable name of at most %d bytes, and has at most %d keyspace patterns of %d bytes each", codec.MaxText, MaxPatterns, message.MaxKeyspace)
	case !many && (malformed || len(p.Clients) > MaxPrincipals):
		return fmt.Errorf("the policy is limited to %d clients with printable names, %d keyspace patterns each and %d bytes in all", MaxPrincipals, MaxPatterns, maxPolicyBytes)
	}
	for i := range p.Clients {
		if err := p.Clients[i].check(); err != nil {
			return err
		}
	}
	return nil
}
