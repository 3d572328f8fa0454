package local

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/machine"
)

// recordBytes is what a session counts for in the budget of its key.
const recordBytes = 8 << 10

// teller writes only for "put". Its result of "get" is just too short to count in the budget of the sessions.
type teller struct{}

func (teller) Grows(op []byte) bool { return string(op) == "put" }
func (teller) Tells(op []byte) bool { return string(op) == "get" }

func (teller) Execute(rows machine.Rows, call machine.Call) []byte {
	switch string(call.Op) {
	case "put":
		rows.Set([]byte("row"), nil)
	case "get":
		return make([]byte, recordBytes-100)
	}
	return make([]byte, 20)
}

func (l *governed) resultRowBytes() (bytes int) {
	const partSessions, rowResult = 0, 2 // as package exec stores them
	l.State.Rows.Scan([]byte{engine.SpaceRows}, []byte{engine.SpaceRows + 1}, false, func(key []byte, length int, _ func() []byte) bool {
		if key[33] == partSessions && key[34] == rowResult {
			bytes += len(key) + length
		}
		return true
	})
	return bytes
}

func TestManySessionsDoNotFillADisk(t *testing.T) {
	const sessions = 60
	for name, x := range map[string]struct {
		ops     []string
		numbers uint64
	}{
		"short answers":   {[]string{"get"}, 1},
		"many operations": {slices.Repeat([]string{"delete"}, 300), 1},
		"many requests":   {[]string{"delete"}, 20},
	} {
		l := govern(exectest.New(t, teller{}))
		l.Sessions.Records, l.Sessions.Cached = 4, 32<<10
		for session := range byte(sessions) {
			l.Ask(l.Request(session, 1, "put"))
		}
		request := func(session byte, number, acked uint64, ops ...string) *message.Request {
			return l.Sign(message.Request{Session: exectest.SessionAt(l.Wall, session), Number: number, Acked: acked}, ops...)
		}
		before := l.resultRowBytes()
		for session := range byte(sessions) {
			for number := range x.numbers {
				if q := request(session, 2+number, 1, x.ops...); l.Growth(q) == NoGrowth {
					l.Ask(q)
				}
			}
		}
		if grown := l.resultRowBytes() - before; grown < int(l.Sessions.Cached/2) || grown > int(l.Sessions.Cached)+recordBytes {
			t.Errorf("%s: the results grow by %d bytes on a full disk", name, grown)
		}
		if l.Growth(request(0, 31, 30, "delete")) != NoGrowth || l.Growth(request(sessions, 1, 0, "delete")) != NoGrowth || l.Growth(request(0, 31, 1)) != Withdrawal {
			t.Errorf("%s: the key can no longer delete, or withdraw a request", name)
		}
		for session := range byte(sessions) {
			l.Ask(request(session, 31, 30, "delete"))
		}
		if l.Growth(request(0, 33, 31, x.ops...)) != NoGrowth {
			t.Errorf("%s: acknowledged results still count", name)
		}
	}
}
