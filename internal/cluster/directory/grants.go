package directory

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// MaxGrants bounds the grants of one client.
const MaxGrants = 64

// tablesSuffix is catalog.IndexSuffix. The keyspaces of K's tables are K/tables and those below K/tables/.
const tablesSuffix = "/tables"

// Grant is a right to the keys with a prefix, in the keyspaces of a pattern and in their tables.
type Grant struct {
	Keyspaces string // a pattern, as in Client.Keyspaces, but not empty
	Prefix    string // empty: all keys
	Right     machine.Right
}

// Code implements codec.Value.
func (g *Grant) Code(c *codec.Coder) {
	c.String(&g.Keyspaces, message.MaxKeyspace)
	c.String(&g.Prefix, machine.MaxGrantPrefix)
	codec.Enum(c, &g.Right, machine.RightAdmin+1)
	c.Require(g.Keyspaces != "" && g.Right != machine.NoRight)
}

// covers reports whether the grant applies in a keyspace.
func (g Grant) covers(keyspace []byte) bool {
	if matches(g.Keyspaces, keyspace) {
		return true
	}
	n := len(g.Keyspaces)
	if len(keyspace) < n+len(tablesSuffix) || string(keyspace[:n]) != g.Keyspaces {
		return false
	}
	index, rest := keyspace[n:n+len(tablesSuffix)], keyspace[n+len(tablesSuffix):]
	return string(index) == tablesSuffix && (len(rest) == 0 || rest[0] == '/')
}

// String returns KEYSPACE[:PREFIX]=RIGHT, which ParseGrant reads. It writes a byte that is not printable ASCII, a
// backslash, and a colon in the keyspace as \xHH, so a signer sees exactly what is granted.
func (g Grant) String() string {
	place := escapeGrant(g.Keyspaces, `\:`)
	if g.Prefix != "" {
		place += ":" + escapeGrant(g.Prefix, `\`)
	}
	return place + "=" + g.Right.String()
}

func escapeGrant(text, special string) string {
	var out strings.Builder
	for _, b := range []byte(text) {
		if b <= ' ' || b > '~' || strings.IndexByte(special, b) >= 0 {
			fmt.Fprintf(&out, `\x%02x`, b)
		} else {
			out.WriteByte(b)
		}
	}
	return out.String()
}

func unescapeGrant(text string) (string, error) {
	const digits = "0123456789abcdef"
	var out strings.Builder
	for {
		plain, rest, escaped := strings.Cut(text, `\`)
		out.WriteString(plain)
		if !escaped {
			return out.String(), nil
		}
		high, low := -1, -1
		if len(rest) >= 3 && rest[0] == 'x' {
			high, low = strings.Index(digits, strings.ToLower(rest[1:2])), strings.Index(digits, strings.ToLower(rest[2:3]))
		}
		if high < 0 || low < 0 {
			return "", errors.New(`a backslash must begin \xHH, as in \x5c for a backslash`)
		}
		out.WriteByte(byte(high<<4 | low))
		text = rest[3:]
	}
}

// ParseGrant reads KEYSPACE[:PREFIX]=RIGHT. The first colon ends the keyspace, and the last equals sign the prefix.
func ParseGrant(text string) (g Grant, err error) {
	fail := func(err error) (Grant, error) { return Grant{}, fmt.Errorf("grant %.80q: %w", text, err) }
	at := strings.LastIndexByte(text, '=')
	for right := machine.RightRead; right <= machine.RightAdmin; right++ {
		if at >= 0 && text[at+1:] == right.String() {
			g.Right = right
		}
	}
	if g.Right == machine.NoRight {
		return fail(errors.New("it must end in =read, =create, =write or =admin"))
	}
	keyspaces, prefix, hasPrefix := strings.Cut(text[:at], ":")
	if g.Keyspaces, err = unescapeGrant(keyspaces); err != nil {
		return fail(err)
	}
	if g.Prefix, err = unescapeGrant(prefix); err != nil {
		return fail(err)
	}
	switch {
	case g.Keyspaces == "" || len(g.Keyspaces) > message.MaxKeyspace:
		return fail(fmt.Errorf("it must begin with a keyspace or a pattern of 1 to %d bytes", message.MaxKeyspace))
	case hasPrefix && prefix == "": // as when a script's variable is not set
		return fail(errors.New("the prefix is empty; leave out the colon to grant all keys"))
	case len(g.Prefix) > machine.MaxGrantPrefix:
		return fail(fmt.Errorf("the prefix is longer than %d bytes", machine.MaxGrantPrefix))
	}
	return g, g.check()
}

// ParseGrants is ParseGrant for a list. It returns nil for an empty one.
func ParseGrants(texts []string) (grants []Grant, err error) {
	for _, text := range texts {
		g, err := ParseGrant(text)
		if err != nil {
			return nil, err
		}
		grants = append(grants, g)
	}
	return grants, nil
}

// GrantTexts is the inverse of ParseGrants.
func GrantTexts(grants []Grant) (texts []string) {
	for _, g := range grants {
		texts = append(texts, g.String())
	}
	return texts
}

func (g Grant) check() error {
	if g.Right == machine.RightAdmin && g.Prefix != "" {
		return fmt.Errorf("grant %s: admin covers a whole keyspace; leave out the prefix, or grant write", g)
	}
	return nil
}

// GrantsIn returns the rights of the client, which may be nil, in a keyspace. They are always Limited.
func (x *Client) GrantsIn(keyspace []byte) machine.Grants {
	in := machine.Grants{Limited: true}
	if x == nil {
		return in
	}
	if len(x.Grants) == 0 {
		listed := func(pattern string) bool { return matches(pattern, keyspace) }
		if len(x.Keyspaces) == 0 || slices.ContainsFunc(x.Keyspaces, listed) {
			in.All = x.Rights.Level()
		}
		return in
	}
	for _, g := range x.Grants {
		if g.Prefix == "" && g.covers(keyspace) {
			in.All = max(in.All, g.Right)
		}
	}
	for _, g := range x.Grants {
		if g.Right > in.All && g.covers(keyspace) {
			in.Prefixes = append(in.Prefixes, machine.PrefixGrant{Prefix: g.Prefix, Right: g.Right})
		}
	}
	return in
}

// Level returns the highest right that the client, which may be nil, has anywhere.
func (x *Client) Level() machine.Right {
	if x == nil {
		return machine.NoRight
	}
	level := x.Rights.Level()
	for _, g := range x.Grants {
		level = max(level, g.Right)
	}
	return level
}

// Summary returns Rights with the level of the client's highest grant.
func (x *Client) Summary() Rights { return x.Rights | RightsOf(x.Level()) }

// Confined reports whether the client has a list of keyspaces, or grants of which none covers every key of every keyspace.
func (x *Client) Confined() bool {
	everything := func(g Grant) bool { return g.Keyspaces == "*" && g.Prefix == "" }
	return len(x.Keyspaces) > 0 || len(x.Grants) > 0 && !slices.ContainsFunc(x.Grants, everything)
}

// Places returns the keyspace patterns of the client, or its grants. It is empty for all keyspaces.
func (x *Client) Places() []string { return append(GrantTexts(x.Grants), x.Keyspaces...) }

// SameRights reports whether two clients differ at most in their keys and names.
func (x *Client) SameRights(y *Client) bool {
	return x.Rights == y.Rights && slices.Equal(x.Keyspaces, y.Keyspaces) && slices.Equal(x.Grants, y.Grants)
}

// NeedsEnforcer reports whether the client has a prefix or create, which only a machine.GrantEnforcer can enforce.
func (x *Client) NeedsEnforcer() bool {
	partial := func(g Grant) bool { return g.Prefix != "" || g.Right == machine.RightCreate }
	return x.Rights.Level() == machine.RightCreate || slices.ContainsFunc(x.Grants, partial)
}

// ErrWholeKeyspaces refuses a client that NeedsEnforcer in the cluster of another machine.
var ErrWholeKeyspaces = errors.New("the cluster's state machine cannot enforce a prefix or create; grant read or write on whole keyspaces")

// ForWholeKeyspaces makes the directory refuse rights that need a machine.GrantEnforcer, if the cluster's machine is none.
func (d *Directory) ForWholeKeyspaces(only bool) *Directory {
	d.wholeKeyspaces = only
	return d
}

func (d *Directory) checkEnforceable(x *Client) error {
	if d.wholeKeyspaces && x.NeedsEnforcer() {
		return ErrWholeKeyspaces
	}
	return nil
}

// Feature returns what a cluster needs to store the client's rights.
func (x *Client) Feature() protocol.Feature {
	if len(x.Grants) > 0 || x.Rights&(Create|Admin) != 0 {
		return protocol.Grants
	}
	return protocol.Directory
}

// WithImpliedAdmin returns a client of a version before protocol.Grants, where write includes
// admin, with the rights that let it do the same from that version on.
func (x Client) WithImpliedAdmin() Client {
	if x.Rights&Write != 0 {
		x.Rights |= Admin
	}
	return x
}

// describeRights ends a sentence for signers that begins "Give client … ".
func (x *Client) describeRights() string {
	if len(x.Grants) == 0 {
		return fmt.Sprintf("these rights in %s: %s", describeKeyspaces(x.Keyspaces), strings.Join(x.Rights.Names(), ", "))
	}
	text := "these grants, each with the tables of its keyspaces: " + strings.Join(GrantTexts(x.Grants), ", ")
	if others := x.Rights.Names()[1:]; len(others) > 0 {
		text += "; and these rights: " + strings.Join(others, ", ")
	}
	return text
}
