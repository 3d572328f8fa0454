package gateway

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
)

const presentTag = `"3-ab"`

// preconditionCases lists the revisions among 0 (no key), 3, 7 and 9 that a write may find.
var preconditionCases = []struct {
	match, noneMatch string // a newline separates lines of the header
	allowed          []int64
}{
	{"", "", []int64{0, 3, 7, 9}},
	{`*`, "", []int64{3, 7, 9}},
	{`"3"`, "", []int64{3}},
	{`3`, "", []int64{3}},
	{`"7" ,, "3",	"7"`, "", []int64{3, 7}},
	{"\"3\"\n\"7\"", "", []int64{3, 7}},
	{`W/"3", "7"`, "", []int64{7}},
	{`"3-ab", "-7"`, "", []int64{3}},
	{`"3-cd", "3-", "7-ab", W/"3-ab"`, "", nil},
	{"", `"3-cd"`, []int64{0, 7, 9}},
	{`"0"`, "", nil},
	{`"a,3", "", "03", "+3", "-3", "*", "99999999999999999999"`, "", nil},
	{`,`, "", nil},
	{"", `*`, []int64{0}},
	{"", `"3"`, []int64{0, 7, 9}},
	{"", "W/\"3\"\n\"7\", \"0\"", []int64{0, 9}},
	{"", `"other"`, []int64{0, 3, 7, 9}},
	{`*`, `*`, nil},
	{`*`, `"3"`, []int64{7, 9}},
	{`"3", "7"`, `"3", "9"`, []int64{7}},
	{`"3"`, `*`, nil},
}

// runs evaluates a transaction of revisionSet.guard.
func runs(txn kv.Txn, revision int64) bool {
	if slices.ContainsFunc(txn.Compares, func(c kv.Compare) bool { return (c.Number == revision) != (c.Relation == kv.Equal) }) {
		return len(txn.Else) == 1
	}
	return len(txn.Then) == 1
}

func TestPreconditionsOfWrites(t *testing.T) {
	for _, c := range preconditionCases {
		lines := func(field string) []string { return strings.FieldsFunc(field, func(r rune) bool { return r == '\n' }) }
		s, err := writePrecondition(http.Header{"If-Match": lines(c.match), "If-None-Match": lines(c.noneMatch)}, presentTag)
		must(t, err)
		for _, revision := range []int64{0, 3, 7, 9} {
			if want := slices.Contains(c.allowed, revision); s.has(revision) != want || runs(s.guard([]byte("k"), kv.Put{}), revision) != want {
				t.Errorf("If-Match %q and If-None-Match %q are wrong about revision %d: %+v", c.match, c.noneMatch, revision, s)
			}
		}
	}
	for _, field := range []string{`x`, `0`, `3, 7`, `"3" "7"`, `"3, "7`, `*, "3"`, `w/"3"`, `W/*`, `"a b"`, `"3"x`} {
		for _, name := range []string{"If-Match", "If-None-Match"} {
			if s, err := writePrecondition(http.Header{name: {field}}, presentTag); err == nil {
				t.Errorf("%s: %s is taken for %+v", name, field, s)
			}
		}
	}
}

// FuzzEntityTags compares the parser with the grammar of RFC 9110, for the bytes that a header can have.
func FuzzEntityTags(f *testing.F) {
	const tag = `(W/)?"([^\x00-\x20"\x7f]*)"`
	tags, list := regexp.MustCompile(tag), regexp.MustCompile(`^[ \t,]*(`+tag+`[ \t]*(,[ \t,]*`+tag+`[ \t]*)*(,[ \t,]*)?)?$`)
	for _, c := range preconditionCases {
		f.Add(c.match+c.noneMatch, true)
		f.Add(c.match, false)
	}
	f.Fuzz(func(t *testing.T, field string, weak bool) {
		allocs.Decoder(t, allocs.Text, field, func(field string) { parseTags(field, presentTag, weak) })
		s, ok := parseTags(field, presentTag, weak)
		if ok != (field == "*" || list.MatchString(field)) {
			t.Fatalf("%q is valid: %t", field, ok)
		} else if !ok || field == "*" {
			return
		}
		var sent []string
		for _, m := range tags.FindAllStringSubmatch(field, -1) {
			if weak || m[0] == presentTag || (m[1] == "" && !strings.Contains(m[2], "-")) {
				sent = append(sent, `"`+strings.Split(m[2], "-")[0]+`"`)
			}
		}
		for _, revision := range append([]int64{0, 3, 7}, s.listed...) {
			if s.has(revision) != (revision > 0 && slices.Contains(sent, entityTag(revision))) {
				t.Fatalf("%q gives %+v", field, s)
			}
		}
	})
}

func (a api) conditions() {
	const key = "/v1/keys/conditional"
	send := func(method, header, tags string, status int) apiAnswer {
		a.Helper()
		return a.with(header, tags).expect(method+" "+key, "value", status)
	}
	send("PUT", "If-Match", "*", 412)
	send("DELETE", "If-Match", "*", 412)
	send("PUT", "If-Match", `"0"`, 412)
	send("GET", "If-Match", "*", 404)
	send("GET", "If-None-Match", "*", 404)
	old := send("PUT", "If-None-Match", "*", 200).tag
	send("PUT", "If-None-Match", "*", 412)
	plain := send("PUT", "If-Match", "*", 200).tag
	now := send("GET", "If-None-Match", plain, 200).tag
	if got := a.expect("GET "+key, "", 200).tag; got != plain {
		a.Errorf("a read without conditions gets the tag %s, want %s", got, plain)
	}
	for _, tags := range []string{now, "W/" + now, old + ", " + now, "*"} {
		for _, method := range []string{"GET", "HEAD"} {
			if got := send(method, "If-None-Match", tags, 304); got.tag != now || got.body != "" {
				a.Errorf("an unchanged key gets %+v", got)
			}
		}
		send("PUT", "If-None-Match", tags, 412)
	}
	for _, tags := range []string{old, "invalid"} {
		if got := send("GET", "If-None-Match", tags, 200); got.tag != now || got.body != "value" {
			a.Errorf("a changed key gets %+v", got)
		}
	}
	past := "GET " + key + "?rev=" + strings.Trim(old, `"`)
	a.with("If-None-Match", a.with("If-None-Match", now).expect(past, "", 200).tag).expect(past, "", 304)
	a.with("If-Match", old).with("If-None-Match", now).expect("GET "+key, "", 412)
	send("GET", "If-Match", now, 200)
	send("PUT", "If-Match", old+", W/"+now, 412)
	send("PUT", "If-Match", "invalid", 400)
	send("PUT", "If-Match", old+", "+now, 200)
	now = send("PUT", "If-None-Match", old, 200).tag
	send("DELETE", "If-Match", old+`, "other"`, 412)
	a.with("If-Match", old+", "+now).expect("DELETE "+key, "", 200, `"deleted":1`)
	a.with("If-Match", "*").expect("POST /v1/batch", "{}", 400, "only to /v1/keys")
}

func (a api) emptyIfMatch() {
	const key = "/v1/keys/untagged"
	empty := a.with("If-Match", "")
	empty.expect("PUT "+key, "lost", 412)
	a.expect("PUT "+key, "kept", 200)
	empty.expect("PUT "+key+"?ttl=60", "lost", 412)
	empty.expect("DELETE "+key, "", 412)
	for _, request := range []string{"DELETE /v1/range?prefix=untagged", "POST /v1/txn", "POST /v1/batch"} {
		empty.expect(request, "{}", 400, "only to /v1/keys")
	}
	empty.expect("GET "+key, "", 200, "kept")
}

func (a api) digests() {
	const key = "/v1/keys/digested"
	large := strings.Repeat("v", 1<<20) // two of these exceed a request
	plain := a.expect("PUT "+key, large, 200).tag
	right := a.with("If-None-Match", plain).expect("HEAD "+key, "", 200).tag
	wrong := strings.TrimSuffix(plain, `"`) + "-" + strings.Repeat("0", 32) + `"`
	for _, tags := range []string{wrong, wrong + ", W/" + right} {
		for _, request := range []string{"PUT " + key, "PUT " + key + "?ttl=60", "DELETE " + key, "GET " + key} {
			a.with("If-Match", tags).expect(request, "", 412)
		}
	}
	a.with("If-Match", right).expect("PUT "+key+"-missing", "", 412)
	plain = a.with("If-Match", wrong+", "+right).expect("PUT "+key, large, 200).tag
	a.with("If-Match", right).expect("DELETE "+key, "", 412)
	a.with("If-Match", wrong+", "+plain).expect("DELETE "+key, "", 200)
}

func (a api) caching() {
	a.expect("PUT /v1/keys/cached", "value", 200)
	for i, got := range []apiAnswer{
		a.expect("GET /v1/keys/cached", "", 200),
		a.expect("HEAD /v1/keys/cached", "", 200),
		a.with("If-None-Match", "*").expect("GET /v1/keys/cached", "", 304),
		a.expect("GET /v1/keys/cached-missing", "", 404),
		a.expect("GET /v1/range?prefix=cached", "", 200),
	} {
		if got.caching != "no-store" {
			a.Errorf("answer %d may be cached: %+v", i, got)
		}
	}
}

func (a api) repeatedRevision() {
	a.table = "again"
	var written, cached []string
	for _, value := range []string{"first", "second"} {
		_, err := a.g.o.Client.CreateTable(a.Context(), a.table, client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
		must(a, err)
		written = append(written, a.expect("PUT /v1/keys/k", value, 200).tag)
		cached = append(cached, a.with("If-None-Match", strings.Join(slices.Concat(written, cached), ",")).expect("GET /v1/keys/k", "", 200, value).tag)
		must(a, a.g.o.Client.DeleteTable(a.Context(), a.table))
	}
	if written[0] != written[1] {
		a.Errorf("the revisions %v do not repeat, so this test shows nothing", written)
	}
}
