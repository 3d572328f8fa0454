package cli

import (
	"io"
	"log/slog"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/internal/base/spool"
)

// logFlags configure the log of a node or gateway.
type logFlags struct{ level, format string }

func (l *logFlags) bind(f *pflag.FlagSet) {
	f.StringVar(&l.level, "log-level", "info", "least `severity` logged: debug, info, warn or error")
	f.StringVar(&l.format, "log-format", "text", "log `format`: text or json")
}

func (l *logFlags) logger(w io.Writer, level slog.Level) *slog.Logger {
	o := &slog.HandlerOptions{Level: level}
	if l.format == "json" {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}

// openLog returns a log on standard error that never blocks. Call flush before exiting.
func (a *app) openLog(l logFlags) (log *slog.Logger, flush func(), err error) {
	switch l.format = strings.ToLower(l.format); l.format {
	case "text":
	case "json":
		a.format = "json" // a fatal error goes to the same stream
	default:
		return nil, nil, usage("choose text or json", "unknown --log-format %q", l.format)
	}
	var level slog.Level
	if err := level.UnmarshalText([]byte(l.level)); err != nil {
		return nil, nil, usage("choose debug, info, warn or error", "unknown --log-level %q", l.level)
	}
	lines := spool.New(a.err, l.logger(a.err, slog.LevelWarn))
	return l.logger(lines, level), lines.Flush, nil
}
