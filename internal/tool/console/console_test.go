package console

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func send(d *dialer, r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	new(origin).guard(routes(d, newGate(d))).ServeHTTP(w, r)
	return w
}

// get polls as the page does.
func get[T any](t *testing.T, d *dialer, path string) (value T) {
	t.Helper()
	testcluster.Await(t, func() error {
		w := send(d, httptest.NewRequest("GET", "http://localhost/api/"+path, nil))
		if w.Code != http.StatusOK {
			return errors.New(w.Body.String())
		}
		return json.Unmarshal(w.Body.Bytes(), &value)
	})
	return value
}

func TestOnlyItsOwnOriginIsServed(t *testing.T) {
	for _, c := range []struct {
		method, url, origin, site string
		want                      int
	}{
		{"GET", "127.0.0.1:1/", "", "none", 200},
		{"GET", "[::1]:1/main.js", "http://[::1]:1", "same-origin", 200},
		{"GET", "localhost/", "", "", 200},
		{"GET", "localhost.other.test/", "", "same-origin", 403},
		{"GET", "0.0.0.0:1/", "", "", 403},
		{"GET", "localhost:1/api/keys", "http://localhost:2", "", 403},
		{"GET", "localhost:1/api/keys", "null", "", 403},
		{"GET", "localhost:1/api/keys", "", "same-site", 403},
		{"POST", "localhost:1/api/demo/kill?node=0", "", "", 405},
		{"POST", "localhost:1/api/demo/traffic", "", "", 405},
	} {
		r := httptest.NewRequest(c.method, "http://"+c.url, nil)
		r.Header = http.Header{"Origin": {c.origin}, "Sec-Fetch-Site": {c.site}}
		if got := send(&dialer{}, r).Code; got != c.want {
			t.Errorf("%+v: status %d", c, got)
		}
	}
	for _, address := range []string{"", ":0", "0.0.0.0:0", "[::]:0", "7380"} {
		for _, o := range []Options{{}, {Login: true}, {TLS: &tls.Config{}}} {
			if _, err := o.Listen(address); !errors.Is(err, ErrAddress) {
				t.Errorf("listening on %q with %+v: %v", address, o, err)
			}
		}
	}
}

func TestShow(t *testing.T) {
	long := strings.Repeat("x", maxShownBytes-1)
	for text, want := range map[string]string{"né\n<b>": "né\n<b>", "\xff\x00": `"\xff\x00"`, "a\u202eb": `"a\u202eb"`, long + "€": long} {
		if got := show([]byte(text)); got.Text != want || got.Bytes != len(text) {
			t.Errorf("%.20q is shown as %.20q", text, got.Text)
		}
	}
}

func TestPagingAndIdling(t *testing.T) {
	c := testcluster.New(nil)
	defer c.Close()
	var puts kv.Txn
	for i := range keysPerPage + 2 {
		puts.Then = append(puts.Then, kv.Put{Key: fmt.Appendf(nil, "k\xff%02d", i)})
	}
	for range versionsPerPage + 2 {
		_, _, err := c.Client.Txn(t.Context(), puts)
		check(t, err)
	}
	check(t, c.Client.Compact(t.Context(), 3))
	d := &dialer{options: Options{Client: c.Options}, idleTime: 100 * time.Millisecond}
	defer d.close()

	first := get[keyPage](t, d, "keys?prefix=k")
	rest := get[keyPage](t, d, "keys?prefix=k&key="+first.Next)
	if len(first.Keys) != keysPerPage || len(rest.Keys) != 2 || rest.Next != "" {
		t.Fatalf("%d keys, then %+v", len(first.Keys), rest)
	}
	path := "history?key=" + rest.Keys[0].ID
	newer := get[history](t, d, path)
	older := get[history](t, d, fmt.Sprint(path, "&revision=", newer.Older))
	if len(newer.Versions) != versionsPerPage || len(older.Versions) != 1 || older.Versions[0].Version != 2 || !older.Compacted {
		t.Errorf("%d versions, then %+v", len(newer.Versions), older)
	}
	if w := newer.Versions[0].Writer; w == nil || w.Client != kv.WriterKey(c.Client.ControlPlane().Key()).String() || w.Name == "" {
		t.Errorf("the newest version has the writer %+v", w)
	}
	testcluster.Await(t, func() error {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.current != nil {
			return errors.New("the idle console is still connected")
		}
		return nil
	})
	if a := get[activity](t, d, "activity"); len(a.Nodes) != 4 || a.Demo {
		t.Errorf("after reconnecting: %+v", a)
	}
}
