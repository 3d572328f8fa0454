package conn

import (
	"strconv"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestWrongNamesDisplaceOnlyEachOther(t *testing.T) {
	r := testLoop(t).r
	use := func(name string) *Keyspace {
		s := r.Bind(Binding{Keyspace: name})
		s.locate(t.Context())
		r.round()
		return s
	}
	finish := func(s *Keyspace) {
		s.loop.held, s.loop.busy = nil, false
		r.round()
	}
	waiting, withData, frequent := use("waiting"), use("with data"), use("frequent")
	waiting.hand(&Call{Op: []byte("op"), deadline: message.Ticks(time.Hour / Tick), done: make(chan Outcome, 1)}) // no node answers it
	withData.Fresh.Saw(EmptyRevision + 1)
	finish(withData)
	finish(frequent)
	for i := range 3 * maxEmptySessions {
		frequent.used = time.Now()
		s := use(strconv.Itoa(i))
		s.Fresh.Saw(EmptyRevision)
		finish(s)
	}
	const most = maxEmptySessions + minTrimInterval + 8
	if len(r.keyspaces) > most || len(r.loops) > most || len(r.floors.byName) > most {
		t.Errorf("the router keeps %d keyspaces, %d loops and %d floors", len(r.keyspaces), len(r.loops), len(r.floors.byName))
	}
	for _, s := range []*Keyspace{waiting, withData, frequent} {
		if r.Bind(Binding{Keyspace: string(s.Name)}) != s || !s.loop.listed {
			t.Errorf("the session of keyspace %q was dropped", s.Name)
		}
	}
}

func TestSessionsWithDataAreBoundedToo(t *testing.T) {
	r := testLoop(t).r
	oldest := r.Bind(Binding{Keyspace: "oldest"})
	oldest.Fresh.Saw(7)
	for i := range 2 * maxSessions {
		r.Bind(Binding{Keyspace: strconv.Itoa(i)}).Fresh.Saw(EmptyRevision + 1)
		r.enlist()
	}
	if len(r.keyspaces) > maxSessions+maxSessions/4 {
		t.Errorf("the router keeps %d keyspaces", len(r.keyspaces))
	}
	if again := r.Bind(Binding{Keyspace: "oldest"}); again == oldest || again.Fresh.isEmpty() {
		t.Error("the oldest session was kept, or has taken its floor with it")
	}
}
