package mix

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/server/auditlog"
)

// auditLog lies on the disk that fills up, and outlives the node's directory.
func (n *node) auditLog() string {
	return n.site.run.path(clustersDir, fmt.Sprintf("%s-audit-%v.jsonl", filepath.Base(n.site.dir), n))
}

// auditFlags has every other node record reads, which must not change its ordered lines.
func (n *node) auditFlags() []string {
	return []string{"--audit-log", n.auditLog(), fmt.Sprint("--audit-reads=", n.ID%2 == 1)}
}

// compareAuditLogs judges the logs of the correct nodes.
func (s *site) compareAuditLogs() error {
	var copies []*auditlog.Copy
	for _, n := range s.all() {
		text, err := os.ReadFile(n.auditLog())
		if n.faulty() || errors.Is(err, fs.ErrNotExist) { // or it has never joined
			continue
		} else if err != nil {
			return model.AuditLogs.Violated("a log cannot be read: %v", err)
		}
		c, err := auditlog.ReadCopy(filepath.Base(n.auditLog()), bytes.NewReader(text))
		if err != nil {
			return model.AuditLogs.Violated("a log is malformed: %v", err)
		}
		copies = append(copies, c)
	}
	equal, err := auditlog.Compare(copies...)
	if err != nil {
		return model.AuditLogs.Violated("the logs differ: %v", err)
	} else if equal == 0 {
		return model.AuditLogs.Violated("the logs of %s have no line in common", s.dir)
	}
	s.run.log.Printf("%d audit logs agree on %d pairs of lines", len(copies), equal)
	return nil
}
