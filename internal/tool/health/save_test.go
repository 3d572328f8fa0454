package health

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/base/failpoint"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

type fixedRecord struct{ PublicRecord }

func (fixedRecord) ExportEvidence(admin.Roster, *message.Evidence) []byte { return []byte("new") }

func TestEvidenceThatCannotBeSavedLeavesTheOldFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "item")
	if err := os.WriteFile(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	failpoint.OnWrite = func(string) error { return syscall.ENOSPC }
	defer func() { failpoint.OnWrite = nil }()
	var x Exhibit
	x.Item = new(message.Evidence)
	failure := x.Save(t.Context(), fixedRecord{}, path)
	if got, err := os.ReadFile(path); failure == nil || string(got) != "old" {
		t.Errorf("saving ends with %v, and the file has %q: %v", failure, got, err)
	}
}
