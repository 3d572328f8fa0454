package cli

import (
	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
	"github.com/tagma-db/tagma/machine"
)

// acceptWithAuth registers a flag that scripts may still give.
func acceptWithAuth(cmd *cobra.Command) {
	cmd.Flags().Bool("with-auth", false, "has no effect, because users and roles are always imported")
	cmd.Flags().Lookup("with-auth").Hidden = true
}

const finishUsage = "complete an import that was interrupted after its last key"

// importFlags select the parts of a snapshot that restore and import copy.
type importFlags struct {
	skipHistory bool
	finish      bool
	bump        machine.Bump // zero for an import, whose source has lost nothing
}

// noteImportedAuth tells the operator who can use the imported keys, and what is left to do.
func noteImportedAuth(bar *progress, r *etcdmigrate.AuthReport) {
	switch {
	case r == nil:
		return
	case !r.Imported:
		bar.note("The keyspace keeps its own users and roles, so those of the source are not imported.")
		return
	case r.Enabled:
		bar.note("%d users and %d roles imported. Authentication is enabled, and you are logged in as root: pass --user root.", r.Users, r.Roles)
	default:
		bar.note("%d users and %d roles imported. Authentication is disabled, as in the source.", r.Users, r.Roles)
	}
	if len(r.NeedPassword) > 0 {
		bar.note("These users need a password: %q. Run `tagma user passwd NAME --user root` in this keyspace for each. Change root's last, after the import and within a week, because that ends your login.", r.NeedPassword)
	}
	if len(r.NoPassword) > 0 {
		bar.note("These users have no password and need a gateway with --client-cert-auth: %q.", r.NoPassword)
	}
}
