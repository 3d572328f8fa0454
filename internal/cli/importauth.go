package cli

import (
	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
	"github.com/tagma-db/tagma/machine"
)

const withAuthUsage = "also import users and roles, and enable authentication if the source has it enabled"

const finishUsage = "complete an import that was interrupted after its last key"

// importFlags select the parts of a snapshot that restore and import copy.
type importFlags struct {
	skipHistory, withAuth bool
	finish                bool
	bump                  machine.Bump // zero for an import, whose source has lost nothing
}

// noteImportedAuth tells the operator who can use the imported keys, and what is left to do.
func noteImportedAuth(bar *progress, r *etcdmigrate.AuthReport) {
	switch {
	case r == nil:
		return
	case !r.Imported && r.Enabled:
		bar.note("warning: users and roles are not imported; the keyspace's own apply to the keys")
		return
	case !r.Imported:
		bar.note("warning: users and roles are not imported (the source has %d and %d), and authentication is disabled until `tagma auth enable`; to copy them, import into an unused keyspace with --with-auth", r.Users, r.Roles)
		return
	case r.Enabled:
		bar.note("%d users and %d roles imported. Authentication is enabled, and this client key is logged in as root: pass --user root.", r.Users, r.Roles)
	default:
		bar.note("%d users and %d roles imported. Authentication is disabled, as in the source.", r.Users, r.Roles)
	}
	if len(r.NeedPassword) > 0 {
		bar.note("These users need a password: %q. Run `tagma user passwd NAME --user root` in this keyspace for each. Change root's last, after the import, because that ends its login.", r.NeedPassword)
	}
	if len(r.NoPassword) > 0 {
		bar.note("These users have no password and need a gateway with --client-cert-auth: %q.", r.NoPassword)
	}
}
