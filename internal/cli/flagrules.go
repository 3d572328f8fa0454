package cli

import (
	"net"
	"os"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/node"
)

// mistakenForList reports whether a flag must not be repeated with different values: the user
// would believe that each value applies, and the result cannot be undone. Any other flag may
// override an earlier one, as wrapper scripts expect.
func mistakenForList(in invocation, name string) bool {
	return name == "backup" || (name == "zone" || name == "organisation") && in.cmd.Name() == "add" && len(in.typed["address"]) > 1
}

// flagRules lists every case in which a command accepts a flag and does not use it.
var flagRules = []flagRule{
	{commands: "status, node ls, node replace, evidence ls, evidence show, upgrade", flags: "keyspace user", reason: "on a command that applies to the whole cluster"},
	{commands: "status", flags: "all", when: withFlag("group"), reason: "with --group"},

	{flags: "expires", when: withoutFlag("propose"), reason: "without --propose"},
	{flags: "wait", when: withFlag("propose"), reason: "with --propose; give it to `tagma proposal submit`"},
	{commands: "node drain, node remove, group resize, recover condemn", flags: "force", when: withFlag("propose"), reason: "with --propose; give it to `tagma proposal submit`"},
	{commands: "node set", flags: "force", when: withFlag("capacity"), reason: "with --capacity"},
	{commands: "node drain", flags: "force", when: withFlag("undo"), reason: "with --undo"},
	{commands: "keyspace delete, recover, recover quorum, migrate", flags: "yes", when: withFlag("propose"), reason: "with --propose, which changes nothing"},
	{commands: "upgrade", flags: "operator", when: withoutFlag("yes", "propose"), reason: "without --yes"},
	{commands: "proposal show, proposal sign", flags: "timeout via trust-age", when: withFlag("offline"), reason: "with --offline"},
	{commands: "proposal sign", flags: "dir", when: withFlag("operator"), reason: "with --operator"},
	{commands: "client add", flags: "rights", when: readOnlyWriter, reason: "on the write right, which --read-only withholds"},
	{commands: "client credentials", flags: "timeout via trust-age", reason: "on a command that does not ask the cluster"},

	{commands: "restore", flags: "skip-history", when: namesDirectory, reason: "on a backup", instead: "leave it out"},
	{commands: "restore", flags: "with-auth finish user", when: namesDirectory, reason: "on a backup, which is restored with an operator's key"},
	{commands: "restore", flags: "via trust-age timeout", when: restoresCluster, reason: "on a backup that is restored offline, into a new cluster"},
	{commands: "restore", flags: "as yes cancel keep-access restore-access no-ttl dry-run save", when: restoresCluster, reason: "on a backup that is restored whole, into a new cluster", instead: "add --keyspace or --table, or leave it out"},
	{commands: "restore", flags: "node organisation eligible ineligible pardon rehearsal spare-keys no-spare-keys accept-operators part bump-revision bump-to mark-compacted", when: restoresKeyspace, reason: "with --keyspace or --table, which restore into the running cluster", instead: "leave it out"},
	{commands: "restore", flags: "table as yes cancel keep-access restore-access no-ttl dry-run save anchor identity jobs", when: namesFile, reason: "on a snapshot file, which is restored into an empty keyspace", instead: "leave it out, or name a directory that `tagma backup` wrote"},
	{commands: "restore", flags: "node organisation eligible ineligible pardon rehearsal spare-keys no-spare-keys accept-operators propose part proposal", when: namesFile, reason: "on a snapshot file, which is restored into the running cluster at once",
		instead: "leave it out, or name a directory that `tagma backup` wrote"},
	{commands: "restore", flags: "operator", when: namesFile, reason: "on a snapshot file, which is restored with the client key"},
	{commands: "restore, recover quorum, migrate", flags: "dir spare-keys", when: withFlag("part"), reason: "with --part, which creates no directory"},
	{commands: "restore, recover quorum, migrate", flags: "operator", when: installsProposal, reason: "with --proposal, which has the signatures"},
	{commands: "backup", flags: "incremental allow-partial-transactions", when: withArgs(2), reason: "on the backup of a stopped node", instead: "leave it out, or back up the running cluster"},
	{commands: "backup", flags: "cache-dir", when: withoutFlag("incremental"), reason: "without --incremental"},
	{commands: "backup", flags: "dir timeout via trust-age", when: withArgs(2), reason: "on the backup of a stopped node"},
	{commands: "recover group", flags: "anchor identity", when: withoutFlag("backup"), reason: "without --backup"},
	{commands: "import etcd", flags: "etcd-user cacert cert cert-key", when: withFlag("snapshot"), reason: "with --snapshot"},
	{commands: "import etcd", flags: "cert-key", when: withoutFlag("cert", "snapshot"), reason: "without --cert"},

	{commands: "init", flags: "base-port", when: nodeWithoutPort, reason: "with --node", instead: "write --node HOST:PORT"},
	{commands: "init", flags: "base-port", when: withFlag("node"), reason: "with --node"},
	{commands: "start", flags: "data-dir", when: withArgs(1), reason: "when NODE-DIR is given"},
	{commands: "start, gateway", flags: "metrics-cert metrics-cert-key metrics-cacert", when: withoutFlag("metrics"), reason: "without --metrics"},
	{commands: "gateway", flags: "dynamodb-keyspace dynamodb-key", when: withoutFlag("dynamodb-listen"), reason: "without --dynamodb-listen"},
	{commands: "gateway", flags: "auto-compaction-mode", when: withoutFlag("auto-compaction-retention"), reason: "without --auto-compaction-retention; all history is kept"},

	{commands: "put, get, del, watch, history, load, dump, bench", flags: "raw", when: withoutFlag("table"), reason: "without --table"},
	{commands: "restore", flags: "raw", when: withoutFlag("dry-run"), reason: "without --dry-run"},
	{commands: "get", flags: "limit order sort-by print-value-only hex", when: withFlag("count-only"), reason: "with --count-only"},
	{commands: "get", flags: "print-value-only", when: inTransaction, reason: "in a transaction"},
	{commands: "dump", flags: "consistent", when: withoutFlag("table"), reason: "without --table, because a keyspace is always read at one revision"},
	{commands: "dump", flags: "consistent", when: withRevision, reason: "with --rev, which names the revision of one route"},
	{commands: "compaction", flags: "current table", when: withArgs(1), reason: "with a revision", instead: "give either a revision, or --current with or without --table"},
	{commands: "table compact", flags: "keep", when: withFlag("history"), reason: "with --history, which only sets the period", instead: "give one of them"},
	{commands: "table create", flags: "history", when: withFlag("fixed"), reason: "on a fixed table, which never compacts itself", instead: "give one of them"},
	{commands: "revert", flags: "leased recreate partial user timeout via trust-age", when: withFlag("cancel"), reason: "with --cancel"},
	{commands: "revert", flags: "partial", when: withFlag("client"), reason: "with --client, which always leaves the keys that others have written"},
	{commands: "del", flags: "range", when: withArgs(1), reason: "without a range end"},
	{commands: "elect", flags: "ttl", when: withFlag("listen"), reason: "with --listen"},
	{commands: "receipt verify", flags: "dir", when: withFlag("genesis"), reason: "with --genesis"},
	{commands: "plan", flags: "key-size value-size history", when: withoutFlag(loadFlags...), reason: "without a load such as --data or --puts"},
	{commands: "plan", flags: "lease-ttl", when: withoutFlag("hosts"), reason: "without --hosts"},
	{commands: "check perf", flags: "load", when: withFlag("puts"), reason: "with --puts"},
	{commands: "sim", flags: "runs seed tier messages nodes byzantine crash", when: withFlag("replay"), reason: "with --replay, whose file describes the run"},
}

func withFlag(name string) func(invocation) bool {
	return func(in invocation) bool { return in.has(name) }
}

// withoutFlag holds if none of the flags is set.
func withoutFlag(names ...string) func(invocation) bool {
	return func(in invocation) bool { return !slices.ContainsFunc(names, in.has) }
}

// installsProposal holds if a signed proposal founds a new cluster, which needs no operator's key.
func installsProposal(in invocation) bool {
	return in.has("proposal") && (in.cmd.Name() != "restore" || !restoresKeyspace(in))
}

func withRevision(in invocation) bool {
	revision, _ := in.cmd.Flags().GetInt64("rev") // the command has this flag
	return revision > 0 && in.has("table")
}

func withArgs(count int) func(invocation) bool {
	return func(in invocation) bool { return len(in.args) == count }
}

// inTransaction holds for a line of the input of txn.
func inTransaction(in invocation) bool { return !in.cmd.HasParent() }

func namesDirectory(in invocation) bool {
	info, err := os.Stat(in.args[0])
	return err == nil && info.IsDir() || node.IsBackupURL(in.args[0])
}

func namesFile(in invocation) bool {
	info, err := os.Stat(in.args[0])
	return err == nil && !info.IsDir()
}

func nodeWithoutPort(in invocation) bool {
	return slices.ContainsFunc(in.typed["node"], func(member string) bool {
		address, _, _ := strings.Cut(member, "@")
		_, _, err := net.SplitHostPort(address)
		return err != nil
	})
}

func readOnlyWriter(in invocation) bool {
	rights, _ := in.cmd.Flags().GetStringSlice("rights") // the command has this flag
	return in.has("read-only") && slices.ContainsFunc(rights, func(r string) bool { return r == "create" || r == "write" || r == "admin" })
}
