package servicetest

import (
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// NewRows returns empty rows in memory, on which a test can call a machine without a cluster.
// They are not safe for concurrent use.
func NewRows() machine.Rows { return storage.NewMemRows() }
