package directory

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// Settings are the cluster parameters that operators can change. Times are in milliseconds.
type Settings struct {
	ViewTimeout   int64
	TxnOps        int64
	RequestBytes  int64
	QuotaBytes    int64 // 0: none
	Rebalance     int64 // 1: the planner may create groups and move keyspaces
	Tolerance     int64 // percent above the mean load
	ProbeInterval int64
	EvictAfter    int64
	PageBytes     int64
	PreferredZone string
}

// DefaultSettings returns the settings of a cluster whose genesis names none.
func DefaultSettings() Settings {
	return Settings{ViewTimeout: 500, TxnOps: 128, RequestBytes: message.MaxOperation, Rebalance: 1, Tolerance: 10,
		ProbeInterval: 10_000, EvictAfter: 30 * 60_000, PageBytes: MaxPageBytes}
}

// MaxPageBytes bounds one page of a move.
const MaxPageBytes = 1 << 20

// Code implements codec.Value.
func (s *Settings) Code(c *codec.Coder) {
	for _, p := range s.numeric() {
		codec.Numbers(c, p.value)
	}
	c.Text(&s.PreferredZone)
}

// Limits returns the part that machines see.
func (s *Settings) Limits() machine.Limits {
	return machine.Limits{TxnOps: int(s.TxnOps), OperationBytes: int(s.RequestBytes), QuotaBytes: s.QuotaBytes}
}

// unit is a suffix of a number. Lists of units are descending.
type unit struct {
	suffix string
	factor int64
}

var (
	timeUnits    = []unit{{"h", 3_600_000}, {"m", 60_000}, {"s", 1000}, {"ms", 1}}
	sizeUnits    = []unit{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"GB", 1e9}, {"MiB", 1 << 20}, {"MB", 1e6}, {"KiB", 1 << 10}, {"kB", 1e3}, {"", 1}}
	percentUnits = []unit{{"%", 1}, {"", 1}}
	countUnits   = []unit{{"", 1}}
	switchNames  = []string{"off", "on"}
)

type numericSetting struct {
	name, help string
	value      *int64
	units      []unit // nil: on or off
	min, max   int64
}

func (s *Settings) numeric() []numericSetting {
	return []numericSetting{
		{"view-timeout", "how long a request may wait before the primary is replaced", &s.ViewTimeout, timeUnits, 100, 30_000},
		{maxTxnOps, "operations in one transaction", &s.TxnOps, countUnits, 1, 16_384},
		{maxRequestBytes, "size of one operation", &s.RequestBytes, sizeUnits, 1 << 10, 3200 << 10},
		{"keyspace-quota", "bytes that one keyspace may store; 0 for no quota", &s.QuotaBytes, sizeUnits, 0, 1 << 50},
		{"rebalance", "whether keyspaces spread over all nodes automatically", &s.Rebalance, nil, 0, 1},
		{"balance-tolerance", "load above the mean at which rebalancing starts", &s.Tolerance, percentUnits, 1, 1000},
		{"probe-interval", "time between two probes of a node", &s.ProbeInterval, timeUnits, 100, 3_600_000},
		{"evict-after", "how long a node may be down, or take to copy a group, before it is replaced", &s.EvictAfter, timeUnits, 1000, 8760 * 3_600_000},
		{"move-page-bytes", "largest size of the pages in which keyspaces move", &s.PageBytes, sizeUnits, 256, MaxPageBytes},
	}
}

func (p numericSetting) format(v int64) string {
	if p.units == nil {
		return switchNames[v]
	}
	for _, u := range p.units {
		if v != 0 && v%u.factor == 0 {
			return strconv.FormatInt(v/u.factor, 10) + u.suffix
		}
	}
	return "0"
}

func (p numericSetting) set(text string) error {
	if p.units == nil {
		v := slices.Index(switchNames, text)
		if v < 0 {
			return fmt.Errorf("%s must be on or off, not %q", p.name, text)
		}
		*p.value = int64(v)
		return nil
	}
	for _, u := range p.units {
		digits, ok := strings.CutSuffix(text, u.suffix)
		if n, err := strconv.ParseInt(digits, 10, 64); ok && err == nil && n >= 0 && n <= p.max/u.factor && n*u.factor >= p.min {
			*p.value = n * u.factor
			return nil
		}
	}
	err := fmt.Errorf("%s must be a whole number from %s to %s, not %q", p.name, p.format(p.min), p.format(p.max), text)
	if slices.Equal(p.units, timeUnits) {
		return DurationError{err}
	}
	return err
}

// DurationError refuses the value of a setting that takes a duration. Its text is a replicated
// result, so it is up to the caller to name the units.
type DurationError struct{ error }

const (
	maxTxnOps       = "max-txn-ops"
	maxRequestBytes = "max-request-bytes"
	preferredZone   = "preferred-zone"
)

// Set changes one setting from its text form, such as "2s" or "64MiB".
func (s *Settings) Set(name, value string) error { return s.set(name, value) }

// set takes the names of later settings, for its error.
func (s *Settings) set(name, value string, later ...string) error {
	if name == preferredZone {
		s.PreferredZone = value
		return nil
	}
	var names []string
	for _, p := range s.numeric() {
		if p.name == name {
			return p.set(value)
		}
		names = append(names, p.name)
	}
	return fmt.Errorf("unknown setting %q; the settings are %s and %s", name, strings.Join(append(names, later...), ", "), preferredZone)
}

// Setting is one parameter in text form.
type Setting struct{ Name, Value, Help string }

// List returns every setting, with values that Set accepts.
func (s *Settings) List() (list []Setting) {
	for _, p := range s.numeric() {
		list = append(list, Setting{p.name, p.format(*p.value), p.help})
	}
	return append(list, Setting{preferredZone, s.PreferredZone, "zone in which primaries should run; empty for any"})
}
