package etcdmigrate

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/advice"
	"github.com/tagma-db/tagma/kv"
)

// AuthOptions say how users and roles are imported.
type AuthOptions struct {
	Import         bool   // otherwise they are only counted
	User, Password string // a login that the source accepted; this user keeps the password
}

// AuthReport says what became of the source's users and roles.
type AuthReport struct {
	Imported     bool     `json:"imported"` // false if skipped, or if the keyspace keeps its own
	Enabled      bool     `json:"enabled"`  // in the keyspace
	Users        int      `json:"users"`
	Roles        int      `json:"roles"`
	NeedPassword []string `json:"need_password,omitempty"` // users who are locked until they get one, sorted
	NoPassword   []string `json:"no_password,omitempty"`   // users whom only a certificate can name, sorted
}

// AuthReport is nil if the source has no users or roles, or if Restore failed before it had handled them.
func (im *Importer) AuthReport() *AuthReport { return im.authReport }

// restoreAccess runs before the first key is written, so that no key is ever unprotected.
func (im *Importer) restoreAccess(ctx context.Context, s *Snapshot) error {
	source, err := s.accounts()
	if err != nil || !s.AuthEnabled && len(source.users)+len(source.roles) == 0 {
		return err
	}
	report := &AuthReport{Users: len(source.users), Roles: len(source.roles)}
	hasOwn := false
	for _, verb := range []kv.Verb{kv.AccessStatus, kv.UserList, kv.RoleList} {
		result, err := im.target.Execute(ctx, kv.Access{Do: verb})
		if err != nil {
			return err
		}
		reply := result.Reply.(kv.AccessReply)
		report.Enabled, hasOwn = report.Enabled || reply.Enabled, hasOwn || len(reply.Names) > 0
		if !im.Auth.Import {
			break // the lists need the root role
		}
	}
	switch {
	case !im.Auth.Import:
	case hasOwn && s.AuthEnabled && !report.Enabled:
		return advice.Refuse("name an unused one with --keyspace, run `tagma auth enable` first, or omit --with-auth",
			"the source requires authentication, but the keyspace has its own users or roles and does not")
	case !hasOwn:
		report.Imported, report.Enabled = true, s.AuthEnabled
		if err := im.createAccounts(ctx, source, report); err != nil {
			return err
		}
	}
	im.authReport = report
	return nil
}

// createAccounts locks the users whose password is unknown, and lists them in the report.
func (im *Importer) createAccounts(ctx context.Context, source accounts, report *AuthReport) (err error) {
	passwords, known := map[string]string{}, ""
	if report.Enabled {
		passwords[kv.Root] = rand.Text() // only for the importer's own login
		if im.Auth.Password != "" {
			known, passwords[im.Auth.User] = im.Auth.User, im.Auth.Password
		}
	}
	secrets := map[string]kv.Secret{} // by password; that of the empty one locks an account
	for _, password := range []string{"", passwords[kv.Root], passwords[known]} {
		if secrets[password], err = client.NewSecret(ctx, password); err != nil {
			return err
		}
	}
	ops := source.operations(func(user *authpb.User) kv.Secret {
		name := string(user.Name)
		if user.GetOptions().GetNoPassword() && passwords[name] == "" {
			report.NoPassword = append(report.NoPassword, name)
			return kv.Secret{}
		}
		if name != known {
			report.NeedPassword = append(report.NeedPassword, name)
		}
		return secrets[passwords[name]]
	})
	for _, op := range ops {
		if _, err := im.target.Execute(ctx, op); err != nil {
			return advice.Refuse("import again into an unused --keyspace; omit --with-auth to leave out users and roles",
				"cannot import the user or role %.256q: %v", cmp.Or(op.User, op.Role), err)
		}
	}
	if !report.Enabled {
		return nil
	}
	return im.enableAuth(context.WithoutCancel(ctx), passwords[kv.Root])
}

// enableAuth also logs the client key in as root, for the import and for setting passwords afterwards.
func (im *Importer) enableAuth(ctx context.Context, rootPassword string) error {
	anonymous := im.target.As("")
	_, err := anonymous.Execute(ctx, kv.Access{Do: kv.AccessEnable})
	if err == nil {
		_, err = anonymous.Login(ctx, kv.Root, rootPassword)
	}
	if err != nil {
		return fmt.Errorf("enabling authentication failed, and the keyspace may be locked until `tagma keyspace reset-access`: %w", err)
	}
	im.target = im.target.As(kv.Root)
	im.leases.target = im.target
	return nil
}
