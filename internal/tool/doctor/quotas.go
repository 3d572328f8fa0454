package doctor

import (
	"fmt"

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

// quotas names the shared quotas that refuse writes, which the errors of etcd's and older clients
// cannot. Each is only a note, because the operators may want a tenant to stay at its limit.
func (e *examination) quotas() string {
	for _, q := range e.Quotas {
		if q.Reached {
			e.found(Note, e.command("config set %s SIZE", shell.Word(directory.QuotaSetting+q.Pattern)),
				"the keyspaces %q have reached their quota of %s, and refuse to grow; delete keys and compact, or raise it", q.Pattern, health.Bytes(q.Bytes))
		}
	}
	return fmt.Sprintf("%d of %d shared quotas are reached", len(e.findings), len(e.Quotas))
}
