package gateway

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

// checkTransactionsAcross takes the URLs of keyspaces a, b and c, of which the last two are
// TxnKeyspaces.
func checkTransactionsAcross(t *testing.T, direct *client.Client, a, b, c string) {
	post := func(url, body string, code int, want ...string) {
		t.Helper()
		expectHTTP(t, "POST "+url+"/v1/txn", body, code, want...)
	}
	if _, err := direct.Keyspace("c").CreateTable(t.Context(), "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 2}}); err != nil {
		t.Fatal(err)
	}
	const swap = `{"if":[{"key":"x","mod":0,"keyspace":"c"}],
		"then":[{"key":"x","value":"in b"},{"key":"x","value":"in c","keyspace":"c"},{"key":"x","value":"in t","keyspace":"c","table":"t"}],
		"else":[{"key":"x","keyspace":"c","table":"t"},{"key":"x","delete":true,"keyspace":"b"},{"key":"absent","keyspace":"c"}]}`
	post(b, swap, 200, `{"results":[{},{},{}],"revision":0,"succeeded":true}`)
	expectHTTP(t, "GET "+c+"/v1/keys/x", "", 200, "in c")
	post(b, swap, 200, `"value":"in t","version":1},{"deleted":1},null],"revision":0,"succeeded":false}`)
	post(c, `{"then":[{"key":"x","table":"t"},{"key":"x"}]}`, 200, "in t", "in c")

	for _, x := range [][2]string{{a, "b"}, {b, "a"}, {b, "unserved"}, {c, "c/tables/t/"}} {
		post(x[0], `{"then":[{"key":"k","keyspace":"`+x[1]+`"}]}`, 403, "cannot be named at this address")
	}
	post(b, `{"then":[{"key":"k","table":""}]}`, 400, "1 to 255 bytes")
	post(b, `{"then":[{"key":"k"},{"key":"k","table":"t"}]}`, 404, "does not exist")
	post(b, `{"tokens":{"a":"token"}}`, 400, "not another keyspace")
	post(b, `{"tokens":{"c":"`+strings.Repeat("t", maxHeader)+`"}}`, 400, "longer than 64 KiB")
	for _, repeated := range []string{`{"if":[{"key":"x","mod":99}],"if":[]}`, `{"else":null,"ELſE":[]}`,
		`{"then":[{"key":"a","\u006bey":"b"}]}`, `{"tokens":{"c":"1","c":"2"}}`} {
		post(b, repeated, 400, "more than once", "not done")
	}
	post(b, `{"then":[{"key":"\udc00","value":""}]}`, 400, "invalid surrogate pair", "not done")
	many := `{"key":"k"}`
	for i := range 256 {
		many += fmt.Sprintf(`,{"key":"k","table":"t%d"}`, i)
	}
	post(b, `{"then":[`+many+`]}`, 400, "more than 256 keyspaces")

	checkWideTransactions(t, direct, c)

	// Keyspace c gets users, and ann may use only the key x.
	for _, table := range []string{"t", "wide"} {
		must(t, direct.Keyspace("c").DeleteTable(t.Context(), table))
	}
	for _, call := range [][2]string{
		{"user/add", `{"name":"root","password":"secret"}`}, {"user/grant", `{"user":"root","role":"root"}`},
		{"user/add", `{"name":"ann","password":"secret"}`}, {"role/add", `{"name":"x"}`}, {"user/grant", `{"user":"ann","role":"x"}`},
		{"role/grant", `{"name":"x","perm":{"permType":"READWRITE","key":"eA=="}}`}, {"enable", `{}`},
	} {
		expectHTTP(t, "POST "+c+"/v3/auth/"+call[0], call[1], 200)
	}
	var ann struct{ Token string }
	if err := json.Unmarshal([]byte(expectHTTP(t, "POST "+c+"/v3/auth/authenticate", `{"name":"ann","password":"secret"}`, 200)), &ann); err != nil {
		t.Fatal(err)
	}
	both := func(key, token string) string {
		return fmt.Sprintf(`{"then":[{"key":%q,"value":"1"},{"key":%[1]q,"value":"1","keyspace":"c"}],"tokens":{"c":%q}}`, key, token)
	}
	post(b, both("x", ""), 400, `keyspace \"c\"`, "in tokens")
	post(b, both("x", "expired"), 401, `keyspace \"c\"`)
	post(b, both("y", ann.Token), 403, kv.CodeDenied.Error(), "not done")
	expectHTTP(t, "GET "+b+"/v1/keys/y", "", 404)
	post(b, both("x", ann.Token), 200, `"succeeded":true`)
	post(c, `{"then":[{"key":"x","keyspace":"b"}]}`, 400, kv.CodeNoUser.Error()) // the address's own users still guard it
}

func TestStatusesOfTransactions(t *testing.T) {
	for _, x := range []struct {
		outcome client.Outcome
		err     error
		status  int
	}{
		{client.OutcomeNotDone, client.ErrConflict, 409},
		{client.OutcomeNotDone, kv.CodeTooManyOps, 400},
		{client.OutcomeNotDone, errors.Join(client.ErrCrossRoute, errors.ErrUnsupported), 400},
		{client.OutcomeNotDone, kv.CodeAnswerTooLarge, 413},
		{client.OutcomeNotDone, kv.CodeDeadline, 503},
		{client.OutcomeNotDone, kv.CodeLeasedKey, 400},
		{client.OutcomeUnknown, client.ErrIncomplete, 503},
		{client.OutcomeUnknown, nil, 503},
	} {
		w := httptest.NewRecorder()
		call := &v1{w: w, told: func(err error) error { return asStatus(t.Context(), err) }}
		call.fail(&client.Error{Outcome: x.outcome, Err: x.err})
		if unknown := strings.Contains(w.Body.String(), `"outcome":"unknown"`); w.Code != x.status || unknown != (x.outcome == client.OutcomeUnknown) {
			t.Errorf("%v, %v: %d %s", x.outcome, x.err, w.Code, w.Body)
		}
	}
}

type longestWrite struct {
	*httptest.ResponseRecorder
	bytes int
}

func (w *longestWrite) Write(p []byte) (int, error) {
	w.bytes = max(w.bytes, len(p))
	return w.ResponseRecorder.Write(p)
}

func TestLongAnswerOfATransactionIsReservedAndStreamed(t *testing.T) {
	const reads = 8
	value := strings.Repeat("v", smallAnswer)
	replies := slices.Repeat([]kv.Reply{kv.RangeReply{KVs: []kv.KV{{Value: []byte(value)}}}}, reads)
	w, held := &longestWrite{ResponseRecorder: httptest.NewRecorder()}, &reservation{parent: newBudget(1 << 30)}
	call := &v1{w: w, r: httptest.NewRequestWithContext(memory.WithMeter(t.Context(), held), "POST", "/v1/txn", nil)}
	if err := call.tellTxn(kv.TxnReply{Replies: append(replies, kv.RangeReply{More: true})}, 7); err != nil {
		t.Fatal(err)
	}
	want := `{"results":[` + strings.Repeat(`{"create":0,"key":"","mod":0,"value":"`+value+`","version":0},`, reads) + `{"cut":true}],"revision":7,"succeeded":false}` + "\n"
	if w.Body.String() != want || w.bytes > 2*smallAnswer || held.size() != reads*smallAnswer {
		t.Errorf("%d bytes are reserved, and %d are written at once: %.200s", held.size(), w.bytes, w.Body)
	}
	if got := w.Header().Get("Content-Type"); got != "application/json" {
		t.Errorf("the content type is %q", got)
	}
}

// checkWideTransactions takes the URL of keyspace c. The gateway's 64 MiB cannot hold a full reply from each of more than 32 shards.
func checkWideTransactions(t *testing.T, direct *client.Client, c string) {
	if _, err := direct.Keyspace("c").CreateTable(t.Context(), "wide", client.TableOptions{TableLayout: client.TableLayout{Shards: 64}}); err != nil {
		t.Fatal(err)
	}
	hundred := func(table, more string) string {
		var ops []string
		for i := range 100 {
			ops = append(ops, fmt.Sprintf(`{"key":"%d","table":%q%s}`, i, table, more))
		}
		return `{"then":[` + strings.Join(ops, ",") + `]}`
	}
	expectHTTP(t, "POST "+c+"/v1/txn", hundred("t", ""), 200)
	expectHTTP(t, "POST "+c+"/v1/txn", hundred("wide", `,"value":""`), 200)
	expectHTTP(t, "POST "+c+"/v1/txn", hundred("wide", ""), 503, "--max-memory", "not done")
}
