package gateway

import (
	"encoding/json"
	"strings"
)

func (a api) keyHistory() {
	long := strings.Repeat("x", 200<<10)
	a.expect("PUT /v1/keys/past/k", "first", 200)
	a.expect("DELETE /v1/keys/past/k", "", 200)
	a.expect("PUT /v1/keys/past/k", long, 200)
	a.expect("PUT /v1/keys/past/k", long, 200)
	var page struct {
		Cursor   string
		Versions []struct {
			Writer struct{ Client, Cause, Time string }
		}
	}
	must(a, json.Unmarshal([]byte(a.expect("GET /v1/history/past/k", "", 200).body), &page))
	if v := page.Versions; len(v) != 2 || len(v[0].Writer.Client) != 64 || v[0].Writer.Cause != "client" || v[0].Writer.Time == "" {
		a.Errorf("the first page is %+v", page)
	}
	last := a.expect("GET /v1/history/past/k?cursor="+page.Cursor, "", 200, `{"complete_from":1,"restored":0,`, `[{"deleted":true,`, `"value":"first"`)
	if !json.Valid([]byte(last.body)) {
		a.Errorf("the last page is %s", last.body)
	}
	a.expect("GET /v1/history/past/k?cursor=x", "", 400, "cursor")
	a.expect("GET /v1/history/", "", 400)
}
