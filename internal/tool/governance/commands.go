package governance

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

// AddOperators returns the command that adds the operators of public parts. A threshold of 0
// keeps the current one.
func (c *Change) AddOperators(paths []string, threshold int) (directory.Command, error) {
	x := &directory.ChangeOperators{Threshold: cmp.Or(threshold, c.Before.Head.Threshold)}
	taken := map[string]bool{}
	for _, o := range c.Before.Head.Operators {
		taken[o.Name] = true
	}
	for _, path := range paths {
		p, err := files.ReadPartOf(directory.OperatorKey, path)
		if err != nil {
			return nil, err
		}
		name := partName(p)
		if taken[name] {
			return nil, advice.Refuse("choose another with `tagma keygen operator --name`", "there already is an operator named %q", name)
		}
		x.Add, taken[name] = append(x.Add, directory.Operator{Key: p.Key, Name: name}), true
	}
	return x, nil
}

// RemoveOperator returns the command that removes the operator with a name or key.
func (c *Change) RemoveOperator(text string, threshold int) (directory.Command, error) {
	o, err := findIdentity("operator", text, c.Before.Head.Operators, func(o directory.Operator) (string, auth.PublicKey) { return o.Name, o.Key })
	return &directory.ChangeOperators{Remove: []directory.Operator{o}, Threshold: cmp.Or(threshold, c.Before.Head.Threshold)}, err
}

// PutClient returns the command that gives the key of part the rights and keyspaces of x.
// With an empty name, a known client keeps its own.
func (c *Change) PutClient(part *files.Part, name string, x directory.Client) directory.Command {
	if known := c.Before.Policy.Client(part.Key); known != nil {
		part.Name = known.Name
	}
	x.Key, x.Name = part.Key, cmp.Or(name, partName(part))
	return &directory.PutClient{Client: x}
}

// RevokeClient returns the command that revokes the client with a name or key. A restore
// gives one name to several keys, so it first revokes all but the last of those.
func (c *Change) RevokeClient(ctx context.Context, text string) (directory.Command, error) {
	own := c.conn.Key().Public()
	for c.legacy == nil && c.conn.Genesis().Recovered != nil && !c.Proposes() {
		named := slices.DeleteFunc(slices.Clone(c.Before.Policy.Clients), func(x directory.Client) bool { return x.Name != text })
		if len(named) < 2 || text == "" {
			break
		}
		other := named[slices.IndexFunc(named, func(x directory.Client) bool { return x.Key != own })]
		err := c.execute(ctx, &directory.RevokeClient{Key: other.Key, Name: other.Name})
		if err == nil {
			c.Before, err = c.conn.Directory(ctx)
		}
		if err != nil {
			return nil, err
		}
		c.Note("its other key %s was revoked too", other.Key)
	}
	x, err := findIdentity("client", text, c.Before.Policy.Clients, func(x directory.Client) (string, auth.PublicKey) { return x.Name, x.Key })
	return &directory.RevokeClient{Key: x.Key, Name: x.Name}, err
}

// NewClient generates a key, and arranges for its directory to be created.
func (c *Change) NewClient(dir, name string) (*files.Part, error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	part := &files.Part{Role: directory.ClientKey, Name: name}
	text := part.Sign(auth.NewSigner(key))
	c.Report.Dirs, c.Report.Notes = []string{dir}, []string{"use the new key with --dir " + shell.Word(dir)}
	c.create = append(c.create, func(context.Context) error {
		return founding.CreateIdentity(dir, func() ([]byte, error) {
			return text, errors.Join(files.WriteKey(filepath.Join(dir, files.KeyFile), key),
				files.WriteFile(filepath.Join(dir, files.GenesisFile), c.conn.Genesis().Encode(), 0o644), c.conn.SaveHistory(dir))
		})
	})
	if files.Exists(dir, files.PartFile) { // its key may be in use, or in a proposal
		return nil, advice.Refuse("choose another directory; if an interrupted command has made this one, register its key by giving its "+files.PartFile+" instead of --out",
			"%s exists and is not empty", dir)
	}
	return part, founding.CheckUnused(dir)
}

func partName(p *files.Part) string {
	return cmp.Or(p.Name, fmt.Sprintf("%s-%.8s", files.RoleNames[p.Role], p.Key))
}

// findIdentity selects by whole key, or else by name or at least 8 digits of the key.
func findIdentity[T directory.Operator | directory.Client](role, text string, all []T, identify func(T) (string, auth.PublicKey)) (found T, err error) {
	matches := 0
	for _, x := range all {
		switch name, key := identify(x); {
		case key.String() == text:
			return x, nil
		case name == text, len(text) >= 8 && strings.HasPrefix(key.String(), text):
			found, matches = x, matches+1
		}
	}
	if matches != 1 {
		err = advice.Refuse("give a name or key from `tagma "+role+" ls`", "%d %ss match %q", matches, role, text)
	}
	return found, err
}

// MoveKeyspace returns the command that moves a keyspace to a group.
func (c *Change) MoveKeyspace(name string, target uint64) directory.Command {
	if c.storesNothing(name) {
		c.Note("keyspace %q stores nothing yet; if the name is mistyped, see `tagma keyspace ls`", name)
	}
	return &directory.MoveKeyspace{Keyspace: []byte(name), Target: target}
}

// KeyspaceTask points out what is probably a mistyped name. The task runs all the same,
// because scripts repeat deletions.
func (c *Change) KeyspaceTask(kind directory.TaskKind, name string) directory.Command {
	if c.storesNothing(name) {
		c.Report.Warning = fmt.Sprintf("keyspace %q stored nothing; if the name is mistyped, see `tagma keyspace ls`", name)
	}
	return &directory.RunTask{Kind: kind, Keyspace: []byte(name)}
}

// storesNothing reports whether the owner says that a keyspace is empty. If it does not
// answer, the command goes on, because it may be what the group needs.
func (c *Change) storesNothing(name string) bool {
	ctx, cancel := sshagent.WithTimeout(context.Background(), min(c.options.Timeout, client.DefaultTimeout))
	defer cancel()
	k, err := c.conn.Keyspace(ctx, c.Before.Owner([]byte(name)).ID, []byte(name))
	return err == nil && k.Counted && k.Bytes == 0 && !k.Deleting
}

// AbortMove returns the command that cancels a move under way.
func (c *Change) AbortMove(id uint64) (directory.Command, error) {
	s := c.Before
	for _, g := range s.LiveGroups() {
		if m := g.Orders.Move; m.Number != 0 && m.Number == id {
			return &directory.AbortMove{Number: id, Source: m.Source, Target: m.Target, Ranges: m.Ranges}, nil
		}
	}
	cause := fmt.Sprintf("there is no move %d", id)
	if id != 0 && id <= s.Head.Moves {
		cause = fmt.Sprintf("move %d has already ended", id)
	}
	return nil, advice.Refuse("see `tagma group ls` for the moves under way", "%s", cause)
}
