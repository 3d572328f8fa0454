package reads

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
)

// One search for locks reads at most so much, because it stops the node's loop.
const (
	searchedLedgers = 256
	searchedRecords = 2048
	ledgerRecords   = 64 // that hold locks, in one keyspace
)

// Locks returns what the oldest transactions of each keyspace wait for, oldest first and
// without AwaitedGroup. now is the local clock.
func (s *Server) Locks(now int64) (locks []control.Lock) {
	locks, _ = s.searchLocks(now)
	return locks
}

func (s *Server) searchLocks(now int64) (locks []control.Lock, cost int) {
	if s.x.Position().Partial {
		return nil, 0
	}
	ledgers, records, places := 0, 0, map[[2]string]int{} // in locks, by both keyspaces
	next := s.x.NextOpenLedger
	for l := next(""); l != nil && ledgers < searchedLedgers && records < searchedRecords; l = next(l.Keyspace) {
		if ledgers++; !l.Locked() {
			continue
		}
		locked := 0
		for p := range l.Pending {
			if records++; locked == ledgerRecords || records > searchedRecords {
				break
			} else if !p.Locked {
				continue
			}
			locked++
			for _, n := range p.Notices {
				at, known := places[[2]string{n.From, n.To}]
				if !known {
					at, locks = len(locks), append(locks, control.Lock{Keyspace: n.From, Awaited: n.To})
					places[[2]string{n.From, n.To}] = at
				}
				locks[at].AgeMillis = max(locks[at].AgeMillis, now-p.Since)
			}
		}
	}
	slices.SortStableFunc(locks, func(a, b control.Lock) int { return cmp.Compare(b.AgeMillis, a.AgeMillis) })
	return locks, exec.SeekCost*(1+2*ledgers) + 4*records
}

// ListLocks is Locks for an operator or a client, within the budget for unordered reads. It names
// only keyspaces that the asker may read. owner gives a keyspace's group.
func (s *Server) ListLocks(asker auth.PublicKey, now int64, owner func(keyspace []byte) uint64) (
	list []control.Lock, busy bool) {
	state := s.x.Control()
	if state == nil {
		return nil, false
	}
	client, operator := state.Policy.Client(asker), slices.Contains(state.Policy.Operators, asker)
	if client == nil && !operator || s.left < 0 {
		return nil, s.left < 0
	}
	visible := func(keyspace string) bool { return operator || client.May([]byte(keyspace), 0) }
	locks, cost := s.searchLocks(now)
	s.chargeQuery(asker, cost)
	for _, l := range locks {
		if len(list) < control.MaxLocks && visible(l.Keyspace) {
			if l.AwaitedGroup = owner([]byte(l.Awaited)); !visible(l.Awaited) {
				l.Awaited = ""
			}
			list = append(list, l)
		}
	}
	return list, false
}
