package gateway

import (
	"encoding/json"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// A table believes the name that a delegate gives it, so that must be a user of the table's own keyspace.
func TestTransactionCarriesNoUserToTheTableOfAnotherKeyspace(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := delegateOf(t, testcluster.Start(t, testcluster.Genesis(4), node.Options{}))
	for _, keyspace := range []string{"a", "b"} {
		_, err := c.Keyspace(keyspace).CreateTable(t.Context(), "t", client.TableOptions{RootPassword: "of the table"})
		must(err)
	}
	set, err := NewSet(Options{Client: c, TxnKeyspaces: []string{"a", "b"}}, Keyspace{Name: "a"}, Keyspace{Name: "b"})
	must(err)
	var serving sync.WaitGroup
	defer serving.Wait()
	defer set.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	serving.Go(func() { _ = set[0].Serve(l) })

	post := "POST http://" + l.Addr().String()
	const root = `{"name":"root","password":"secret"}`
	for _, call := range [][2]string{{"user/add", root}, {"user/grant", `{"user":"root","role":"root"}`}, {"enable", `{}`}} {
		expectHTTP(t, post+"/v3/auth/"+call[0], call[1], 200)
	}
	var login struct{ Token string }
	must(json.Unmarshal([]byte(expectHTTP(t, post+"/v3/auth/authenticate", root, 200)), &login))
	for keyspace, want := range map[string]string{"a": `"succeeded":true`, "b": kv.CodeNoUser.Error()} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/v1/txn", strings.NewReader(`{"then":[{"key":"k","table":"t","keyspace":"`+keyspace+`"}]}`))
		r.Header.Set("Authorization", login.Token)
		if set[0].newV1().ServeHTTP(w, r); !strings.Contains(w.Body.String(), want) {
			t.Errorf("root of keyspace a reads the table of %s: %d %s", keyspace, w.Code, w.Body)
		}
	}
}
