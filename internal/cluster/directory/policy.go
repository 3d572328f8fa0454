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
	"github.com/tagma-db/tagma/machine"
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

// Rights. Admin includes Write, which includes Create. Before protocol.Grants, Write also includes Admin.
const (
	Write    Rights = 1 << iota
	Proofs          // verified reads, which reveal neighbouring keys
	Backup          // fetch the whole state of any group
	Delegate        // name the user for whom it acts
	Create          // see machine.RightCreate; it needs protocol.Grants
	Admin           // see machine.RightAdmin; it needs protocol.Grants

	grantsFollow // exists only in the encoding
	rightsEnd

	// FounderRights are those of a client in a genesis that says nothing else. See FounderRightsAt.
	FounderRights = Write | Proofs

	// Levels are the rights that a client has in its Keyspaces, and that Grants replace.
	Levels = Create | Write | Admin
)

// FounderRightsAt returns the rights of a client in a genesis of some protocol version that says nothing else.
func FounderRightsAt(version int) Rights { return FounderRights | AdminAt(version) }

// AdminAt returns the rights that let a client write and administer under some protocol version.
func AdminAt(version int) Rights {
	if protocol.Has(version, protocol.Grants) {
		return Write | Admin
	}
	return Write
}

type namedRight struct {
	name  string
	right Rights
}

var rightNames = []namedRight{
	{"create", Create}, {"write", Write}, {"admin", Admin}, {"proofs", Proofs}, {"backup", Backup}, {"delegate", Delegate},
}

// Names lists the rights, starting with "read".
func (r Rights) Names() []string {
	names := []string{"read"}
	for _, x := range rightNames {
		if r&x.right != 0 {
			names = append(names, x.name)
		}
	}
	return names
}

// ParseRights is the inverse of Names. It adds write to admin, and leaves out create beside write.
func ParseRights(names []string) (r Rights, err error) {
	for _, name := range names {
		if i := slices.IndexFunc(rightNames, func(x namedRight) bool { return x.name == name }); i >= 0 {
			r |= rightNames[i].right
		} else if name != "read" {
			return 0, fmt.Errorf("unknown right %q; the rights are %s", name, strings.Join((grantsFollow-1).Names(), ", "))
		}
	}
	return r&^Levels | RightsOf(r.Level()), nil
}

// Level returns the highest of read, create, write and admin that the rights include.
func (r Rights) Level() machine.Right {
	switch {
	case r&Admin != 0:
		return machine.RightAdmin
	case r&Write != 0:
		return machine.RightWrite
	case r&Create != 0:
		return machine.RightCreate
	}
	return machine.RightRead
}

// RightsOf is the inverse of Level.
func RightsOf(level machine.Right) Rights {
	return [...]Rights{machine.RightCreate: Create, machine.RightWrite: Write, machine.RightAdmin: Write | Admin}[level]
}

// Client is one client identity. Either Rights and Keyspaces, or Grants, say what it may do with keys.
type Client struct {
	Key    auth.PublicKey
	Name   string
	Rights Rights
	// Keyspaces confines the client; empty means all. A pattern that ends in "*" is a prefix.
	Keyspaces []string
	// Grants has at most MaxGrants, and needs protocol.Grants. With any, Keyspaces is empty and Rights has none of Levels.
	Grants []Grant
}

// Code implements codec.Value.
func (x *Client) Code(c *codec.Coder) {
	codec.Hash(&x.Key, c)
	c.Text(&x.Name)
	codeRights(c, &x.Rights, &x.Keyspaces, &x.Grants)
}

func codeRights(c *codec.Coder, rights *Rights, keyspaces *[]string, grants *[]Grant) {
	bits := *rights
	if len(*grants) > 0 {
		bits |= grantsFollow
	}
	codec.Enum(c, &bits, rightsEnd)
	if c.Reading() {
		*rights = bits &^ grantsFollow
	}
	codec.List(c, keyspaces, MaxPatterns, func(s *string, c *codec.Coder) { c.String(s, message.MaxKeyspace) })
	if bits&grantsFollow != 0 {
		codec.List(c, grants, MaxGrants, (*Grant).Code)
		c.Require(len(*grants) > 0)
	}
}

// Has reports whether the client, which may be nil, has all of rights. One of Levels counts if it has that anywhere.
func (x *Client) Has(rights Rights) bool {
	others := rights &^ Levels
	return x != nil && x.Rights&others == others && x.Level() >= rights.Level()
}

// May reports whether the client, which may be nil, may read some key of a keyspace and has rights.
// One of Levels counts if it has that for some key of the keyspace.
func (x *Client) May(keyspace []byte, rights Rights) bool {
	return x.Has(rights&^Levels) && x.GrantsIn(keyspace).Highest() >= rights.Level()
}

func matches(pattern string, keyspace []byte) bool {
	prefix, wild := strings.CutSuffix(pattern, "*")
	return pattern == string(keyspace) || wild && bytes.HasPrefix(keyspace, []byte(prefix))
}

// check refuses rights that would reach past the client's keyspaces.
func (x *Client) check() error {
	revealing, mixed := x.Rights&(Proofs|Backup) != 0, len(x.Keyspaces) > 0 || x.Rights&Levels != 0
	switch {
	case len(x.Keyspaces) > 0 && revealing:
		return errors.New("a client that is confined to keyspaces cannot have the proofs or backup right, which reveal other keyspaces")
	case x.Confined() && revealing:
		return errors.New("the proofs and backup rights reveal all keys of all keyspaces; leave them out, or add the grant *=read")
	case len(x.Grants) > 0 && mixed:
		return errors.New("a client with grants cannot also have a list of keyspaces, or create, write or admin outside them; turn those into grants")
	}
	for _, g := range x.Grants {
		if err := g.check(); err != nil {
			return err
		}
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

	Permanent Permanent // from protocol.Permanence on; it has a row of its own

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
	if protocol.Has(p.Protocol, protocol.Permanence) {
		p.Permanent.Code(c)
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
