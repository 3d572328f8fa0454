//go:build unix

package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/kv"
)

func TestHistoryCommand(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	key := kv.WriterKey(d.client.ControlPlane().Key()).String()
	prints := func(line string, parts ...string) {
		t.Helper()
		out := d.output("", line)
		for _, part := range parts {
			if !strings.Contains(out, part) {
				t.Errorf("tagma %s prints\n%swhich lacks %s", line, out, part)
			}
		}
	}
	for _, line := range []string{"put k one", "del k", "put k two"} {
		d.output("", line)
	}
	prints("history k", `(`+key+`): "two"`+"\nrevision 3, ", "Z, deleted by client \"", "versions: 3; complete from revision 1 to 4\n")
	prints("history k --limit 1", "\"two\"\nversions: the newest 1 at revision 4")
	prints("history k --limit 3", "versions: 3; complete")
	prints("history absent -w json", `"versions":[]`)
	var listed jsonHistory
	d.must(json.Unmarshal([]byte(d.output("", "history k -w json")), &listed))
	if v := listed.Versions; len(v) != 3 || !v[1].Deleted || string(v[2].Value) != "one" || v[2].Writer.Client != key || v[2].Writer.ClientName == "" {
		t.Errorf("it lists %+v", listed)
	}
	for _, item := range []string{"pen", penKey} {
		prints("history "+item+" $T", `\"id\":{\"S\":\"pen\"}`, "versions: 1;")
	}

	d.output("", "compaction 4") // before a write, so that the checkpoint of the receipt has it
	d.output("", "client add --out $W/thief")
	d.output("", "put stolen 1 --timeout 1m --dir $W/thief")
	d.output("", "client revoke thief")
	prints("history stolen", `put by client "thief" (`)

	prints("history k --receipt $W/history.json", "versions: 1; complete from revision 4 to 5; earlier versions may be missing")
	d.output("", "get k --verified --receipt $W/key.json")
	verify := " --dir " + d.dir + " --name ash=" + key
	prints("receipt verify $W/key.json"+verify, `put by client "ash" (`+key)
	prints("receipt verify $W/history.json"+verify, `history of key "k"`, `put by client "ash" (`+key+`): "two"`, "complete from revision")
	prints("receipt verify $W/history.json -w json"+verify, `"client":"`+key+`"`, `"client_names":{"`+key+`":"ash"}`)

	d.expect("", "history k --receipt $W/key.json", exitFailed, "already exists")
	d.expect("", "history k --receipt $W/new.json --limit 1", exitUsage, "excludes --limit")
	d.expect("", "history k --limit -1", exitUsage, "is negative")
	d.expect("", `history {"other":{"S":"pen"}} $T`, exitUsage, "no single item")
	d.expect("", "receipt verify $W/key.json --name ash=12"+verify, exitUsage, "NAME=KEY")
	d.expect("", "receipt verify $W/key.json --name elm="+key+verify, exitUsage, "one name")
}

func TestDescriptionsOfWriters(t *testing.T) {
	key := kv.WriterKey{0xab}
	for want, w := range map[string]*kv.Writer{
		"time unknown, deleted by an unknown client":                 nil,
		"expired with the lease of a put by an unknown client":       {Cause: kv.CauseLeaseExpired},
		`client "ash" (` + key.String() + `) as user "a\nb"`:         {Client: key, User: "a\nb", Cause: kv.CauseClient},
		`) on behalf of user "ann"`:                                  {Client: key, User: "ann", Delegated: true, Cause: kv.CauseClient},
		"1970-01-01T00:01:00Z, deleted for its TTL by client 010000": {Client: kv.WriterKey{1}, Cause: kv.CauseTTL, Second: 60},
	} {
		if got := (writerNames{key: "ash"}).describe(w, true); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
