package cli

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/node"
)

func TestPruneIsAdvisedInTheFormThatDeletesTheDamagedBackups(t *testing.T) {
	intact, lost, unreadable := node.ListedBackup{Name: "1"}, node.ListedBackup{Name: "2", Damage: fs.ErrNotExist, Lost: true}, node.ListedBackup{Name: "3", Damage: fs.ErrInvalid}
	for want, backups := range map[string][]node.ListedBackup{
		"":                                    {intact},
		"tagma backup prune dir --damaged`":   {intact, lost},
		"tagma backup prune dir 3`":           {intact, unreadable},
		"tagma backup prune dir 3 --damaged`": {lost, unreadable},
	} {
		if _, got, _ := strings.Cut(deleteDamaged("dir", backups), "`"); got != want {
			t.Errorf("the advice is %q, want %q", got, want)
		}
	}
}
