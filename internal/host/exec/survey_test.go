package exec

import (
	"crypto/sha256"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
)

// A restore deletes the keyspaces that the survey enlists.
func TestSurveyEnlistsOnlyTheTablesShardsThatStoreSomething(t *testing.T) {
	const home, ofTable = "space/tables/t/", "space/tables/t/abcdefghijkl-0"
	for name, c := range map[string]struct {
		keyspace string
		usage    usage
		foreign  bool
		want     bool
	}{
		"with rows":          {keyspace: ofTable, usage: usage{bytes: 1}, want: true},
		"half deleted":       {keyspace: ofTable, usage: usage{deleting: true}, want: true},
		"with only a ledger": {keyspace: ofTable, usage: usage{transacts: true}, want: true},
		"empty":              {keyspace: ofTable},
		"unfinished copy":    {keyspace: ofTable, usage: usage{bytes: 1, deleting: true, unborn: true}},
		"of another table":   {keyspace: "space/tables/u/abcdefghijkl-0", usage: usage{bytes: 1}},
		"of another group":   {keyspace: ofTable, usage: usage{bytes: 1}, foreign: true},
	} {
		l := newStaging(t)
		r := &restoreTask{RestoreTask: directory.RestoreTask{ID: restoreID}, c: l.authority().(*controlled), t: l.track()}
		r.t.env = l.Env()
		if c.foreign {
			r.c.state = &group.State{Policy: r.c.state.Policy} // which serves nothing
		}
		c.usage.name, c.usage.counted = []byte(c.keyspace), true
		r.t.scopeOf(sha256.Sum256(c.usage.name), partSessions).Set(usageKey, c.usage.encode())
		for done := false; !done; {
			done = r.survey(directory.RestoreGrant{ID: restoreID, Target: home, Table: true})
		}
		if got := r.t.staging(c.usage.name).surplus; got != c.want {
			t.Errorf("a shard %s is enlisted: %t", name, got)
		}
	}
}
