package cli

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/damage"
	"github.com/tagma-db/tagma/node"
)

func TestPruneIsAdvisedInTheFormThatDeletesTheDamagedBackups(t *testing.T) {
	const byLoss, byName = "tagma backup prune dir --damaged", "tagma backup prune"
	for _, c := range []struct {
		damage []error
		want   string
	}{
		{[]error{nil}, ""},
		{[]error{nil, fs.ErrNotExist}, byLoss},
		{[]error{damage.Altered("is short"), nil}, byLoss},
		{[]error{nil, fs.ErrPermission}, byName},
		{[]error{fs.ErrNotExist, fs.ErrPermission, fs.ErrNotExist}, byName},
	} {
		var backups []node.ListedBackup
		for _, err := range c.damage {
			backups = append(backups, node.ListedBackup{Name: "1", Damage: err})
		}
		_, quoted, _ := strings.Cut(deleteDamaged("dir", backups), "`")
		if got, _, _ := strings.Cut(quoted, "`"); got != c.want {
			t.Errorf("for %v, the advice is %q, want %q", c.damage, got, c.want)
		}
	}
}
