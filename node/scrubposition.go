package node

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

const (
	scrubPositionName     = "scrub-position"
	maxScrubPositionBytes = 1 << 10
)

// scrubPosition is the file from which a restarted node continues its pass. Without it, a node
// that restarts every few days would never reach its last files. It exists only during a pass.
type scrubPosition struct {
	Group uint64 `json:"group"` // all lower ones are done
	rowstore.ScrubPosition
}

// beginScrub returns a pass over the open stores, in the order of their groups, from one group on.
func (d *disk) beginScrub(group uint64) *scrubCursor {
	stores := slices.DeleteFunc(slices.Clone(d.stores()), func(s *store) bool { return s.group < group })
	slices.SortFunc(stores, func(a, b *store) int { return cmp.Compare(a.group, b.group) })
	return &scrubCursor{stores: stores}
}

// resumeScrub returns what is left of the pass that was saved, or nil.
func (d *disk) resumeScrub() *scrubCursor {
	var at scrubPosition
	text, err := files.ReadBounded(filepath.Join(d.dir, scrubPositionName), maxScrubPositionBytes)
	if err == nil {
		err = json.Unmarshal(text, &at)
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			d.log.Warn("cannot read the position of the scrub; starting a new pass", "error", err)
		}
		return nil
	}
	left := d.beginScrub(at.Group)
	if len(left.stores) > 0 && left.stores[0].group == at.Group {
		left.stores[0].upkeep.ResumeScrub(at.ScrubPosition)
	}
	return left
}

// saveScrub records what is left of a pass, which is nil after its end.
func (d *disk) saveScrub(left *scrubCursor) {
	if err := writeScrubPosition(filepath.Join(d.dir, scrubPositionName), left); err != nil {
		d.log.Warn("cannot save the position of the scrub; a restart will repeat some of it", "error", err)
	}
}

func writeScrubPosition(path string, left *scrubCursor) error {
	if left == nil {
		return asowner.RemoveAll(path)
	}
	s := left.stores[0]
	text, err := json.Marshal(scrubPosition{s.group, s.upkeep.ScrubPosition()})
	if err != nil {
		return err
	}
	return files.ReplaceFile(path, text, 0o600)
}
