package directory

import (
	"cmp"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// Names of the settings of growing tables, which protocol 2 does not have.
const (
	ShardBytesName = "shard-bytes"
	HistoryName    = "table-history"
)

const (
	minShardBytes     = 4 << 10
	defaultShardBytes = 8 << 30
	maxShardBytes     = 1 << 50

	minHistory     = 1000 // ms
	defaultHistory = 3_600_000
	maxHistory     = 87_600 * 3_600_000
	allHistory     = -1
)

// shardSettings are the part of the policy about growing tables. 0 means the default.
type shardSettings struct {
	shardBytes int64
	history    int64 // ms, or allHistory
}

func (s *shardSettings) codeShards(c *codec.Coder) {
	codec.Numbers(c, &s.shardBytes, &s.history)
	c.Require(s.shardBytes == 0 || s.shardBytes >= minShardBytes && s.shardBytes <= maxShardBytes)
	c.Require(s.history == 0 || s.history == allHistory || s.history >= minHistory && s.history <= maxHistory)
}

func (s *shardSettings) sizeSetting() numericSetting {
	return numericSetting{ShardBytesName, "size above which a shard of a table splits", &s.shardBytes, sizeUnits, minShardBytes, maxShardBytes}
}

func (s *shardSettings) historySetting() numericSetting {
	return numericSetting{HistoryName, "how long tables keep old revisions before they compact them; 0 for ever", &s.history, timeUnits, minHistory, maxHistory}
}

func (s *shardSettings) setHistory(value string) error {
	if value == "0" || value == "0s" {
		s.history = allHistory
	} else if err := s.historySetting().set(value); err != nil {
		return fmt.Errorf("%w; 0 keeps all history", err)
	}
	return nil
}

func (s *shardSettings) listShards() []Setting {
	size, history := s.sizeSetting(), s.historySetting()
	return []Setting{{size.name, size.format(cmp.Or(s.shardBytes, defaultShardBytes)), size.help}, {history.name, history.format(s.History()), history.help}}
}

// History returns for how many milliseconds shards keep their history; 0 means for ever.
func (s *shardSettings) History() int64 { return max(0, cmp.Or(s.history, defaultHistory)) }

// ShardLimit returns the bytes above which a shard splits. It leaves a shard half of its quota
// to go on taking writes until then.
func (p *Policy) ShardLimit() int64 {
	limit := cmp.Or(p.shardBytes, defaultShardBytes)
	if quota := p.Settings.QuotaBytes; quota > 0 {
		limit = min(limit, max(quota/2, minShardBytes))
	}
	return limit
}

// SplitFloor returns the least bytes, and the least load, for which a shard splits for the sake of balance.
func (p *Policy) SplitFloor() Usage {
	floor := p.Floor()
	return Usage{floor.Bytes, floor.Load * 5 / 2}
}
