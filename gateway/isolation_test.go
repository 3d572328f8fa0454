package gateway

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// getAs makes an HTTP request with a token, which may be empty.
func (w *watched) getAs(token, path string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(w.ctx, http.MethodGet, "http://"+w.address+path, nil)
	if err != nil {
		return nil, err
	}
	request.Close = true
	if token != "" {
		request.Header.Set("Authorization", token)
	}
	return http.DefaultClient.Do(request)
}

func (w *watched) tokenOf(user string) (token string) {
	w.as(user, func(_ context.Context, made string) error {
		token = made
		return nil
	})
	return token
}

// listed is the answer to /v1/range.
type listed struct {
	status int
	Cursor string
	Pairs  []struct{ Key string }
}

func (w *watched) list(token, query string) (answer listed) {
	response, err := w.getAs(token, "/v1/range?"+query)
	if err == nil {
		defer func() { _ = response.Body.Close() }()
		answer.status, err = response.StatusCode, json.NewDecoder(response.Body).Decode(&answer)
	}
	if err != nil {
		w.Error(err)
	}
	return answer
}

// openTable creates a table without authentication in a keyspace that has it.
func (w *watched) openTable(name string) *client.Table {
	table, err := w.direct.CreateTable(w.ctx, name, client.TableOptions{TableLayout: client.TableLayout{Shards: 1}, RootPassword: "secret"})
	must(w, err)
	_, err = table.Execute(w.ctx, kv.Access{Do: kv.AccessDisable})
	must(w, err)
	return table
}

func TestHTTPListsShareNothingAcrossUsersTablesAndCursors(t *testing.T) {
	w := startWatched(t, Options{})
	w.addReader()
	root, reader := w.tokenOf("root"), w.tokenOf("reader")
	var cursor string // of t, before its second put
	for _, name := range []string{"u", "t"} {
		table := w.openTable(name)
		_, _, err := table.Put(w.ctx, kv.Put{Key: []byte(name + "1")})
		must(t, err)
		cursor = url.QueryEscape(w.list(root, "table="+name).Cursor)
		_, _, err = table.Put(w.ctx, kv.Put{Key: []byte(name + "0")})
		must(t, err)
	}
	var calls sync.WaitGroup
	for range 4 {
		for _, x := range []struct{ token, query, want string }{
			{root, "limit=1", "first"}, {reader, "limit=1", ""},
			{root, "limit=1&table=t", "t0"}, {root, "limit=1&table=u", "u0"}, {root, "limit=1&table=t&cursor=" + cursor, "t1"},
		} {
			calls.Go(func() {
				for range 4 {
					got := w.list(x.token, x.query)
					if x.want == "" && got.status != http.StatusForbidden || x.want != "" && (len(got.Pairs) != 1 || got.Pairs[0].Key != x.want) {
						t.Errorf("%s gets %+v, want %q", x.query, got, x.want)
					}
				}
			})
		}
	}
	calls.Wait()
}

// A feed acts for one user, so a shared one would give its rights to the others.
func TestUsersShareNoFeedOfAShard(t *testing.T) {
	w := startWatched(t, Options{})
	w.addReader()
	w.access(kv.Access{Do: kv.UserGrant, User: "reader", Role: kv.Root})
	w.openTable("t")
	for _, user := range []string{"root", "reader"} {
		response, err := w.getAs(w.tokenOf(user), "/v1/watch?table=t")
		must(t, err)
		t.Cleanup(func() { must(t, response.Body.Close()) })
	}
	w.awaitMetric("tagma_gateway_watchers", 2, w.address)
	if feeds := w.g.users.allFeeds(); len(feeds) != 2 || feeds[0].who.user == feeds[1].who.user {
		t.Errorf("two users have %d feeds", len(feeds))
	}
}

func TestWatchersShareNoHistoryOfOtherSelections(t *testing.T) {
	w := startWatched(t, Options{})
	from := w.put("a", "old")
	w.put("a", "new")
	last := w.put("ab", "")
	for _, x := range []struct {
		prefix, prev bool
		upTo         int64
	}{{false, false, last - 1}, {false, true, last - 1}, {true, false, last}} {
		watch := prefixWatch("a")
		if watch.StartRevision, watch.PrevKv = from, x.prev; !x.prefix {
			watch.RangeEnd = nil
		}
		s := w.stream(w.ctx)
		s.create(watch)
		if events := s.events(x.upTo); int64(len(events)) != x.upTo+1-from || x.prev != (events[1].PrevKv != nil) {
			t.Errorf("%+v gets %v", x, events)
		}
	}
}
