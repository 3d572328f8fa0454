package founding

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// ClientDir is the directory of a new client, and its name in the cluster.
type ClientDir struct{ Path, Name string }

// Fleet returns the directories NAME-1 to NAME-count in parent, which must be absent or empty.
// Without a name they take that of parent.
func Fleet(parent, name string, count int) ([]ClientDir, error) {
	if count < 1 || count > directory.MaxClients {
		return nil, advice.Usage(fmt.Sprintf("give 1 to %d", directory.MaxClients), "--count is %d", count)
	}
	absolute, err := filepath.Abs(parent)
	if err != nil {
		return nil, err
	}
	name = cmp.Or(name, filepath.Base(absolute))
	if err := (&files.Part{Role: directory.ClientKey, Name: fmt.Sprint(name, "-", count)}).Check(); err != nil {
		return nil, advice.Usage("choose another --name", "%v", err)
	} else if filepath.Base(name) != name {
		return nil, advice.Usage("choose a --name without a slash", "with --count, the name %q also names directories", name)
	}
	if entries, _ := os.ReadDir(parent); len(entries) > 0 && !files.IsEmptyVolume(parent) { // creating the first directory reports other errors
		return nil, advice.Refuse("choose another directory; if an interrupted command has made this one, and `tagma client ls` lists none of its keys, delete it",
			"%s exists and is not empty", parent)
	}
	dirs := make([]ClientDir, count)
	for i := range dirs {
		dirs[i].Name = fmt.Sprint(name, "-", i+1)
		dirs[i].Path = filepath.Join(parent, dirs[i].Name)
	}
	return dirs, nil
}
