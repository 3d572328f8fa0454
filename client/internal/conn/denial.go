package conn

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
)

// NoRight returns the error for a kv.CodeNoRight in the keyspace. It wraps that code and ErrDenied.
func (s *Keyspace) NoRight(missing kv.MissingRight) *Error {
	place, who := catalog.Describe(string(s.Name)), "this client key"
	if len(missing.Prefix) > 0 {
		place = fmt.Sprintf("%q in %s", missing.Prefix, place)
	}
	var x *directory.Client
	policy := s.Router.policy.Load()
	if policy != nil {
		x = policy.Client(s.Router.Signer.Public())
	}
	if x != nil {
		who = fmt.Sprintf("client %q", x.Name)
	}
	e := Denied("%s lacks the right %s for %s", who, missing.Right, place)
	e.Err = fmt.Errorf("%w: %w", ErrDenied, kv.CodeNoRight)
	if x != nil && x.GrantsIn(s.Name).Of(missing.Prefix) < missing.Right { // or else the command would repeat outdated rights
		e = withRemedy(e, x, s.Name, missing)
	}
	return e
}

// withRemedy makes the next step of a denial the command that adds a missing right. That command replaces all rights
// of the key, so it repeats the present ones. The advice stays general if a grant cannot name just this keyspace.
// Only the next step may name other rights, because a gateway shows the cause to its callers.
func withRemedy(e *Error, x *directory.Client, keyspace []byte, missing kv.MissingRight) *Error {
	if strings.HasSuffix(string(keyspace), "*") {
		return e
	}
	wanted := directory.Grant{Keyspaces: string(keyspace), Right: missing.Right}
	if home, inTable := shard.HomeOf(string(keyspace)); inTable {
		wanted.Keyspaces = home + "*"
	}
	if len(x.GrantsIn(keyspace).Prefixes) > 0 { // the operators have divided this keyspace
		wanted.Prefix = string(missing.Prefix)
	}
	flags := listFlags(x, wanted)
	if flags == nil {
		flags = grantFlags(x, wanted)
	}
	if flags != nil {
		e.Next = "the operators can grant it with `tagma client add " + shell.Line(append([]string{x.Key.String()}, flags...)...) + "`"
	}
	return e
}

// grantFlags returns the flags of `tagma client add` for a client's rights and one more, or nil if those are too many.
func grantFlags(x *directory.Client, wanted directory.Grant) (flags []string) {
	grants := slices.Clone(x.Grants)
	for _, pattern := range x.Keyspaces {
		grants = append(grants, directory.Grant{Keyspaces: pattern, Right: x.Rights.Level()})
	}
	if len(grants) == 0 {
		grants = []directory.Grant{{Keyspaces: "*", Right: x.Rights.Level()}}
	}
	superseded := func(g directory.Grant) bool {
		return g.Keyspaces == wanted.Keyspaces && g.Prefix == wanted.Prefix && g.Right <= wanted.Right
	}
	if grants = append(slices.DeleteFunc(grants, superseded), wanted); len(grants) > directory.MaxGrants {
		return nil
	}
	for _, g := range grants {
		flags = append(flags, "--grant", g.String())
	}
	if others := (x.Rights &^ directory.Levels).Names()[1:]; len(others) > 0 {
		flags = append(flags, "--rights", strings.Join(others, ","))
	}
	return flags
}

// listFlags is grantFlags for a client with a list of keyspaces, and also works before `tagma upgrade`.
// It returns nil unless one right for the whole list gives exactly what is wanted.
func listFlags(x *directory.Client, wanted directory.Grant) []string {
	keyspaces := x.Keyspaces
	if !slices.Contains(keyspaces, wanted.Keyspaces) {
		keyspaces = append(slices.Clone(keyspaces), wanted.Keyspaces)
	}
	exact := wanted.Right == x.Rights.Level() || len(keyspaces) == 1
	needsQuotes := slices.ContainsFunc(keyspaces, func(name string) bool { return strings.ContainsAny(name, ",\"\r\n") })
	if len(x.Keyspaces) == 0 || !exact || needsQuotes || len(keyspaces) > directory.MaxPatterns {
		return nil
	}
	rights := x.Rights&^directory.Levels | directory.RightsOf(wanted.Right)
	return []string{"--rights", strings.Join(rights.Names(), ","), "--keyspaces", strings.Join(keyspaces, ",")}
}
