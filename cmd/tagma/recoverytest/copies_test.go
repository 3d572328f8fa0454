//go:build unix

package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// What the users of protectedShop can read once ann has been deleted, and what is left of that without passwords or roles.
const (
	bobAndRoot = "bob:public root:public root:secret"
	onlyRoot   = "root:public root:secret"
	nobody     = ""
)

// protectedShop is a cluster whose keyspace "shop" and its table "orders" have the keys "public" and "secret".
// Ann may read both, bob the first, and eve none. Each password is the user's name.
type protectedShop struct {
	*cluster
	owner   *client.Client // has the key of the commands
	visitor *client.Client // has another key
}

// dataset is a keyspace or a table.
type dataset interface {
	Execute(ctx context.Context, op kv.Op) (kv.Result, error)
}

// newProtectedShop leaves two backups: "open" from before there were users, and "monday", which has ann.
func newProtectedShop(c *cluster) protectedShop {
	s := protectedShop{cluster: c, owner: c.client("old"), visitor: c.client("old/client-1")}
	shop := s.owner.Keyspace("shop")
	orders, err := shop.CreateTable(c.Context(), "orders", client.TableOptions{TableLayout: client.TableLayout{Shards: 2}})
	c.check(err)
	for _, d := range []dataset{orders, shop} {
		s.execute(d, kv.Put{Key: []byte("public"), Value: []byte("1")}, kv.Put{Key: []byte("secret"), Value: []byte("1")})
	}
	c.tagma("backup open")
	for _, d := range []dataset{orders, shop} {
		for _, name := range []string{"ann", "bob", "eve", kv.Root} {
			s.addUser(d, name)
		}
		for user, keys := range map[string]kv.Interval{"ann": {Key: []byte("a"), End: []byte("z")}, "bob": kv.Key([]byte("public"))} {
			s.execute(d, kv.Access{Do: kv.RoleAdd, Role: user}, kv.Access{Do: kv.UserGrant, User: user, Role: user},
				kv.Access{Do: kv.RoleGrant, Role: user, Permission: kv.Permission{Interval: keys, Read: true}})
		}
		s.execute(d, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, kv.Access{Do: kv.AccessEnable})
	}
	c.tagma("backup monday")
	for _, table := range []string{"", "orders"} {
		s.execute(s.asRoot("shop", table), kv.Access{Do: kv.UserDelete, User: "ann"})
		s.requireReads(bobAndRoot, "shop", table)
	}
	return s
}

func (s protectedShop) execute(d dataset, ops ...kv.Op) {
	s.Helper()
	for _, op := range ops {
		_, err := d.Execute(s.Context(), op)
		s.check(err)
	}
}

func (s protectedShop) addUser(d dataset, name string) {
	secret, err := client.NewSecret(s.Context(), name)
	s.check(err)
	s.execute(d, kv.Access{Do: kv.UserAdd, User: name, Secret: secret})
}

// open logs in, unless the user is empty or the dataset has no authentication.
func (s protectedShop) open(x *client.Client, keyspace, table, user string) (d dataset, err error) {
	x = x.Keyspace(keyspace)
	switch {
	case user == "":
	case table != "":
		_, err = x.LoginTable(s.Context(), table, user, user)
	default:
		_, err = x.Login(s.Context(), user, user)
	}
	if err != nil && !errors.Is(err, kv.CodeAccessDisabled) {
		return nil, err
	} else if table == "" {
		return x.As(user), nil
	}
	return x.As(user).Table(s.Context(), table)
}

func (s protectedShop) asRoot(keyspace, table string) dataset {
	s.Helper()
	d, err := s.open(s.owner, keyspace, table, kv.Root)
	s.check(err)
	return d
}

// logInCommands lets the commands act for root.
func (s protectedShop) logInCommands(keyspace, table string) {
	s.Helper()
	s.cli.Stdin(kv.Root + "\n").Output(strings.Fields("user login root" + placeFlags(keyspace, table))...)
}

// requireReads compares who can read which key with a list of USER:KEY. The empty user has not logged in.
func (s protectedShop) requireReads(want, keyspace, table string) {
	s.Helper()
	refusals := []error{kv.CodeLoginFailed, kv.CodeNoUser, kv.CodeDenied}
	var got []string
	for _, user := range []string{"", "ann", "bob", "eve", kv.Root} {
		d, refused := s.open(s.visitor, keyspace, table, user)
		for _, key := range []string{"public", "secret"} {
			result, err := kv.Result{}, refused
			if err == nil {
				result, err = d.Execute(s.Context(), kv.Range{Interval: kv.Key([]byte(key))})
			}
			if reply, _ := result.Reply.(kv.RangeReply); len(reply.KVs) > 0 {
				got = append(got, user+":"+key)
			} else if !slices.ContainsFunc(refusals, func(code error) bool { return errors.Is(err, code) }) {
				s.check(err)
			}
		}
	}
	if got := strings.Join(got, " "); got != want {
		s.Errorf("in keyspace %q, table %q, the reads %q succeed, want %q", keyspace, table, got, want)
	}
}

// restoreOver changes a dataset of "shop", so that a restore has something to undo, and restores it.
func (s protectedShop) restoreOver(table, backup string, flags ...string) {
	s.Helper()
	s.execute(s.asRoot("shop", table), kv.DeleteRange{Interval: kv.Key([]byte("secret"))})
	s.exits(0, "restored ", restoreLine(backup, table)+" --yes "+strings.Join(flags, " "))
}

func restoreLine(backup, table string) string { return "restore " + backup + placeFlags("shop", table) }

func placeFlags(keyspace, table string) string {
	if table == "" {
		return " --keyspace " + keyspace
	}
	return " --keyspace " + keyspace + " --table " + table
}

func TestNoCopyLetsAnybodyReadMore(t *testing.T) {
	testenv.Slow(t)
	s := newProtectedShop(newCluster(t, 1, func(*client.Genesis) {}))
	for _, backup := range []string{"open", "monday"} {
		for _, table := range []string{"", "orders"} {
			s.restoreOver(table, backup)
			s.requireReads(bobAndRoot, "shop", table)
		}
		s.tagma(restoreLine(backup, "") + " --as " + backup)
		s.exits(1, "not logged in", "get secret --user root --keyspace "+backup) // as it is in the original
		s.requireReads(bobAndRoot, backup, "")
		s.tagma(restoreLine(backup, "orders") + " --as " + backup)
		s.requireReads(bobAndRoot, "shop", backup)
	}
	s.copySnapshots()
	s.dumpAndLoad()

	s.tagma("backup tuesday")
	s.stop("old/node-*")
	s.tagma("restore tuesday --dir new --operator old/operator")
	s.start("new/node-*")
	if made := s.glob("new/client*"); len(made) > 0 || strings.Contains(s.exits(0, "client-1", "client ls --dir new"), "spare") {
		t.Errorf("the new cluster has spare keys, in %v", made)
	}
	s.exits(1, "after a restore the old ones still work", "get public --dir new")
	s.visitor = testcluster.Connect(s, client.Options{Genesis: s.genesis("new/node-0"), Key: s.nodes.Key("client-1"), Timeout: patience})
	s.requireReads(bobAndRoot, "shop", "")
	s.requireReads(bobAndRoot, "shop", "orders")

	// The operator's directory is enough to get a client.
	s.tagma("client add --out new/client --name new-client --dir new")
	s.tagma("get k --dir new")
}

// copySnapshots requires users who are locked, and who have their former rights once they get a password.
func (s protectedShop) copySnapshots() {
	s.logInCommands("shop", "")
	s.tagma("snapshot save shop.db --keyspace shop --user root")
	for keyspace, command := range map[string]string{"restored": "restore", "imported": "import etcd --snapshot"} {
		s.tagma(command + " shop.db --keyspace " + keyspace)
		s.requireReads(nobody, keyspace, "")
		copied := s.owner.Keyspace(keyspace)
		interim := copied.Secret("import")
		if _, err := copied.Login(s.Context(), kv.Root, fmt.Sprintf("%x", interim)); !errors.Is(err, kv.CodeLoginFailed) {
			s.Errorf("a copy of the importing key logs in to %q as root: %v", keyspace, err)
		}
		for _, user := range []string{"bob", "eve", kv.Root} {
			s.cli.Stdin(user+"\n").Expect(0, "", "user", "passwd", user, "--user", kv.Root, "--keyspace", keyspace)
		}
		s.requireReads(bobAndRoot, keyspace, "")
		if _, err := s.visitor.Keyspace(keyspace).As("bob").Execute(s.Context(), kv.Put{Key: []byte("public")}); !errors.Is(err, kv.CodeDenied) {
			s.Errorf("a write of a reader in keyspace %q: %v", keyspace, err)
		}
	}
	s.tagma("role add own --keyspace open-with-roles")
	s.exits(1, "has its own users or roles", "restore shop.db --keyspace open-with-roles")
}

func (s protectedShop) dumpAndLoad() {
	vault := s.owner.Keyspace("vault")
	s.addUser(vault, kv.Root)
	s.execute(vault, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, kv.Access{Do: kv.AccessEnable})
	_, err := vault.CreateTable(s.Context(), "orders", client.TableOptions{RootPassword: kv.Root})
	s.check(err)
	for _, table := range []string{"", "orders"} {
		s.logInCommands("shop", table)
		s.logInCommands("vault", table)
		dump := s.cli.Output(strings.Fields("dump --user root" + placeFlags("shop", table))...)
		s.check(os.WriteFile(s.path("dump.jsonl"), []byte(dump), 0o600))
		s.tagma("load dump.jsonl --user root" + placeFlags("vault", table))
		s.requireReads(onlyRoot, "vault", table)
	}
}

// split fills the table "orders" until one of its shards has split.
func (s protectedShop) split() {
	orders := s.asRoot("shop", "orders").(*client.Table)
	for i := range 16 {
		s.execute(orders, kv.Put{Key: []byte{'k', byte(i)}, Value: make([]byte, 16<<10)})
	}
	s.tagma("config set shard-bytes 64KiB")
	testcluster.Until(s, "a split", func() bool { shards, _ := orders.Shards(s.Context()); return len(shards) > 2 })
	s.tagma("config set shard-bytes 1GiB")
	current := s.follow("old")
	testcluster.Until(s, "the end of the splits", func() bool { _, running := current().Group(0).Splitting(); return !running })
}

func TestRestoreKeepsThePresentUsers(t *testing.T) {
	testenv.Slow(t)
	s := newProtectedShop(newCluster(t, 1, func(*client.Genesis) {}))
	const withAnn = "ann:public ann:secret " + bobAndRoot

	// The shards of the backup have split since, and then the reverse.
	s.split()
	s.tagma("backup split")
	for _, backup := range []string{"monday", "split"} {
		s.restoreOver("orders", backup)
		s.requireReads(bobAndRoot, "shop", "orders")
	}

	// The backup has an open table, whose keyspace has been protected since.
	s.asRoot("shop", "orders")
	s.check(s.owner.Keyspace("shop").As(kv.Root).DeleteTable(s.Context(), "orders"))
	s.exits(0, "its only user is root", restoreLine("open", "orders"))
	s.requireReads(onlyRoot, "shop", "orders")

	for _, table := range []string{"orders", ""} {
		s.execute(s.asRoot("shop", table), kv.Access{Do: kv.AccessDisable})
		for _, flags := range []string{" --dry-run", " --yes"} {
			s.exits(1, "has authentication disabled", restoreLine("monday", table)+flags)
		}
		if table == "" {
			s.exits(1, "has authentication disabled", restoreLine("monday", table)+" --as copy --yes")
		}
		s.restoreOver(table, "monday", "--restore-access")
		s.requireReads(withAnn, "shop", table)
	}

	// An operator who cannot read the present users does not replace them.
	s.tagma("keygen operator second --name second")
	s.tagma("operator add second/public.txt")
	s.tagma("operator threshold 2")
	for _, flags := range []string{"", " --as copy", " --table orders"} {
		s.exits(1, "cannot read the users", restoreLine("open", "")+flags+" --propose restore.txt")
	}
	s.tagma(restoreLine("open", "") + " --restore-access --propose restore.txt")
}

// A user who may read all keys cannot list the other users, and yet that user's snapshot is protected.
func TestSnapshotOfAReaderIsProtected(t *testing.T) {
	c := newCluster(t, 1, func(*client.Genesis) {})
	own, all := kv.Secret{Key: c.signer("client").Public()}, kv.Interval{Key: []byte{0}, End: []byte{0}}
	c.tagma("put secret 1")
	c.access(c.client("old"), kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: own}, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root},
		kv.Access{Do: kv.RoleAdd, Role: "reader"}, kv.Access{Do: kv.RoleGrant, Role: "reader", Permission: kv.Permission{Interval: all, Read: true}},
		kv.Access{Do: kv.UserAdd, User: "ann", Secret: own}, kv.Access{Do: kv.UserGrant, User: "ann", Role: "reader"}, kv.Access{Do: kv.AccessEnable})
	c.tagma("snapshot save ann.db --user ann")
	c.tagma("restore ann.db --keyspace copy")
	c.exits(1, "", "get secret --keyspace copy")
	c.exits(0, "secret\n1", "get secret --keyspace copy --user root")
}
