package files

import (
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestOnlyUnknownEpochsAndOtherFilesAreNews(t *testing.T) {
	dir := t.TempDir()
	empty := StampOf(dir)
	must(t, WriteFile(filepath.Join(dir, GenesisFile), testGenesis(4).Encode(), 0o644))
	founded := StampOf(dir)
	if !founded.HasNews(dir, empty, 0) || StampOf(dir).HasNews(dir, founded, 0) {
		t.Error("a new genesis is no news, or an unchanged one is")
	}
	must(t, WriteEpochs(dir, []*message.Closing{new(message.Closing)}))
	if unknown, known := StampOf(dir).HasNews(dir, founded, 0), StampOf(dir).HasNews(dir, founded, 1); !unknown || known {
		t.Errorf("an epoch is news to a client that lacks it: %t, and to one that has it: %t", unknown, known)
	}
}
