package client_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// An interrupted login or logout leaves a login in only some shards.
func TestTableListsAndEndsTheLoginsOfEveryShard(t *testing.T) {
	t.Parallel()
	must := func(_ kv.Result, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	c := testcluster.Connect(t, testcluster.Start(t, testcluster.PreviousGenesis(1), node.Options{}).Options)
	table, err := c.CreateTable(ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 4}})
	must(kv.Result{}, err)
	secret, err := client.NewSecret(ctx, "secret")
	must(kv.Result{}, err)
	must(table.Execute(ctx, kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: secret}))
	must(table.Execute(ctx, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}))
	expect := func(when string, want ...string) {
		t.Helper()
		result, err := table.Execute(ctx, kv.Access{Do: kv.LoginList})
		if got, _ := result.Reply.(kv.AccessReply); err != nil || !slices.Equal(got.Names, want) {
			t.Errorf("%s, %q are logged in, want %q: %v", when, got.Names, want, err)
		}
	}
	for _, route := range []string{"a", "b", "c"} {
		shard, err := table.Route(kv.Key([]byte(route)))
		must(kv.Result{}, err)
		must(shard.Execute(ctx, kv.Access{Do: kv.AccessEnable}))
		_, err = shard.Login(ctx, kv.Root, "secret")
		must(kv.Result{}, err)
		must(shard.As(kv.Root).Execute(ctx, kv.Access{Do: kv.AccessDisable})) // which keeps the login at this protocol version
		expect("after a login at route "+route, kv.Root)
		must(table.Execute(ctx, kv.Access{Do: kv.LogoutAll, User: kv.Root}))
		expect("after the logout")
	}
}
