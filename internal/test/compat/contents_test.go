package compat

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

var everything = kv.Interval{Key: []byte{0}, End: []byte{0}}

func connect(t *testing.T, dir, keyspace string) *client.Client {
	t.Helper()
	return testcluster.Connect(t, client.Options{Dir: dir, Keyspace: keyspace, Timeout: 2 * time.Minute})
}

func ask[R kv.Reply](t *testing.T, c *client.Client, op kv.Op) R {
	t.Helper()
	result, err := c.Execute(t.Context(), op)
	check(t, err)
	return result.Reply.(R)
}

func refused(t *testing.T, c *client.Client, op kv.Op, want kv.Code) {
	t.Helper()
	if _, err := c.Execute(t.Context(), op); !errors.Is(err, want) {
		t.Errorf("%+v: got %v, want %v", op, err, want)
	}
}

func equal(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// checkKeys checks the current keys and the lease of the keyspace "default".
func checkKeys(t *testing.T, c *client.Client) {
	var got []string
	for _, p := range ask[kv.RangeReply](t, c, kv.Range{Interval: everything}).KVs {
		got = append(got, fmt.Sprintf("%s=%s create %d mod %d version %d", p.Key, p.Value, p.Create, p.Mod, p.Version))
	}
	for _, id := range ask[kv.LeasesReply](t, c, kv.Leases{}).IDs {
		lease := ask[kv.LeaseReply](t, c, kv.TimeToLive{ID: id, Keys: true})
		got = append(got, fmt.Sprintf("lease of %d s on %s", lease.TTL, lease.Keys))
	}
	equal(t, got,
		"binary=\x00\xff\n\x80 create 8 mod 8 version 1",
		"greeting=three create 2 mod 4 version 3",
		"last=acknowledged create 10 mod 10 version 1",
		"leased=kept create 7 mod 7 version 1",
		"pair/a=1 create 9 mod 9 version 1",
		"pair/b=2 create 9 mod 9 version 1",
		"lease of 9000000000 s on [leased]")
}

func checkHistory(t *testing.T, c *client.Client) {
	var got []string
	for _, e := range ask[kv.ChangesReply](t, c, kv.Changes{From: kv.Position{Revision: 3}, To: 10}).Events {
		if e.Deleted {
			e.KV.Value = []byte("(deleted)")
		}
		got = append(got, fmt.Sprintf("%d %s=%s", e.KV.Mod, e.KV.Key, e.KV.Value))
	}
	equal(t, got, "3 greeting=two", "4 greeting=three", "5 deleted=soon", "6 deleted=(deleted)", "7 leased=kept",
		"8 binary=\x00\xff\n\x80", "9 pair/a=1", "9 pair/b=2", "10 last=acknowledged")
	equal(t, pairs(t, c, kv.Range{Interval: everything, Revision: 5}), "deleted=soon", "greeting=three")
	refused(t, c, kv.Range{Interval: everything, Revision: 2}, kv.CodeCompacted)
}

func pairs(t *testing.T, c *client.Client, op kv.Range) (list []string) {
	t.Helper()
	for _, p := range ask[kv.RangeReply](t, c, op).KVs {
		list = append(list, fmt.Sprintf("%s=%s", p.Key, p.Value))
	}
	return list
}

// storedOrders returns the pairs with the prefix "orders/" that many fixtures have.
func storedOrders() (orders []string) {
	for i := 100; i < 400; i++ {
		orders = append(orders, fmt.Sprintf("orders/%d=order %d", i, i))
	}
	return orders
}

// checkShop checks the keys, users and roles of the keyspace "shop". The client must
// be logged in as root, as a fixture's client is.
func checkShop(t *testing.T, c *client.Client) {
	orders := storedOrders()
	root, ann, all := c.As("root"), c.As("ann"), kv.Range{Interval: everything}
	equal(t, pairs(t, root, all), append(orders, "secret=hidden")...)
	equal(t, ask[kv.AccessReply](t, root, kv.Access{Do: kv.UserList}).Names, "ann", "root")
	equal(t, ask[kv.AccessReply](t, root, kv.Access{Do: kv.RoleList}).Names, "clerk", "root")
	refused(t, c, all, kv.CodeNoUser)
	refused(t, ann, all, kv.CodeNotLoggedIn)
	_, err := c.Login(t.Context(), "ann", "ann-password")
	check(t, err)
	equal(t, pairs(t, ann, kv.Range{Interval: kv.Prefix([]byte("orders/"))}), orders...)
	refused(t, ann, all, kv.CodeDenied)
}

// checkContents checks all that scripts/fixtures.sh wrote, and that writing continues.
func checkContents(t *testing.T, dir string) {
	c := connect(t, dir, "default")
	checkKeys(t, c)
	checkHistory(t, c)
	checkShop(t, connect(t, dir, "shop"))
	if _, revision, err := c.Put(t.Context(), kv.Put{Key: []byte("new")}); err != nil || revision != 11 {
		t.Errorf("put: revision %d, %v; want revision 11", revision, err)
	}
}

func checkHealthyContents(c *operated) {
	checkContents(c.t, c.Dir)
	awaitVersion(c.tagma, c, protocol.OldestServed)
	c.requireNoEvidence()
}

func checkContentsBesideALiar(c *operated) {
	c.Stop(2)
	c.Start(2, c.tagma, "--byzantine", "lie")
	awaitVerdicts(c.t, c.tagma, c.Dir, "[{ok} {ok} {lying} {ok}]")
	checkContents(c.t, c.Dir)
}

// checkNewOperator requires that the key from the migration governs the cluster.
func checkNewOperator(c *operated) {
	checkHealthyContents(c)
	c.run("config", "set", "max-txn-ops", "200")
}
