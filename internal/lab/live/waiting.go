package live

import (
	"context"
	"time"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// patience is how long a campaign waits for anything before that counts as a bug.
const patience = testbed.Patience

// sleep waits; false if ctx ended before.
func sleep(ctx context.Context, d time.Duration) bool { return launch.Sleep(ctx, d) }
