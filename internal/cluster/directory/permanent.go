package directory

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shard"
)

// PermanentName names the setting that lists the permanent keyspaces. It needs protocol.Permanence.
const PermanentName = "permanent"

// permanentRow holds Policy.Permanent from protocol.Permanence on, also while that is empty.
const permanentRow = "P"

// ErrNoPermanence refuses the setting in the cluster of a machine that is no machine.GrantEnforcer.
var ErrNoPermanence = errors.New("the cluster's state machine cannot keep a keyspace permanent; take backups instead")

// Permanent lists the keyspaces that keep all their history, with their tables. It is patterns
// as in Grant.Keyspaces, ascending and separated by commas.
type Permanent string

// Code implements codec.Value.
func (x *Permanent) Code(c *codec.Coder) { c.Text((*string)(x)) }

// ParsePermanent reads the value of the setting. An empty one lists no keyspace.
func ParsePermanent(value string) (Permanent, error) {
	if codec.Decode(codec.Encode(new(Permanent(value))), new(Permanent)) != nil {
		return "", fmt.Errorf("%s must be at most %d bytes of printable text; use a prefix and one final * for many keyspaces", PermanentName, codec.MaxText)
	}
	patterns := Permanent(value).Patterns()
	for _, pattern := range patterns {
		if err := checkPermanent(pattern); err != nil {
			return "", err
		}
	}
	slices.Sort(patterns)
	return Permanent(strings.Join(slices.Compact(patterns), ",")), nil
}

// checkPermanent refuses a pattern that would protect less than it seems to.
func checkPermanent(pattern string) error {
	prefix, wild := strings.CutSuffix(pattern, "*")
	if pattern == "" || strings.Contains(prefix, "*") || strings.Trim(pattern, " ") != pattern {
		return errors.New(PermanentName + " must list keyspaces, or prefixes with one final *, with a comma and no space between them")
	}
	home, inTable := shard.HomeOf(prefix)
	if wild {
		home, inTable = shard.HomeOf(prefix[:strings.LastIndexByte(prefix, '/')+1])
	}
	if inTable && pattern != home+"*" { // a shard's children get other names
		return fmt.Errorf("the pattern %+q covers only a part of a table; use %+q", pattern, home+"*")
	}
	return nil
}

// Patterns returns nil if there is none.
func (x Permanent) Patterns() []string {
	if x == "" {
		return nil
	}
	return strings.Split(string(x), ",")
}

// Covers reports whether a keyspace is permanent.
func (x Permanent) Covers(keyspace []byte) bool {
	for rest := string(x); rest != ""; {
		var g Grant
		if g.Keyspaces, rest, _ = strings.Cut(rest, ","); g.covers(keyspace) {
			return true
		}
	}
	return false
}

// Beyond returns the patterns that cover some keyspace which other does not.
func (x Permanent) Beyond(other Permanent) []string {
	return slices.DeleteFunc(x.Patterns(), func(pattern string) bool { return other.Covers([]byte(pattern)) })
}

func (x Permanent) setting() Setting {
	return Setting{PermanentName, string(x), "keyspaces that keep all their history, with their tables; patterns with commas between them"}
}

// isReplacedBy reports whether a restore may write to a permanent keyspace. With Table, its target is a prefix.
func (x Permanent) isReplacedBy(g RestoreGrant) bool {
	below := func(pattern string) bool { return strings.HasPrefix(pattern+tablesSuffix+"/", g.Target) }
	switch {
	case g.Target == "":
		return false
	case g.Table && slices.ContainsFunc(x.Patterns(), below):
		return true
	}
	return x.Covers([]byte(g.Target))
}

// setPermanent refuses while a restore is approved, because one operator could carry that out afterwards.
func (p *Policy) setPermanent(value string) error {
	next, err := ParsePermanent(value)
	if err != nil {
		return err
	}
	for _, g := range []RestoreGrant{p.Restore, p.Staging()} {
		if next.isReplacedBy(g) && !p.Permanent.isReplacedBy(g) {
			return fmt.Errorf("a restore of %s is approved; try again when `tagma status` no longer shows it", g.subject())
		}
	}
	p.Permanent = next
	return nil
}

// keepPermanent refuses to delete or replace what is permanent. It adds nothing to the cost of the slot.
func (d *Directory) keepPermanent(target RestoreGrant) error {
	if x := decodeRow[Permanent](d.peek(permanentRow)); x != nil && x.isReplacedBy(target) {
		return fmt.Errorf("%s is permanent; the operators must first remove it from the setting %s, which `tagma config ls` shows", target.subject(), PermanentName)
	}
	return nil
}
