package live

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
)

// reporter prints the progress and the figures of a campaign.
type reporter struct {
	out, progress io.Writer
	began         time.Time
}

func newReporter(cmd *cobra.Command) reporter {
	return reporter{cmd.OutOrStdout(), cmd.ErrOrStderr(), time.Now()}
}

func (r reporter) logf(format string, args ...any) {
	_, _ = fmt.Fprintf(r.progress, "%s (%4.0f s) %s\n", logTime(time.Now()), time.Since(r.began).Seconds(), fmt.Sprintf(format, args...)) // only progress
}

// printf prints a line of figures.
func (r reporter) printf(format string, args ...any) error {
	_, err := fmt.Fprintf(r.out, format+" load_average=%.1f\n", append(args, loadAverage())...)
	return err
}
