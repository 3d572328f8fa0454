package exec

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/loss"
)

// sessionLoss is what a keyspace has lost of its sessions. The later slots must run the requests that
// they ran before, so those sessions first get records that allow that. They end afterwards, because
// what they had executed is unknown, and no request may execute twice [I3].
type sessionLoss struct {
	clients map[auth.PublicKey]bool // that have lost a row
	hidden  bool                    // others may have too
}

const sessionKeyBytes = 1 + 32 + 16

// mendSessions replaces the lost rows of sessions in a keyspace's session part.
func mendSessions(k *loss.Keyspace) sessionLoss {
	lo, hi := []byte{rowSession}, []byte{rowClient + 1}
	l := sessionLoss{clients: map[auth.PublicKey]bool{}, hidden: k.Damage.Hides(lo, hi)}
	if !k.Damage.Touches(lo, hi) {
		return l
	}
	for _, r := range k.Damage.Between(lo, hi) {
		switch l.clients[auth.PublicKey(r.Key[1:])] = true; r.Key[0] {
		case rowSession:
			k.Rows.Set(r.Key, (&session{used: k.Time}).encode())
		case rowResult:
			stub := make([]byte, resultHead)
			stub[8] = uint8(message.TooOld)
			k.Rows.Set(r.Key, stub)
		}
	}
	k.Each([]byte{rowResult}, []byte{rowResult + 1}, func(key, _ []byte) {
		record := append([]byte{rowSession}, key[1:sessionKeyBytes]...)
		if _, ok := k.Rows.Get(record); !ok {
			k.Rows.Set(record, (&session{used: k.Time}).encode())
		}
	})
	counts := map[auth.PublicKey]int{}
	k.Each([]byte{rowSession}, []byte{rowSession + 1}, func(key, value []byte) {
		counts[auth.PublicKey(key[1:])]++
		k.Rows.Set(key, recounted(k, key, decodeSession(value)).encode())
	})
	for _, client := range sortedClients(counts) {
		q := &message.Request{Client: client}
		c := clientOf(k.Rows, q)
		c.sessions = counts[client]
		k.Rows.Set(clientKey(q), c.encode())
	}
	return l
}

// recounted returns a session's record, made to agree with its results.
func recounted(k *loss.Keyspace, key []byte, s session) *session {
	lo := append([]byte{rowResult}, key[1:]...)
	s.cached = 0
	k.Rows.Scan(lo, after(lo), func(key, value []byte) bool {
		number := binary.BigEndian.Uint64(key[sessionKeyBytes:])
		if s.top == 0 { // its record is new
			s.acked = number - 1
		}
		s.top, s.cached = max(s.top, number), s.cached+uint64(len(value)-resultHead)
		return true
	})
	return &s
}

func sortedClients[V int | bool](m map[auth.PublicKey]V) []auth.PublicKey {
	return slices.SortedFunc(maps.Keys(m), func(a, b auth.PublicKey) int { return bytes.Compare(a[:], b[:]) })
}

// end expires all sessions of the clients that have lost a row, and reports whether there may be any.
func (l sessionLoss) end(x *Executor, rows *scoped) bool {
	if l.hidden {
		rows.Scan([]byte{rowSession}, []byte{rowClient + 1}, func(key, _ []byte) bool {
			l.clients[auth.PublicKey(key[1:])] = true
			return true
		})
	}
	if s := x.Control(); l.hidden && s != nil {
		for _, c := range s.Policy.Clients {
			l.clients[c.Key] = true
		}
	}
	for _, client := range sortedClients(l.clients) {
		q := &message.Request{Client: client}
		c, lo := clientOf(rows, q), append([]byte{rowSession}, client[:]...)
		var records []lived
		rows.Scan(lo, after(lo), func(key, value []byte) bool {
			records = append(records, lived{key: bytes.Clone(key), cached: decodeSession(value).cached})
			return true
		})
		for _, r := range records {
			c.drop(rows, r.key, r.cached, x.state.Time)
		}
		c.floor = sessionFloor{top: max(c.floor.top, x.state.Time+futureBound)}
		rows.Set(clientKey(q), c.encode())
	}
	return len(l.clients) > 0
}
