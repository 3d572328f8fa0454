package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/machine"
)

func TestChecklistGivesOnlyNotes(t *testing.T) {
	for want, neglect := range map[string]func(*Security){
		"a single operator key": func(x *Security) { x.Threshold = 1 },
		"key is lost":           func(x *Security) { x.Threshold = 3 },
		"unencrypted file":      func(x *Security) { x.OperatorKeyFile = "key.pem" },
		"every keyspace":        func(x *Security) { x.Unconfined = []string{"app"} },
		`admin, and so may erase history and change users: ["app"]`: func(x *Security) { x.Admins = []string{"app"} },

		"never expire":    func(x *Security) { x.EndlessLogins = true },
		"can be replayed": func(x *Security) { x.LegacyLogins = true },
		"no audit log":    func(x *Security) { x.Audits[1] = control.Audit{} },
		"cannot write":    func(x *Security) { x.Audits[1] = control.Audit{Enabled: true, Blocked: true} },
		"dropped 7 lines": func(x *Security) { x.Audits[1] = control.Audit{Enabled: true, Dropped: 7} },
	} {
		f := healthyFacts()
		f.Demo, f.Security = false, Security{Operators: 3, Threshold: 2, Audits: map[int]control.Audit{0: {Enabled: true}}}
		neglect(&f.Security)
		if c := result(f, "security"); c.Result != Note || len(c.Findings) != 1 || !strings.Contains(c.Findings[0].Text, want) {
			t.Errorf("want one note with %q: %+v", want, c)
		}
	}
}

func TestChecklistNamesOnlyUnconfinedWriters(t *testing.T) {
	policy := &directory.Policy{Clients: []directory.Client{
		{Name: "reader"},
		{Name: "confined", Rights: directory.Write, Keyspaces: []string{"shop*"}},
		{Name: "plain", Rights: directory.Write},
		{Name: "wildcard", Rights: directory.Write, Keyspaces: []string{"*", "shop"}},
		{Name: "granted", Grants: []directory.Grant{{Keyspaces: "*", Right: machine.RightWrite}}},
		{Name: "owner", Grants: []directory.Grant{{Keyspaces: "*", Right: machine.RightRead}, {Keyspaces: "shop", Right: machine.RightAdmin}}},
	}}
	got := securityOf(Source{Directory: &directory.Snapshot{Head: &directory.Head{}, Policy: policy}}, nil)
	if !slices.Equal(got.Unconfined, []string{"plain", "wildcard", "granted"}) || !slices.Equal(got.Admins, []string{"owner"}) {
		t.Errorf("the unconfined clients are %q, and those with admin %q", got.Unconfined, got.Admins)
	}
}
