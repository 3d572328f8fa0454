package salvage

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// EpochAfter returns the epoch of the slots that follow one, or nil if it is older than those that were read.
func (l *Logs) EpochAfter(slot message.Seq) *directory.Epoch {
	for _, e := range slices.Backward(l.epochs) {
		if e.Config.Base.Seq <= slot {
			return e.Epoch
		}
	}
	return nil
}

// ContinueMended is Continue for the state r of a Mending, which is in the EpochAfter its slot. It
// reports whether trusted members have signed all the slots that it has executed.
func (l *Logs) ContinueMended(m *host.Mending, r *host.Remains) (trusted bool, err error) {
	first, _ := r.Epoch()
	trusted = true
	for i, e := range l.epochs[first-l.epochs[0].Config.Epoch:] {
		from := r.Executed()
		if closed := r.Over() && from == e.Config.Base.Seq; i > 0 && !closed {
			break
		}
		if err := m.Continue(*e.Epoch, e.logs); err != nil {
			return false, err
		}
		trusted = trusted && (r.Executed() == from || l.Trusts(e.Members))
	}
	return trusted, nil
}
