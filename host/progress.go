package host

import (
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/pbft"
)

// copyMeter measures the rate of the transfers that lead to one state.
type copyMeter struct {
	into       *engine.Import // the newest; nil before the first head
	began      pbft.Ticks
	firstBytes uint64 // that an earlier process had fetched
}

func (m *copyMeter) follow(into *engine.Import, now pbft.Ticks) {
	if into == nil {
		return
	}
	if m.into == nil {
		m.began = now
		m.firstBytes, _ = into.Progress()
	}
	m.into = into
}

// Copy returns the progress of the state transfer.
func (p Plane) Copy() control.Copy { return p.h.stateSync.progress() }

func (s *stateSync) progress() (c control.Copy) {
	const second = 100 // ticks
	m := &s.meter
	if m.into == nil {
		return c
	}
	c.Bytes, c.TotalBytes = m.into.Progress()
	if took := s.at.now - m.began; took >= second && c.Bytes > m.firstBytes {
		c.BytesPerSecond = (c.Bytes - m.firstBytes) * second / uint64(took)
	}
	return c
}
