package live

import (
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// patience is how long a campaign waits for anything before that counts as a bug.
const patience = testbed.Patience
