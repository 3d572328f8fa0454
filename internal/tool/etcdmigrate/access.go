package etcdmigrate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// AuthOptions say how users and roles are imported.
type AuthOptions struct {
	User, Password string // a login that the source accepted; this user keeps the password
}

// AuthReport says what became of the source's users and roles.
type AuthReport struct {
	Imported     bool     `json:"imported"` // false if the keyspace keeps its own
	Enabled      bool     `json:"enabled"`  // in the keyspace
	Users        int      `json:"users"`
	Roles        int      `json:"roles"`
	NeedPassword []string `json:"need_password,omitempty"` // users who are locked until they get one, sorted
	NoPassword   []string `json:"no_password,omitempty"`   // users whom only a certificate can name, sorted
}

// AuthReport is nil if the source has no users or roles, or if Restore failed before it had handled them.
func (im *Importer) AuthReport() *AuthReport { return im.authReport }

// importRole exists from before the first imported account until the import is complete. It
// tells a later run that the accounts are an import's, and not the keyspace's own.
const importRole = "tagma:unfinished-import"

// rootPassword is what root gets at first: the source's, or else one for dropImportPassword to replace.
func (im *Importer) rootPassword() string {
	if im.Auth.User == kv.Root && im.Auth.Password != "" {
		return im.Auth.Password
	}
	return im.target.ControlPlane().ImportPassword()
}

// resumeLogin logs in as root if an earlier run has enabled authentication.
func (im *Importer) resumeLogin(ctx context.Context, s *Snapshot) error {
	if !s.AuthEnabled {
		return nil
	}
	_, err := im.target.Execute(ctx, kv.Access{Do: kv.AccessCheck})
	if !errors.Is(err, kv.CodeNoUser) && !errors.Is(err, kv.CodeNotLoggedIn) {
		return err
	}
	root := im.target.As(kv.Root)
	if _, err = root.Execute(ctx, kv.Access{Do: kv.AccessCheck}); err == nil { // the earlier run's login
		im.target = root
		return nil
	} else if !errors.Is(err, kv.CodeNotLoggedIn) {
		return err
	}
	if err = im.login(ctx); errors.Is(err, kv.CodeLoginFailed) {
		return advice.Refuse("log in and pass --user; to continue an import whose login you lack, run `tagma keyspace reset-access` first",
			"the keyspace requires authentication")
	}
	return err
}

// login logs in as root, for the import and for setting passwords afterwards.
func (im *Importer) login(ctx context.Context) error {
	if _, err := im.target.As("").Login(ctx, kv.Root, im.rootPassword()); err != nil {
		return err
	}
	im.target = im.target.As(kv.Root)
	im.progress()
	return nil
}

// restoreAccess runs before the first key is written, so that no key is ever unprotected.
func (im *Importer) restoreAccess(ctx context.Context, s *Snapshot) error {
	source, err := s.accounts()
	if err != nil || !s.AuthEnabled && len(source.users)+len(source.roles) == 0 {
		return err
	}
	found := map[kv.Verb]kv.AccessReply{}
	for _, verb := range []kv.Verb{kv.AccessStatus, kv.UserList, kv.RoleList} {
		result, err := im.target.Execute(ctx, kv.Access{Do: verb})
		if err != nil {
			return err
		}
		found[verb] = result.Reply.(kv.AccessReply)
	}
	users, roles := found[kv.UserList].Names, found[kv.RoleList].Names
	report := &AuthReport{Users: len(source.users), Roles: len(source.roles), Enabled: found[kv.AccessStatus].Enabled}
	hasOwn := len(users)+len(roles) > 0 && !slices.Contains(roles, importRole)
	switch {
	case hasOwn && s.AuthEnabled && !report.Enabled:
		return advice.Refuse("name an unused one with --keyspace, or run `tagma auth enable` first",
			"the source requires authentication, but the keyspace has its own users or roles and does not")
	case !hasOwn:
		complete := report.Enabled // enabling is the last step
		im.marked, report.Imported, report.Enabled = true, true, report.Enabled || s.AuthEnabled
		ops, err := im.planAccounts(ctx, source, report)
		if err == nil && !complete {
			err = im.createAccounts(ctx, slices.Concat(startOver(users, roles), ops), report.Enabled)
		}
		if err == nil && report.Enabled {
			err = im.incomplete(im.dropImportPassword(ctx))
		}
		if err != nil {
			return err
		}
	}
	im.authReport = report
	return nil
}

// startOver returns what leaves only importRole of the accounts that an earlier run created.
func startOver(users, roles []string) (ops []kv.Access) {
	if !slices.Contains(roles, importRole) {
		ops = append(ops, kv.Access{Do: kv.RoleAdd, Role: importRole})
	}
	for _, name := range users {
		ops = append(ops, kv.Access{Do: kv.UserDelete, User: name})
	}
	for _, name := range roles {
		if name != importRole {
			ops = append(ops, kv.Access{Do: kv.RoleDelete, Role: name})
		}
	}
	return ops
}

// planAccounts locks the users whose password is unknown, and lists them in the report.
func (im *Importer) planAccounts(ctx context.Context, source accounts, report *AuthReport) (ops []kv.Access, err error) {
	passwords, known := map[string]string{}, ""
	if report.Enabled {
		passwords[kv.Root] = im.rootPassword()
		if im.Auth.Password != "" {
			known, passwords[im.Auth.User] = im.Auth.User, im.Auth.Password
		}
	}
	secrets := map[string]kv.Secret{} // by password; that of the empty one locks an account
	for _, password := range []string{"", passwords[kv.Root], passwords[known]} {
		if _, ok := secrets[password]; ok {
			continue
		}
		if secrets[password], err = client.NewSecret(ctx, password); err != nil {
			return nil, err
		}
	}
	return source.operations(func(user *authpb.User) kv.Secret {
		name := string(user.Name)
		if user.GetOptions().GetNoPassword() && passwords[name] == "" {
			report.NoPassword = append(report.NoPassword, name)
			return kv.Secret{}
		}
		if name != known {
			report.NeedPassword = append(report.NeedPassword, name)
		}
		return secrets[passwords[name]]
	}), nil
}

func (im *Importer) createAccounts(ctx context.Context, ops []kv.Access, enable bool) error {
	for _, op := range ops {
		if err := im.execute(ctx, op); errors.As(err, new(kv.Code)) {
			return advice.Refuse("correct it in the source and import again, or import into an unused --keyspace to which you have given its own users",
				"cannot import the user or role %.256q: %v", cmp.Or(op.User, op.Role), err)
		} else if err != nil {
			return im.incomplete(err)
		}
	}
	if !enable {
		return nil
	}
	err := im.execute(ctx, kv.Access{Do: kv.AccessEnable})
	if err == nil {
		err = im.login(ctx)
	}
	if err == nil {
		im.leases.restart()
	}
	return im.incomplete(err)
}

func (im *Importer) finishAccess(ctx context.Context) error {
	if !im.marked {
		return nil
	}
	return im.execute(ctx, kv.Access{Do: kv.RoleDelete, Role: importRole}, kv.CodeRoleNotFound)
}

// dropImportPassword gives root a password that nobody knows, so that only the import's login can act for root.
// By now a login has been saved once, so it is unlikely that the next one cannot be.
func (im *Importer) dropImportPassword(ctx context.Context) error {
	_, err := im.target.Login(ctx, kv.Root, im.target.ControlPlane().ImportPassword())
	if errors.Is(err, kv.CodeLoginFailed) {
		return nil // root has another one already
	} else if err != nil {
		return err
	}
	password := rand.Text()
	secret, err := client.NewSecret(ctx, password)
	if err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx) // between these two steps, nobody can act for root
	_, changed := im.target.As(kv.Root).Execute(ctx, kv.Access{Do: kv.UserKey, User: kv.Root, Secret: secret})
	if _, err = im.target.Login(ctx, kv.Root, password); err != nil {
		return cmp.Or(changed, err)
	}
	im.leases.restart()
	return nil
}
