package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/kv"
)

// autoCompaction holds etcd's two flags for compacting history automatically.
type autoCompaction struct {
	mode      string
	retention retention
}

// retention is a duration, or a bare number whose unit depends on the mode.
type retention struct {
	number int64
	period time.Duration
}

// Type implements pflag.Value.
func (*retention) Type() string { return "duration" }

// String implements pflag.Value.
func (r *retention) String() string {
	if r.period != 0 {
		return r.period.String()
	}
	return strconv.FormatInt(r.number, 10)
}

// Set implements pflag.Value.
func (r *retention) Set(text string) error {
	if number, err := strconv.ParseInt(text, 10, 64); err == nil && number >= 0 {
		*r = retention{number: number}
	} else if period, err := time.ParseDuration(text); err == nil {
		*r = retention{period: period}
	} else {
		return errors.New("write a duration such as 30m, or a whole number of hours or revisions")
	}
	return nil
}

func (a *autoCompaction) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&a.mode, "auto-compaction-mode", "periodic", "`mode` of the retention: periodic (by age) or revision (by count)")
	cmd.Flags().Var(&a.retention, "auto-compaction-retention", "history to keep, e.g. 30m; a bare number is hours, or revisions in revision mode (0 keeps all)")
}

// resolve checks the flags. Afterwards a number that remains counts revisions.
func (a *autoCompaction) resolve() error {
	const next = "use a duration such as 24h, or omit the flag to keep all history"
	a.mode = strings.ToLower(a.mode)
	switch r := &a.retention; {
	case a.mode == "revision" && r.period != 0:
		return usage("give a number of revisions, such as 10000", "--auto-compaction-retention %v is a duration, but the mode is revision", r)
	case a.mode == "revision":
	case a.mode != "periodic":
		return usage("use periodic or revision", "--auto-compaction-mode %q is unknown", a.mode)
	case r.number >= int64(math.MaxInt64/time.Hour):
		return usage(next, "--auto-compaction-retention of %v hours is too long", r)
	case r.number > 0:
		*r = retention{period: time.Duration(r.number) * time.Hour}
	case r.period != 0 && r.period < time.Second:
		return usage(next, "--auto-compaction-retention %v is too short", r)
	}
	return nil
}

// run compacts until ctx ends, if the flags ask for it.
func (a *autoCompaction) run(ctx context.Context, c *client.Client, report func(error)) {
	if r := a.retention; r.period > 0 {
		gateway.Forget(ctx, c, r.period, report)
	} else if r.number > 0 {
		gateway.KeepRevisions(ctx, c, r.number, report)
	}
}

// logCompaction reports why a keyspace was not compacted.
func logCompaction(log *slog.Logger, keyspace string, err error) {
	if errors.Is(err, kv.CodePermanent) {
		log.Info("auto-compaction leaves out a permanent keyspace", "keyspace", keyspace)
		return
	}
	if errors.Is(err, kv.CodeNotLoggedIn) {
		err = fmt.Errorf("%w; if logins expire, use a client key with the delegate right, which needs none", err)
	}
	log.Error("auto-compaction failed: "+err.Error(), "keyspace", keyspace)
}
