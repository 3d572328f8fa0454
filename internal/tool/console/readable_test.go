package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/kv"
)

func TestUserListsWhatItMayRead(t *testing.T) {
	t.Parallel()
	c := newRemote(t)
	grant := func(role, key, end string, read bool) kv.Access {
		keys := kv.Interval{Key: []byte(key), End: []byte(end)}
		p := kv.Permission{Interval: keys, Read: read, Write: !read}
		return kv.Access{Do: kv.RoleGrant, Role: role, Permission: p}
	}
	c.change(kv.Access{Do: kv.RoleAdd, Role: "more"}, kv.Access{Do: kv.UserGrant, User: "app", Role: "more"},
		grant("reader", "a", "", true), grant("reader", "b", "", false), grant("more", "c", "", true),
		grant("reader", "k05", "k40", true), grant("more", "k10", "k20", true), grant("more", "k30", "k70", true),
		grant("more", "y", "\x00", true), grant("reader", "z", "", true))
	var puts kv.Txn
	for _, key := range []string{"a", "a1", "b", "x", "z"} {
		puts.Then = append(puts.Then, kv.Put{Key: []byte(key)})
	}
	var ranged []string
	for i := range 80 {
		key := fmt.Sprintf("k%02d", i)
		if puts.Then = append(puts.Then, kv.Put{Key: []byte(key)}); i >= 5 && i < 70 {
			ranged = append(ranged, key)
		}
	}
	_, _, err := c.root.Txn(t.Context(), puts)
	check(t, err)

	app := c.logIn("app")
	all := slices.Concat([]string{"a"}, ranged, []string{"z"})
	for prefix, want := range map[string][]string{"": all, "a": {"a"}, "k": ranged, "k0": ranged[:5], "c": nil} {
		var got []string
		for from, more := "", true; more; more = from != "" {
			var page keyPage
			w := c.send(app, "GET", "keys?prefix="+prefix+"&key="+from, "")
			if json.Unmarshal(w.Body.Bytes(), &page) != nil || !page.Limited || len(page.Keys) > keysPerPage {
				t.Fatalf("prefix %q: %s", prefix, w.Body)
			}
			for _, k := range page.Keys {
				got = append(got, k.Key.Text)
			}
			from = page.Next
		}
		if !slices.Equal(got, want) {
			t.Errorf("prefix %q: got %q, want %q", prefix, got, want)
		}
	}
	c.gets(app, http.StatusForbidden, "keys?prefix=b keys?prefix=x")
}
