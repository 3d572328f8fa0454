//go:build unix

package recoverytest

import (
	"net/http"
	"path"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/lab/locals3"
)

func TestArchivedFilesStopNoBackup(t *testing.T) {
	s := newSchedule(t, seriesURL, false)
	s.check(s.hour().Check(0, "wrote"))
	index, part := s.anIndexAndPart()
	s.server.Intercept(locals3.Archived(part))
	s.exits(1, part, "verify "+seriesURL)
	for range 2 {
		s.check(s.hour().Check(0, part+" is archived"))
	}
	s.tagma("restore " + seriesURL + " --keyspace default --as copy")
	s.tagma("backup ls " + seriesURL)
	s.exits(1, part+" is archived", "backup ls --check "+seriesURL)
	s.exits(0, "backups left: 3", "backup prune --damaged "+seriesURL)

	s.server.Intercept(locals3.Archived(part, index, ledgerKey))
	s.exits(0, index+" is archived", "backup --incremental "+seriesURL)
	if files := s.current().LastBackup.DamagedFiles(); files != 0 {
		t.Errorf("the cluster has recorded %d damaged files", files)
	}
	s.server.Intercept(locals3.Archived(part, index))
	s.exits(1, "cannot be checked", "backup prune --damaged "+seriesURL)
	s.tagma("backup prune " + seriesURL + " " + path.Dir(index))
	s.tagma("verify " + seriesURL)
}

func TestRefusedOverwriteIsOnlyAWarning(t *testing.T) {
	s := newSchedule(t, seriesURL, false)
	s.check(s.hour().Check(0, "wrote"))
	s.server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if locals3.Step(r) == "PUT ledger" {
			locals3.Refuse(w, http.StatusForbidden, "AccessDenied")
			return
		}
		store.ServeHTTP(w, r)
	})
	s.check(s.hour().Check(0, "warning: "+bucketURL+ledgerKey+" was not replaced"))
	if files := s.current().LastBackup.DamagedFiles(); files != 0 {
		t.Errorf("the cluster has recorded %d damaged files", files)
	}

	before := string(s.get(ledgerKey))
	s.server.Intercept(locals3.NoBlindOverwrites)
	r := s.hour()
	s.check(r.Check(0, "refuses to overwrite"))
	if strings.Contains(r.Stderr, "was not replaced") || string(s.get(ledgerKey)) == before {
		t.Errorf("the check does not advance where a conditional put is allowed: %v", r)
	}
}
