package live

import "regexp"

// Series of a node's metrics.
var (
	framesSent   = regexp.MustCompile(`^tagma_frames_sent_total`)
	viewsLeft    = regexp.MustCompile(`^tagma_events_total.*kind="left"`)
	viewTimeouts = regexp.MustCompile(`^tagma_events_total.*kind="left".*timed out`)
)
