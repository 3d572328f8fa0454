package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/kv"
)

// passwordLimit is how many bytes of standard input are read for a password.
const passwordLimit = 4096

// ask has an Access done and prints a line if it succeeds.
func (a *app) ask(cmd *cobra.Command, c *client.Client, op kv.Access, line string, args ...any) error {
	_, revision, err := replied[kv.AccessReply](a.access(cmd.Context(), c, op))
	if err != nil {
		return err
	}
	return a.tell(&jsonDone{a.header(c, revision)}, line, args...)
}

func (a *app) authCmd() *cobra.Command {
	cmd := groupCmd("auth", "Enable or disable authentication for a keyspace")
	cmd.AddCommand(
		a.leaf("enable", "Enable authentication; needs a user named root with the root role, and no open tables", "", func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return a.ask(cmd, c, kv.Access{Do: kv.AccessEnable}, "Authentication Enabled")
		}),
		a.authDisableCmd(),
		a.leaf("status", "Show whether authentication is enabled", "", func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, revision, err := replied[kv.AccessReply](a.access(cmd.Context(), c, kv.Access{Do: kv.AccessStatus}))
			if err != nil {
				return err
			}
			return a.tell(&jsonAuth{a.header(c, revision), reply.Enabled, reply.Rules},
				"Authentication Status: %v\nAuthRevision: %d", reply.Enabled, reply.Rules)
		}))
	return cmd
}

const loginHelp = `Login reads the user's password, and saves the secret of a login in a private file under
~/.local/state/tagma/logins, or under XDG_STATE_HOME if that is set. Your other commands with
the same client directory then take --user NAME, and need no password. A copy of the
directory is not logged in.

The login lasts until you run tagma user logout, the password changes, the setting login-ttl
ends it, or no command has renewed it for a week. Commands renew it at least daily while
you use it. The command tagma auth disable ends it too.`

func (a *app) userCmd() *cobra.Command {
	cmd := groupCmd("user", "Manage a keyspace's users, and log in")
	var without bool
	add := a.leaf("add NAME", "Add a user; the password is read from standard input", "ann", func(cmd *cobra.Command, c *client.Client, args []string) error {
		op := kv.Access{Do: kv.UserAdd, User: args[0]}
		if !without {
			password, err := a.newPassword(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if op.Secret, err = client.NewSecret(cmd.Context(), password); err != nil {
				return err
			}
		}
		return a.ask(cmd, c, op, "User %s created", args[0])
	})
	add.Flags().BoolVar(&without, "no-password", false, "add a user who cannot log in")
	passwd := a.leaf("passwd NAME", "Change a user's password, which ends its logins", "ann", func(cmd *cobra.Command, c *client.Client, args []string) error {
		password, err := a.newPassword(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		secret, err := client.NewSecret(cmd.Context(), password)
		if err != nil {
			return err
		}
		return a.ask(cmd, c, kv.Access{Do: kv.UserKey, User: args[0], Secret: secret}, "Password updated")
	})
	login := a.leaf("login NAME", "Log in as a user; then pass --user to other commands", "ann", func(cmd *cobra.Command, c *client.Client, args []string) error {
		password, err := a.password(cmd.Context(), fmt.Sprintf("Password of %s: ", args[0]))
		if err != nil {
			return err
		}
		if err := a.login(cmd.Context(), c, args[0], password); err != nil {
			return err
		}
		return a.tell(&jsonDone{a.header(c, 0)}, "Logged in%s; use --user %s", loginLifetime(cmd.Context(), c), shell.Word(args[0]))
	})
	login.Long = loginHelp
	for _, cmd := range []*cobra.Command{add, passwd, login} {
		cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
			return noPassword(args[0], func(name string) string {
				return "run `" + cmd.CommandPath() + " " + shell.Operand(name, "") + "` and enter the password at the prompt or on standard input"
			})
		}
	}
	cmd.AddCommand(add, passwd, login,
		a.leaf("delete NAME", "Delete a user", "ann", func(cmd *cobra.Command, c *client.Client, args []string) error {
			return a.ask(cmd, c, kv.Access{Do: kv.UserDelete, User: args[0]}, "User %s deleted", args[0])
		}),
		a.userGetCmd(), a.userAuditCmd(),
		a.leaf("list", "List all users", "", func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, revision, err := replied[kv.AccessReply](a.access(cmd.Context(), c, kv.Access{Do: kv.UserList}))
			if err != nil {
				return err
			}
			return a.list(&jsonUsers{a.header(c, revision), reply.Names}, reply.Names)
		}),
		a.leaf("grant-role NAME ROLE", "Grant a role to a user", "ann clerk", func(cmd *cobra.Command, c *client.Client, args []string) error {
			return a.ask(cmd, c, kv.Access{Do: kv.UserGrant, User: args[0], Role: args[1]}, "Role %s is granted to user %s", args[1], args[0])
		}),
		a.leaf("revoke-role NAME ROLE", "Revoke a role from a user", "ann clerk", func(cmd *cobra.Command, c *client.Client, args []string) error {
			return a.ask(cmd, c, kv.Access{Do: kv.UserRevoke, User: args[0], Role: args[1]}, "Role %s is revoked from user %s", args[1], args[0])
		}),
		a.userLogoutCmd())
	return cmd
}

func (a *app) userLogoutCmd() *cobra.Command {
	return a.leaf("logout NAME", "End your login as a user, and delete its secret", "ann", func(cmd *cobra.Command, c *client.Client, args []string) error {
		_, revision, err := replied[kv.AccessReply](a.access(cmd.Context(), c, kv.Access{Do: kv.Logout, User: args[0]}))
		if err == nil {
			err = c.ControlPlane().ForgetLogin(string(a.table), args[0])
		}
		if err != nil {
			return err
		}
		return a.tell(&jsonDone{a.header(c, revision)}, "Logged out")
	})
}

func (a *app) userGetCmd() *cobra.Command {
	var detail bool
	cmd := a.leaf("get NAME", "Show a user's roles", "ann --detail", func(cmd *cobra.Command, c *client.Client, args []string) error {
		if detail && a.format != "simple" {
			return usage("omit one of them", "--detail requires -w simple")
		}
		reply, revision, err := replied[kv.AccessReply](a.access(cmd.Context(), c, kv.Access{Do: kv.UserGet, User: args[0]}))
		if err != nil {
			return err
		}
		text := "User: " + args[0]
		if !detail {
			text += strings.Join(append([]string{"\nRoles:"}, escapeNames(reply.Names)...), " ")
			return a.tell(&jsonRoles{a.header(c, revision), reply.Names}, "%s", text)
		}
		for _, name := range reply.Names {
			role, _, err := replied[kv.AccessReply](a.access(cmd.Context(), c, kv.Access{Do: kv.RoleGet, Role: name}))
			if err != nil {
				return err
			}
			text += "\n\n" + roleText(name, granted(name, role.Permissions))
		}
		return printLine(a.out, "%s", text)
	})
	cmd.Flags().BoolVar(&detail, "detail", false, "also show each role's permissions (with -w simple)")
	return cmd
}

func (a *app) userAuditCmd() *cobra.Command {
	cmd := a.leaf("audit", "Find users whose password is empty", "--user root", func(cmd *cobra.Command, c *client.Client, _ []string) error {
		all, revision, err := replied[kv.AccessReply](a.access(cmd.Context(), c, kv.Access{Do: kv.UserList}))
		if err != nil {
			return err
		}
		found := &jsonUsers{Header: a.header(c, revision)}
		for _, name := range all.Names {
			if empty, err := c.HasEmptyPassword(cmd.Context(), name); err != nil {
				return err
			} else if empty {
				found.Users = append(found.Users, name)
			}
		}
		if len(found.Users) == 0 {
			return a.tell(found, "No user has an empty password")
		}
		return cmp.Or(a.tell(found, "Users with an empty password: %q\nRun `tagma user passwd NAME` for each; it also ends their logins.", found.Users), errBad)
	})
	cmd.Long = `Find users who can log in with an empty password, from older gateways and clients. Only
an upgraded cluster can have such users; see docs/operating/upgrade.md#empty-passwords.
Authentication must be enabled. The exit code is 4 if a user is found.`
	return cmd
}

// noPassword refuses NAME:PASSWORD, which etcdctl takes: others on the computer see
// arguments, and a user of that name would show the password to all. next says what to do
// with the name alone.
func noPassword(user string, next func(name string) string) error {
	if name, _, found := strings.Cut(user, ":"); found {
		return usage(next(name), "the user's name has a colon: passwords are not accepted on the command line, where other users can see them")
	}
	return nil
}

// logInFirst is the next step for a password in --user.
func logInFirst(name string) string {
	return fmt.Sprintf("run `tagma user login %s` once, then --user %s", shell.Operand(name, ""), shell.Word(name))
}

// newPassword asks twice, if a person types.
func (a *app) newPassword(ctx context.Context, user string) (string, error) {
	password, err := a.password(ctx, fmt.Sprintf("Password of %s: ", user))
	switch {
	case err != nil:
		return "", err
	case password == "":
		return "", usage("give one on standard input; `tagma user add --no-password` adds a user who cannot log in", "the password is empty")
	case len(password) >= passwordLimit:
		return "", usage("choose a shorter one", "the password is longer than %d bytes", passwordLimit-1)
	case !a.typed():
		return password, nil
	}
	again, err := a.password(ctx, fmt.Sprintf("Type password of %s again for confirmation: ", user))
	if err == nil && password != again {
		err = usage("type it again", "the passwords differ")
	}
	return password, err
}

// typed reports whether standard input is a terminal.
func (a *app) typed() bool {
	f, ok := a.in.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// password reads one from standard input, unseen if it is typed.
func (a *app) password(ctx context.Context, prompt string) (string, error) {
	if a.typed() {
		fmt.Fprint(a.err, prompt)
		defer fmt.Fprintln(a.err)
		terminal := int(a.in.(*os.File).Fd())
		state, err := term.GetState(terminal)
		if err != nil {
			return "", err
		}
		var text []byte
		read := make(chan error, 1)
		go func() {
			var err error
			text, err = term.ReadPassword(terminal)
			read <- err
		}()
		select {
		case err := <-read:
			return string(text), err
		case <-ctx.Done():
			term.Restore(terminal, state) // else what is typed next is unseen, too
			return "", interrupted(ctx)
		}
	}
	line, err := bufio.NewReader(io.LimitReader(a.input(ctx), passwordLimit)).ReadString('\n')
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return strings.TrimRight(line, "\r\n"), err
}

func (a *app) roleCmd() *cobra.Command {
	cmd := groupCmd("role", "Manage a keyspace's roles and their permissions")
	cmd.AddCommand(
		a.leaf("add ROLE", "Add a role without permissions", "clerk", func(cmd *cobra.Command, c *client.Client, args []string) error {
			return a.ask(cmd, c, kv.Access{Do: kv.RoleAdd, Role: args[0]}, "Role %s created", args[0])
		}),
		a.leaf("delete ROLE", "Delete a role, and revoke it from all users", "clerk", func(cmd *cobra.Command, c *client.Client, args []string) error {
			return a.ask(cmd, c, kv.Access{Do: kv.RoleDelete, Role: args[0]}, "Role %s deleted", args[0])
		}),
		a.leaf("list", "List all roles", "", func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, revision, err := replied[kv.AccessReply](a.access(cmd.Context(), c, kv.Access{Do: kv.RoleList}))
			if err != nil {
				return err
			}
			return a.list(&jsonRoles{a.header(c, revision), reply.Names}, reply.Names)
		}),
		a.leaf("get ROLE", "Show a role's permissions", "clerk", func(cmd *cobra.Command, c *client.Client, args []string) error {
			reply, revision, err := replied[kv.AccessReply](a.access(cmd.Context(), c, kv.Access{Do: kv.RoleGet, Role: args[0]}))
			if err != nil {
				return err
			}
			list := granted(args[0], reply.Permissions)
			return a.tell(&jsonRole{a.header(c, revision), jsonPermissions(list)}, "%s", roleText(args[0], list))
		}),
		a.permissionCmd("grant-permission ROLE read|write|readwrite KEY [END]", "Grant a role access to a key or range", true),
		a.permissionCmd("revoke-permission ROLE KEY [END]", "Revoke a permission from a role", false))
	return cmd
}

type jsonAuth struct {
	Header       *jsonHeader `json:"header,omitempty"`
	Enabled      bool        `json:"enabled,omitempty"`
	AuthRevision int64       `json:"authRevision,omitempty"`
}

type jsonUsers struct {
	Header *jsonHeader `json:"header,omitempty"`
	Users  []string    `json:"users,omitempty"`
}

type jsonRoles struct {
	Header *jsonHeader `json:"header,omitempty"`
	Roles  []string    `json:"roles,omitempty"`
}

type jsonRole struct {
	Header *jsonHeader      `json:"header,omitempty"`
	Perm   []jsonPermission `json:"perm,omitempty"`
}

type jsonPermission struct {
	PermType permType `json:"permType,omitempty"`
	Key      []byte   `json:"key,omitempty"`
	RangeEnd []byte   `json:"range_end,omitempty"`
}

type permType int

// String begins with a space, as with etcdctl.
func (t permType) String() string { return [...]string{" READ", " WRITE", " READWRITE"}[t] }

func jsonPermissions(list []kv.Permission) (out []jsonPermission) {
	for _, p := range list {
		kind := permType(0)
		if p.Write {
			kind = 1
		}
		if p.Read && p.Write {
			kind = 2
		}
		out = append(out, jsonPermission{kind, p.Key, p.End})
	}
	return out
}

// granted are the permissions of a role; root has them all without a grant.
func granted(role string, list []kv.Permission) []kv.Permission {
	if role == "root" {
		return append(list, kv.Permission{Interval: kv.Interval{End: []byte{0}}, Read: true, Write: true})
	}
	return list
}

func roleText(role string, list []kv.Permission) string {
	read, write := "", ""
	for _, p := range list {
		keys := "\n\t" + escapeName(keysOf(p.Interval))
		if p.Read {
			read += keys
		}
		if p.Write {
			write += keys
		}
	}
	return "Role " + escapeName(role) + "\nKV Read:" + read + "\nKV Write:" + write
}

// keysOf writes an interval as etcdctl does.
func keysOf(i kv.Interval) string {
	switch {
	case len(i.End) == 0:
		return string(i.Key)
	case string(i.End) == "\x00":
		return fmt.Sprintf("[%s, <open ended>", i.Key)
	case string(kv.Prefix(i.Key).End) == string(i.End):
		return fmt.Sprintf("[%s, %s) (prefix %s)", i.Key, i.End, i.Key)
	}
	return fmt.Sprintf("[%s, %s)", i.Key, i.End)
}

func (a *app) permissionCmd(use, short string, grant bool) *cobra.Command {
	var prefix, fromKey bool
	first, example, do := 1, "clerk orders/ --prefix", kv.RoleRevoke
	if grant {
		first, example, do = 2, "clerk read orders/ --prefix", kv.RoleGrant
	}
	name, _, _ := strings.Cut(use, " ")
	cmd := &cobra.Command{Use: use, Short: short, Example: "  tagma role " + name + " " + example,
		Args: args(first+1, first+2, "a role, and keys"),
		RunE: func(cmd *cobra.Command, args []string) error {
			keys, err := interval(args[first:], prefix, fromKey)
			if err != nil {
				return err
			}
			kind := strings.ToLower(args[1])
			p := kv.Permission{Interval: keys, Read: kind != "write", Write: kind != "read"}
			if grant && kind != "read" && kind != "write" && kind != "readwrite" {
				return usage("choose read, write or readwrite", "unknown permission %q", args[1])
			}
			return a.with(func(c *client.Client) error {
				if grant {
					return a.ask(cmd, c, kv.Access{Do: do, Role: args[0], Permission: p}, "Role %s updated", args[0])
				}
				what, _, _ := strings.Cut("range "+keysOf(keys), " (prefix ")
				if len(keys.End) == 0 {
					what = "key " + string(keys.Key)
				}
				return a.ask(cmd, c, kv.Access{Do: do, Role: args[0], Permission: p}, "Permission of %s is revoked from role %s", what, args[0])
			})
		}}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().BoolVar(&prefix, "prefix", false, "all keys with KEY as their prefix")
	cmd.Flags().BoolVar(&fromKey, "from-key", false, "all keys greater than or equal to KEY")
	return cmd
}
