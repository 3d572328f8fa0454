//go:build unix

package recoverytest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// requireRevocations requires a new cluster without client-1 and operator-1, in which no key of billing writes.
func (c *cluster) requireRevocations(dir string) {
	c.Helper()
	f, err := files.Founding(c.genesis(dir + "/node-0"))
	c.check(err)
	returned := func(x directory.Client) bool {
		return x.Name == "client-1" || x.Name == "billing" && slices.Contains(x.Rights.Names(), "write")
	}
	if len(f.Policy.Clients) != 2*3 || slices.ContainsFunc(f.Policy.Clients, returned) || len(c.glob(dir+"/client-1")) > 0 {
		c.Errorf("%s has the clients %+v", dir, f.Policy.Clients)
	}
	if len(f.Operators) != 1 || f.Operators[0].Name != "operator" {
		c.Errorf("%s has the operators %+v", dir, f.Operators)
	}
}

func TestRevocationsSurviveEveryRestore(t *testing.T) {
	c := newCluster(t, 1, func(g *client.Genesis) { g.Operators = make([]string, 2) })
	c.logIn(c.client("old"))
	c.tagma("keygen client billing --name billing")
	c.tagma("client add billing/public.txt")
	c.tagma("backup monday")
	c.tagma("client add billing/public.txt --read-only")
	c.tagma("client revoke client-1")
	c.tagma("restore monday --dir early --propose early.txt --operator old/operator")
	c.tagma("operator remove operator-1")
	c.stop("old/node-*")
	from := "old"
	for _, to := range []string{"second", "third", "fourth"} {
		c.exits(0, `of client "client-1", whose access was revoked`, "restore monday --spare-keys --dir "+to+" --operator "+from+"/operator")
		c.requireRevocations(to)
		from = to
	}
	c.exits(0, "no record of the cluster's revocations", "restore monday --dir blind --propose blind.txt")
	c.exits(1, `would admit the clients ["client-1"]`, "proposal sign blind.txt --dir old/operator")
	c.exits(1, `would admit the clients ["client-1"]`, "proposal sign blind.txt --dir fourth/operator")
	c.exits(1, `would have the operator "operator-1"`, "proposal sign early.txt --dir fourth/operator")
	c.exits(0, `left out operator \"operator-1\"`, "restore monday --spare-keys --dir signed --propose signed.txt --operator fourth/operator --bump-revision 0 -w json")
	c.tagma("proposal sign signed.txt --dir old/operator")
	c.exits(0, "all logins end, but users", "restore monday --dir signed --proposal signed.txt -w json")
	c.requireRevocations("signed")
	for _, dir := range []string{"fourth", "signed"} {
		c.start(dir + "/node-*")
		c.requireLogin(testcluster.Connect(c, client.Options{Genesis: c.genesis(dir + "/node-0"), Key: c.nodes.Key("client"), Timeout: patience}), kv.CodeNotLoggedIn)
		c.stop(dir + "/node-*")
	}
	c.check(os.Rename(c.path("old/operator-1/key.pem"), c.path("fourth/operator/key.pem")))
	c.exits(1, `operator "operator-1" was removed`, "restore monday --dir fifth --operator fourth/operator")
}

// Nodes accept a backup only from its own operators.
func TestBackupOutlivesAllItsOperators(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 1, func(*client.Genesis) {})
	c.tagma("backup monday")
	c.tagma("keygen operator heir --name heir")
	c.tagma("operator add heir/public.txt")
	c.tagma("adopt old/operator/genesis.json heir")
	c.tagma("operator remove operator --dir heir")
	const warning = "returns because too few others can approve"
	c.exits(0, warning, "restore monday --dir proposed --propose restore.txt --operator heir")
	c.check(os.Rename(c.path("old/operator/key.pem"), c.path("heir/key.pem")))
	c.exits(1, warning, "restore monday --dir new --operator heir")
	c.exits(0, warning, "restore monday --spare-keys --dir new --operator heir --accept-operators")
	c.exits(0, "was removed, and returns", "proposal show restore.txt --dir heir")
	c.tagma("proposal sign restore.txt --dir heir")
	c.tagma("restore monday --dir proposed --proposal restore.txt")
}

func TestRestoreHeedsTheRecordsOfOtherClusters(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 1, func(g *client.Genesis) { g.Operators = make([]string, 2) })
	c.tagma("put k saved")
	c.tagma("backup monday")
	c.tagma("restore monday --spare-keys --dir second --operator old/operator")
	c.tagma("client revoke client-1") // without the key that the second cluster has added
	c.stop("old/node-*")
	c.start("second/node-*")
	c.tagma("put k later --dir second")
	c.exits(2, "The backup is of cluster", "restore monday --keyspace default --dir second")
	c.tagma("backup tuesday --dir second")
	c.tagma("operator threshold 2 --dir second")
	c.stop("second/node-*")
	const lower = "threshold returns from 2 to 1"
	for _, backup := range []string{"monday", "tuesday"} {
		c.exits(1, lower, "restore "+backup+" --dir third --operator second/operator")
	}
	c.exits(0, lower, "restore monday --dir trial --operator second/operator --rehearsal")
	c.tagma("restore tuesday --spare-keys --dir third --operator old/operator")
	if len(c.glob("third/client-1")) > 0 {
		t.Error("a revoked client returns with its second key")
	}
}

func (c *cluster) access(x *client.Client, ops ...kv.Access) {
	c.Helper()
	for _, op := range ops {
		_, err := x.Execute(c.Context(), op)
		c.check(err)
	}
}

func TestRestoreOfAKeyspaceWithUsers(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 1, func(*client.Genesis) {})
	x := c.client("old")
	root, own := x.As(kv.Root), kv.Secret{Key: c.signer("client").Public()}
	password, err := client.NewSecret(t.Context(), "secret")
	c.check(errors.Join(err, c.increment(x, "default")))
	c.tagma("backup open")
	reading := kv.Permission{Interval: kv.Key(counterKey), Read: true}
	c.access(x, kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: own}, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root},
		kv.Access{Do: kv.RoleAdd, Role: "clerk"}, kv.Access{Do: kv.RoleGrant, Role: "clerk", Permission: reading},
		kv.Access{Do: kv.UserAdd, User: "ann", Secret: password}, kv.Access{Do: kv.UserGrant, User: "ann", Role: "clerk"},
		kv.Access{Do: kv.UserAdd, User: "bob", Secret: password}, kv.Access{Do: kv.AccessEnable})
	_, err = x.Login(t.Context(), "ann", "secret")
	c.check(err)
	c.tagma("backup monday")
	c.access(root, kv.Access{Do: kv.UserDelete, User: "ann"}, kv.Access{Do: kv.UserKey, User: "bob", Secret: own}, kv.Access{Do: kv.RoleRevoke, Role: "clerk", Permission: reading})
	requireRead := func(user string, want error) {
		t.Helper()
		if _, _, err := x.As(user).Get(t.Context(), counterKey); !errors.Is(err, want) {
			t.Errorf("a read as %q gives %v, want %v", user, err, want)
		}
	}

	c.exits(2, `with it read access of role "clerk" to "counter", role "clerk" of user "ann", the earlier password of user "bob", user "ann". `, "restore monday --keyspace default --restore-access")
	c.exits(2, "access without authentication", "restore open --keyspace default --restore-access")
	c.tagma("put counter wrong --user root")
	c.interruptRestoreAt(0, node.KeyspaceRestore{Backup: "open", Keyspace: "default"})
	c.exits(0, `"resumed":true`, "restore open --keyspace default -w json")
	c.exits(0, "counter\ndefault", "get counter --user root")
	requireRead("", kv.CodeNoUser)
	requireRead("bob", kv.CodeDenied)

	c.exits(0, `user "ann"`, "restore monday --keyspace default --yes --restore-access")
	requireRead("ann", kv.CodeNotLoggedIn)
	_, err = x.Login(t.Context(), "ann", "secret")
	c.check(err)
	requireRead("ann", nil)

	c.tagma("keyspace delete default --yes")
	c.exits(2, `user "ann"`, "restore monday --keyspace default")
	c.exits(1, "nothing to keep", "restore monday --keyspace default --keep-access")
	c.exits(2, `user "ann"`, "restore monday --keyspace default --as copy")
	c.exits(0, `user "ann"`, "restore monday --keyspace default --as copy --yes")
	c.exits(0, `user "ann"`, "restore monday --keyspace default --yes")
}

func TestRestoreLosesNoLastCopy(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 1, func(*client.Genesis) {})
	c.tagma("put k precious")
	c.tagma("put k saved")
	c.tagma("backup series --incremental")
	first := "series/" + filepath.Base(c.glob("series/000001-*")[0])
	c.exits(0, "nothing was restored", "restore series --keyspace default --yes")
	c.exits(0, "precious", "get k --rev 2")
	c.tagma("put k later")
	if told := c.exits(2, "backup "+first+" of 20", "restore series --keyspace default"); !strings.Contains(told, "all its history") {
		t.Errorf("the request for --yes is: %s", told)
	}

	c.beginDeleteFirst("default").load("default")
	c.exits(0, `restore of keyspace "default" is unfinished`, "status")
	c.exits(4, `restore of keyspace "default" is unfinished`, "doctor")
	c.exits(0, `lacks "default"`, "backup series --incremental")
	c.exits(0, `"unfinished_restores":["default"]`, "verify series -w json")
	c.exits(0, "unfinished restore", "backup ls series")
	c.check(os.Remove(c.path("series/LOCK")))
	c.tagma("backup prune series --keep 1 --dry-run")
	if len(c.glob("series/LOCK")) > 0 {
		t.Error("a dry run has written the lock")
	}
	c.exits(0, "keeping 000001", "backup prune series --keep 1")
	c.tagma("restore " + first + " --keyspace default --yes --restore-access")
	c.exits(0, "saved", "get k")

	c.tagma("put k newest")
	c.fillDisks(c.client("old"), "other")
	if told := c.exits(1, "lack the disk space", "restore "+first+" --keyspace default --yes"); !strings.Contains(told, "enlarge the disks") {
		t.Errorf("the refusal does not say how to make room: %s", told)
	}
	c.exits(0, "newest", "get k")
}

func TestVerifyChecksTheAnchorAndEveryFile(t *testing.T) {
	c := newCluster(t, 1, func(*client.Genesis) {})
	c.tagma("put k v")
	c.tagma("backup before")
	c.tagma("receipt anchor anchor.json")
	c.tagma("backup after")
	c.tagma("verify after --anchor anchor.json")
	c.exits(4, "before the trust anchor", "verify before --anchor anchor.json")
	c.exits(1, "before the trust anchor", "restore before --anchor anchor.json --keyspace default --as copy")
	c.exits(1, "before the trust anchor", "restore before --anchor anchor.json --dir new --operator old/operator")
	c.stop("old/node-*")
	c.tagma("backup old/node-0 stopped")

	text, err := os.ReadFile(c.path("anchor.json"))
	c.check(err)
	for reason, edit := range map[string]func(*client.TrustAnchor){
		"before the trust anchor": func(a *client.TrustAnchor) { a.Epoch++ }, // the backup's signers have been replaced
		"retired keys":            func(a *client.TrustAnchor) { a.Members = a.Cluster },
		"is of another":           func(a *client.TrustAnchor) { a.Cluster = a.Members },
	} {
		anchor, err := client.DecodeTrustAnchor(text)
		c.check(err)
		edit(anchor)
		if _, err := node.Restore(nil, c.path("stopped"), node.NewCluster{DryRun: true, Anchor: anchor}); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("got %v, want %q", err, reason)
		}
	}

	c.check(filepath.WalkDir(c.path("after"), func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			c.requireJunkFound("after", path)
		}
		return err
	}))
	c.check(os.Remove(c.path("stopped/SHA256SUMS"))) // as earlier releases wrote it
	c.tagma("verify stopped")
	c.requireJunkFound("stopped", c.path("stopped/epochs"))
}

// requireJunkFound appends to a file of a backup, and undoes that.
func (c *cluster) requireJunkFound(backup, path string) {
	intact, err := os.ReadFile(path)
	c.check(errors.Join(err, os.WriteFile(path, append(intact, "junk"...), 0o600)))
	if _, err := node.OpenBackup(c.path(backup), c.TempDir()); err == nil {
		c.Errorf("junk in %s is accepted", path)
	}
	c.check(os.WriteFile(path, intact, 0o600))
}
