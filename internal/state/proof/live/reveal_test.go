package live

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

var (
	docs    = kv.Prefix([]byte("docs/"))
	allKeys = kv.Interval{Key: []byte{0}, End: []byte{0}}
)

// protect enables authentication in a keyspace or table. The user ann may read docs/, and auditor all keys.
// The cluster's client key acts for each of them, and for root.
func (c *cluster) protect(execute func(kv.Op) (kv.Result, error)) {
	c.t.Helper()
	own := kv.Secret{Key: auth.NewSigner(c.Options.Key).Public()}
	ops := []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: own}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root}}
	for name, keys := range map[string]kv.Interval{"ann": docs, "auditor": allKeys} {
		ops = append(ops, kv.Access{Do: kv.UserAdd, User: name, Secret: own}, kv.Access{Do: kv.RoleAdd, Role: name},
			kv.Access{Do: kv.UserGrant, User: name, Role: name},
			kv.Access{Do: kv.RoleGrant, Role: name, Permission: kv.Permission{Interval: keys, Read: true}})
	}
	for _, op := range append(ops, kv.Access{Do: kv.AccessEnable}) {
		_, err := execute(op)
		check(c.t, err)
	}
}

// routeAs returns the client of a key of the table "t", for a user. It knows of no split.
func (c *cluster) routeAs(user, key string) *client.Client {
	c.t.Helper()
	table, err := c.open().As(user).TableVerified(c.ctx, "t", client.VerifyOptions{})
	check(c.t, err)
	route, err := table.Route(kv.Key([]byte(key)))
	check(c.t, err)
	return route
}

func TestOnlyAReaderOfAllKeysGetsProofs(t *testing.T) {
	c := newCluster(t, 4, nil)
	app := c.open()
	table, err := app.CreateTable(c.ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	check(t, err)
	for _, key := range []string{"docs/a", "hr/dismiss-bob"} {
		c.put(app, key, "text")
		_, _, err = table.Put(c.ctx, kv.Put{Key: []byte(key), Value: []byte("text")})
		check(t, err)
	}
	c.protect(func(op kv.Op) (kv.Result, error) { return table.Execute(c.ctx, op) })
	c.protect(func(op kv.Op) (kv.Result, error) { return app.Execute(c.ctx, op) })
	c.put(app.As(kv.Root), "docs/a", "newer") // so that a proof must be of a checkpoint with all of this
	c.expect(app.As("auditor"), "docs/a", "newer", withReceipt)
	c.expect(c.routeAs("auditor", "docs/a"), "docs/a", "text", withReceipt)

	for value, ann := range map[string]*client.Client{"newer": app.As("ann"), "text": c.routeAs("ann", "docs/a")} {
		for _, o := range []client.VerifyOptions{proofOnly, withReceipt} {
			_, _, _, err := ann.GetVerified(c.ctx, []byte("docs/a"), o)
			if !errors.Is(err, client.ErrNoProof) || errors.Is(err, kv.CodeDenied) || !strings.Contains(err.Error(), "may read all keys") {
				t.Errorf("%+v: %v", o, err)
			}
		}
		if c.expect(ann, "docs/a", value, client.VerifyOptions{}).Proven {
			t.Error("a reader of some keys has got a proof")
		}
	}
	secret, err := client.NewSecret(c.ctx, "password")
	check(t, err)
	_, err = app.As(kv.Root).Execute(c.ctx, kv.Access{Do: kv.UserAdd, User: "bob", Secret: secret})
	check(t, err)
	if _, _, _, err := app.As("bob").GetVerified(c.ctx, []byte("docs/a"), client.VerifyOptions{}); !errors.Is(err, kv.CodeNotLoggedIn) {
		t.Errorf("a user without a login: %v", err)
	}
	// These name no key, but their proofs show the first one.
	for _, op := range []kv.Op{kv.GetShard{}, kv.As{User: "ann", Op: kv.GetShard{}}, kv.As{User: "ann", Op: kv.Txn{}}} {
		if _, _, err := app.ReadVerified(c.ctx, kv.Machine{}, op.Encode(), proofOnly); !errors.Is(err, client.ErrNoProof) {
			t.Errorf("%+v: %v", op, err)
		}
	}
}

func TestProofsFollowASplitOfATableWithAuthentication(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, nil)
	c.command(&directory.Configure{Name: "rebalance", Value: "on"}, &directory.Configure{Name: directory.ShardBytesName, Value: "256KiB"})
	table, err := c.open().As(kv.Root).CreateTable(c.ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	check(t, err)
	c.protect(func(op kv.Op) (kv.Result, error) { return table.Execute(c.ctx, op) })
	for i := range 20 {
		_, _, err = table.Put(c.ctx, kv.Put{Key: fmt.Append(nil, "large/", i), Value: make([]byte, 16<<10)})
		check(t, err)
	}
	testcluster.Until(t, "the shard has split", func() bool {
		_, _, err := table.Put(c.ctx, kv.Put{Key: []byte("docs/a"), Value: []byte("text")})
		check(t, err)
		shards, err := table.Shards(c.ctx)
		return err == nil && len(shards) > 1
	})
	c.expect(c.routeAs("auditor", "docs/a"), "docs/a", "text", withReceipt)
	c.expect(c.routeAs("ann", "docs/a"), "docs/a", "text", client.VerifyOptions{})
}

func TestReceiptHasNoValueThatItsResultLacks(t *testing.T) {
	c := newCluster(t, 4, nil)
	app := c.open()
	for _, pair := range [][2]string{{"a", "before the range"}, {"docs/a", "replaced"}, {"docs/b", "deleted"}, {"docs/a", "present"}, {"hr", "after the range"}} {
		c.put(app, pair[0], "value "+pair[1])
	}
	_, _, err := app.Delete(c.ctx, kv.DeleteRange{Interval: kv.Key([]byte("docs/b"))})
	check(t, err)
	// The past revision comes first, while the newest checkpoint is likely to be older than it.
	for _, read := range []struct {
		revision int64
		value    string
	}{{3, "value replaced"}, {0, "value present"}} {
		revision, want := read.revision, read.value
		v, err := app.PagesVerified(c.ctx, kv.Range{Interval: docs, Revision: revision}, withReceipt, gather(new(kv.RangeReply)))
		check(t, err)
		var file struct{ Proof []byte }
		check(t, json.Unmarshal(v.Receipt, &file))
		if bytes.Count(file.Proof, []byte("value ")) != 1 || !bytes.Contains(file.Proof, []byte(want)) {
			t.Errorf("the receipt at revision %d has other values than %q", revision, want)
		}
	}

	refused := func(op kv.Op, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), "a receipt would reveal") {
			t.Errorf("%+v: %v", op, err)
		}
	}
	raw := []kv.Op{kv.Txn{Compares: []kv.Compare{kv.ModIs([]byte("hr"), 1)}}}
	for _, op := range []kv.Range{{KeysOnly: true}, {CountOnly: true}, {Limit: 1}, {MinMod: 9}, {MaxMod: 1}, {MinCreate: 9}, {MaxCreate: 1}} {
		op.Interval = allKeys
		_, err := app.PagesVerified(c.ctx, op, withReceipt, gather(new(kv.RangeReply)))
		refused(op, err)
		raw = append(raw, op, kv.As{User: "ann", Op: kv.Txn{Then: []kv.Op{op}}})
	}
	for _, op := range raw {
		_, _, err := app.ReadVerified(c.ctx, kv.Machine{}, op.Encode(), withReceipt)
		refused(op, err)
	}
}

// v0.8 wrote this receipt, with --keys-only and --limit 1.
func TestStoredReceiptOfAPartialResultIsValid(t *testing.T) {
	g, err := files.ReadGenesis("testdata/partial/genesis.json")
	check(t, err)
	text, err := os.ReadFile("testdata/partial/receipt.json")
	check(t, err)
	r, err := client.VerifyReceipt(g, text, nil)
	check(t, err)
	if found := r.Reply.KVs; len(found) != 1 || string(found[0].Key) != "docs/a" || len(found[0].Value) != 0 || r.Reply.Count != 2 {
		t.Errorf("it proves %+v", r.Reply)
	}
}
