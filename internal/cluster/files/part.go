package files

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
)

// PartFile is the public part in a directory that `tagma keygen` created.
const PartFile = "public.txt"

const partArmor Armor = "public part"

// RoleNames spells the roles of keys as commands do.
var RoleNames = []string{directory.NodeKey: "node", directory.ClientKey: "client", directory.OperatorKey: "operator"}

// Part is the public half of an identity. Its signature shows that the key's owner
// chose the other fields; it does not show who the owner is.
type Part struct {
	Role directory.Role
	Name string // of a client or an operator
	// Identity has an address, a zone and an organisation only for a node.
	directory.Identity
	Signature []byte
}

// Code implements codec.Value.
func (p *Part) Code(c *codec.Coder) {
	codec.Enum(c, &p.Role, directory.OperatorKey+1)
	c.Require(p.Role != directory.Unknown)
	c.Text(&p.Name)
	p.Identity.Code(c)
	c.Bytes(&p.Signature, auth.SignatureSize)
}

func (p Part) statement() []byte {
	p.Signature = nil
	return append([]byte("tagma public part 1\x00"), codec.Encode(&p)...)
}

// Check refuses fields that a cluster would not accept.
func (p *Part) Check() error {
	if codec.Decode(codec.Encode(p), new(Part)) != nil {
		return fmt.Errorf("a name, address, zone or organisation must be at most %d bytes of printable text", codec.MaxText)
	}
	if p.Role == directory.NodeKey {
		return cmp.Or(CheckAddress(p.Address), CheckZone(p.Zone))
	}
	return nil
}

// CheckSignable refuses a part that is too long for a key to sign.
func (p *Part) CheckSignable(key Key) error {
	if excess := len(p.statement()) - sshagent.CardMessageBytes; excess > 0 && key.InAgent() {
		return advice.Usage("choose a shorter --name", "the name is %d bytes too long for an SSH agent to sign", excess)
	}
	return nil
}

// Sign sets the key and the signature, and returns the text of the part's file.
func (p *Part) Sign(s auth.Signer) []byte {
	p.Key = s.Public()
	p.Signature = s.Sign(p.statement())
	return partArmor.Encode(p)
}

// ReadPart reads and verifies a public part. The path may name its directory.
func ReadPart(path string) (*Part, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		path = filepath.Join(path, PartFile)
	}
	const next = "ask its owner for the file that `tagma keygen` wrote"
	p := new(Part)
	if err := partArmor.Read(path, p); err != nil {
		return nil, err
	}
	if err := cmp.Or(p.Check(), auth.CheckKey(p.Key)); err != nil {
		return nil, advice.Refuse(next, "%s: %w", path, err)
	}
	if !(auth.Ed25519{}).Verify(p.Key, p.statement(), p.Signature) {
		return nil, advice.Refuse(next, "%s is not signed by the key that it names", path)
	}
	return p, nil
}

// ReadPartOf is ReadPart for a part that must have a role.
func ReadPartOf(role directory.Role, path string) (*Part, error) {
	p, err := ReadPart(path)
	if err == nil && p.Role != role {
		return nil, advice.Refuse("create one with `tagma keygen "+shell.Word(RoleNames[role])+"`", "%s has the role %s, not %s", path, RoleNames[p.Role], RoleNames[role])
	}
	return p, err
}
