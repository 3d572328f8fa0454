package health

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/failpoint"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// youngCluster has no history.
type youngCluster struct{}

func (youngCluster) Genesis() *client.Genesis                              { return &client.Genesis{} }
func (youngCluster) SaveHistory(string) error                              { return nil }
func (youngCluster) ExportEvidence(admin.Roster, *message.Evidence) []byte { return []byte("item") }

func TestExportIsCompleteOrAbsent(t *testing.T) {
	items := make([]Exhibit, 2)
	items[1].ID = wire.Digest{1}
	parent := t.TempDir()
	dir := filepath.Join(parent, "incident")
	leavesNothing := func(ctx context.Context, want error) {
		t.Helper()
		_, err := SaveEvidence(ctx, youngCluster{}, items, dir)
		if left, _ := os.ReadDir(parent); !errors.Is(err, want) || len(left) > 0 {
			t.Fatalf("got %v, want %v; it has left %v", err, want, left)
		}
	}
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	leavesNothing(interrupted, context.Canceled)

	t.Cleanup(func() { failpoint.OnWrite = nil })
	failpoint.OnWrite = func(path string) error {
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("a kill while %s is written would leave the directory incomplete", path)
		}
		if strings.HasSuffix(path, "-0100000000000000.evidence") {
			return syscall.ENOSPC
		}
		return nil
	}
	leavesNothing(t.Context(), syscall.ENOSPC)

	failpoint.OnWrite = nil
	paths, err := SaveEvidence(t.Context(), youngCluster{}, items, dir+"/")
	if err != nil || len(paths) != len(items) {
		t.Fatalf("the repetition has written %v: %v", paths, err)
	}
	if _, err := SaveEvidence(t.Context(), youngCluster{}, items[:1], dir); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Errorf("an export over an earlier one: %v", err)
	}
	for _, path := range paths {
		if got, err := os.ReadFile(path); string(got) != "item" {
			t.Errorf("%s holds %q: %v", path, got, err)
		}
	}
}
