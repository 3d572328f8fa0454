package governance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/server/machineid"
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

// RevokeClient returns the command that revokes the client with a name or key. A restore
// gives one name to several keys, so it first revokes all but the last of those.
func (c *Change) RevokeClient(ctx context.Context, text string) (directory.Command, error) {
	own, spares := c.conn.Key().Public(), Spares(c.conn.Genesis(), c.Before.Policy, c.options.Keys)
	for _, x := range c.Before.Policy.Clients {
		if name, isSpare := spares[x.Key]; isSpare && name == text {
			c.Note("this is only the spare key of client %q; its other key stays valid", x.Name)
			return &directory.RevokeClient{Key: x.Key, Name: x.Name}, nil
		}
	}
	for c.conn.Genesis().Recovered != nil && !c.Proposes() {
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

func partName(p *files.Part) string {
	return cmp.Or(p.Name, fmt.Sprintf("%s-%.8s", files.RoleNames[p.Role], p.Key))
}

// findIdentity selects by whole key, or else by name or at least 8 digits of the key.
func findIdentity[T directory.Operator | directory.Client](role, text string, all []T, identify func(T) (string, auth.PublicKey)) (found T, err error) {
	var matches []string
	for _, x := range all {
		switch name, key := identify(x); {
		case key.String() == text:
			return x, nil
		case name == text, len(text) >= 8 && strings.HasPrefix(key.String(), text):
			found, matches = x, append(matches, fmt.Sprintf("%.16s", key))
		}
	}
	if next := "give a name or key from `tagma " + shell.Word(role) + " ls`"; len(matches) == 0 {
		err = advice.Refuse(next, "0 %ss match %q", role, text)
	} else if len(matches) > 1 {
		err = advice.Refuse("repeat the command for each key that you mean: "+strings.Join(matches, ", "), "%d %ss match %q", len(matches), role, text)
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

// ResetAccess returns the command of `tagma keyspace reset-access`. It refuses a machine for which
// the nodes would complete the task without doing anything.
func (c *Change) ResetAccess(ctx context.Context, name string) (directory.Command, error) {
	ctx, cancel := sshagent.WithTimeout(ctx, c.options.Timeout)
	defer cancel()
	if machineid.Resets.Ask(ctx, c.conn.Group(c.Before.Owner([]byte(name)).ID)) == machineid.No {
		return nil, advice.Refuse("change its access rules with an operation of its own program",
			"the cluster's state machine cannot reset access: it is no machine.AccessResetter")
	}
	return c.KeyspaceTask(directory.ResetAccess, name), nil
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
