package doctor

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// Quota is a limit that several keyspaces share.
type Quota struct {
	Pattern string `json:"pattern"`
	Bytes   int64  `json:"quota_bytes"`
	Reached bool   `json:"reached"`
}

// quotas names the shared quotas that refuse writes, which the errors of etcd's clients
// cannot. Each is only a note, because the operators may want a tenant to stay at its limit.
func (e *examination) quotas() string {
	for _, q := range e.Quotas {
		if q.Reached {
			e.found(Note, e.command("config set %s SIZE", shell.Word(directory.QuotaSetting+q.Pattern)),
				"the keyspaces %q have reached their quota of %s, and refuse to grow; delete keys and compact, or raise it", q.Pattern, health.Bytes(q.Bytes))
		}
	}
	summary := fmt.Sprintf("%d of %d shared quotas are reached", len(e.findings), len(e.Quotas))
	if e.KeyspaceQuota > 0 {
		summary += "; the quota of each keyspace is " + health.Bytes(e.KeyspaceQuota)
	}
	e.fullKeyspaces()
	return summary
}

// fullKeyspaces names the keyspaces at their own quota, and each table whose history counts against a reached quota.
func (e *examination) fullKeyspaces() {
	named := map[string]bool{} // by the home of a table
	for _, h := range e.Histories {
		full := e.KeyspaceQuota > 0 && h.Bytes >= e.KeyspaceQuota && h.Revision > 0 // a shard that has split has no revision
		home, inTable := shard.HomeOf(h.Name)
		switch hasHistory := inTable && home != h.Name && h.retained() > 0; {
		case h.Permanent && full:
			e.found(Problem, e.command("config set keyspace-quota SIZE"),
				"%s has reached its quota of %s, and is permanent, so only a higher quota lets it grow", health.DescribeKeyspace(h.Name), health.Bytes(e.KeyspaceQuota))
		case h.Permanent: // the finding about a shared quota says to raise it
		case hasHistory && (full || h.Blocked) && !named[home]:
			named[home] = true
			severity := Note
			if full { // a shard should split or be compacted long before, so no operator has intended this
				severity = Problem
			}
			before, after := shell.CutFlags(catalog.CompactCommand(home))
			e.found(severity, before+e.flags+after+"  # deletes older revisions",
				"%s refuses writes at a quota, against which its history counts; a table that grows keeps the period that `tagma table describe` shows", health.DescribeKeyspace(home))
		case full && !hasHistory:
			e.found(Note, e.command("config set keyspace-quota SIZE"),
				"%s has reached its quota of %s, and refuses to grow; delete keys and compact, or raise it", health.DescribeKeyspace(h.Name), health.Bytes(e.KeyspaceQuota))
		}
	}
}
