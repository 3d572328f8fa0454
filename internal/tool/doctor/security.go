package doctor

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// Security is what can be seen of the checklist in docs/operating/deploy.md.
type Security struct {
	Operators       int      `json:"operators"`
	Threshold       int      `json:"threshold"`
	OperatorKeyFile string   `json:"operator_key_file,omitempty"` // on this host
	Unconfined      []string `json:"unconfined,omitempty"`        // clients that may write to every keyspace
	Admins          []string `json:"admins,omitempty"`            // clients that have admin in some keyspace
	EndlessLogins   bool     `json:"endless_logins"`              // login-ttl is not set
	LegacyLogins    bool     `json:"legacy_logins"`               // are accepted

	Partial bool `json:"partial,omitempty"` // the key is confined, and sees neither other clients nor shared quotas

	Audits map[int]control.Audit `json:"audits,omitempty"` // by the nodes that have answered

	OpenTables []OpenTables `json:"open_tables,omitempty"` // by keyspace

	WaitingTables []WaitingTables `json:"waiting_tables,omitempty"` // by keyspace

	ImportedRoots []ImportedRoot `json:"imported_roots,omitempty"`
}

func securityOf(src Source, audits map[int]control.Audit) Security {
	s := src.Directory
	x := Security{Operators: len(s.Head.Operators), Threshold: s.Head.Threshold, OperatorKeyFile: src.OperatorKeyFile, Audits: audits,
		Partial:       s.Redacted,
		EndlessLogins: s.Policy.Logins.TTLMillis == 0,
		LegacyLogins:  !s.Policy.Logins.SingleUseOnly && !protocol.Has(s.Policy.Protocol, protocol.BoundLogins)}
	for _, c := range s.Policy.Clients {
		if writesEverywhere(c) {
			x.Unconfined = append(x.Unconfined, c.Name)
		}
		if c.Has(directory.Admin) {
			x.Admins = append(x.Admins, c.Name)
		}
	}
	slices.Sort(x.Admins)
	return x
}

func writesEverywhere(c directory.Client) bool {
	if len(c.Grants) > 0 {
		return slices.ContainsFunc(c.Grants, func(g directory.Grant) bool {
			return g.Keyspaces == "*" && g.Prefix == "" && g.Right >= machine.RightWrite
		})
	}
	return (len(c.Keyspaces) == 0 || slices.Contains(c.Keyspaces, "*")) && c.Has(directory.Write)
}

// admins lists the keys whose theft could not be undone. An upgrade gives admin to every key that may write.
func (e *examination) admins() {
	const listed = 10
	names := e.Security.Admins
	if len(names) == 0 {
		return
	}
	text := fmt.Sprintf("%q", names[:min(len(names), listed)])
	if len(names) > listed {
		text += fmt.Sprintf(" and %d more", len(names)-listed)
	}
	e.found(Note, e.command("client ls")+"  # then add each key that does not need admin again, with --rights write",
		"these client keys have admin, and so may erase history and change users: %s", text)
}

// security has only notes for the checklist, because each item may be a choice.
func (e *examination) security() string {
	x := e.Security
	e.openTables()
	e.waitingTables()
	e.importedRoots()
	if e.Demo {
		return "the production checklist does not apply to a demo cluster"
	}
	if x.Partial {
		e.found(Note, "tagma doctor --dir OPERATOR_DIR", "this key is confined to keyspaces, so other client keys and shared quotas were not checked")
	}
	if x.Threshold == 1 && x.Operators > 0 {
		e.found(Note, e.command("operator add PART --threshold K"), "a single operator key can change everything")
	}
	if x.Threshold == x.Operators && x.Operators > 0 {
		e.found(Note, e.command("operator add PART"), "if one operator key is lost, the cluster can never be changed or recovered")
	}
	if x.OperatorKeyFile != "" {
		e.found(Note, "tagma keygen operator DIR --ssh-key FILE.pub  # then add that operator, and remove this one", "the operator key %q is an unencrypted file", x.OperatorKeyFile)
	}
	if len(x.Unconfined) > 0 {
		e.found(Note, e.command("client add --out DIR --keyspaces PATTERNS"), "%d of the client keys may write to every keyspace, such as %q", len(x.Unconfined), x.Unconfined[0])
	}
	e.admins()
	if x.EndlessLogins {
		e.found(Note, e.command("config set login-ttl DURATION")+"  # ends the present logins", "users' logins never expire while they are in use")
	}
	if x.LegacyLogins {
		e.found(Note, e.command("config set legacy-logins off --propose FILE")+"  # submitting it ends the present logins", "legacy logins are accepted, and can be replayed")
	}
	e.auditLogs()
	return fmt.Sprintf("open items of the production checklist: %d; encryption of disks and backups is not checked", len(e.findings))
}

func (e *examination) auditLogs() {
	var without []int
	for _, id := range slices.Sorted(maps.Keys(e.Security.Audits)) {
		const fix = "df -h AUDIT_LOG  # on that host; the node's log names the error"
		switch a := e.Security.Audits[id]; {
		case !a.Enabled:
			without = append(without, id)
		case a.Blocked:
			e.found(Note, fix, "node %d cannot write its audit log", id)
		case a.Dropped > 0:
			e.found(Note, fix, "node %d has dropped %d lines of its audit log since it started", id, a.Dropped)
		}
	}
	if len(without) > 0 {
		e.found(Note, e.setOption("audit-log", "FILE"), "%d of the nodes keep no audit log, such as node %d", len(without), without[0])
	}
}
