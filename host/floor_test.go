package host

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

func TestSessionFloorOnlyGrows(t *testing.T) {
	const times, step = 200, minGap / 2
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		var f sessionFloor
		var over [times]bool
		for range 60 {
			opened := random.Int64N(times)
			over[opened] = true
			f.cover(opened*step, random.Int64N(times)*step, true)
			for time, was := range over {
				if over[time] = f.covers(int64(time) * step); was && !over[time] || len(f.gaps) > maxGaps {
					t.Fatalf("seed %d: time %d is open again, or there are too many gaps: %+v", seed, time, f)
				}
			}
		}
	}
}

func TestSessionsOpenAfterManyEndedWhileClocksWereAhead(t *testing.T) {
	const jump = 24 * 3_600_000
	l := newLone(t)
	l.limits.Records = 8
	l.open(false)
	var old []*wire.Frame
	open := func(count int, pause int64) {
		t.Helper()
		for range count {
			l.wall += pause
			old = append(old, l.request(1, 1, 0, "x"))
			if p := l.ask(old[len(old)-1]); p.Status != pbft.Done {
				t.Fatalf("session %d: %v", len(old), p.Status)
			}
		}
	}
	open(3, 1)
	l.wall += jump
	open(32, 1000)
	l.wall -= jump

	first := l.request(2, 1, 0, "x")
	second := l.request(2, 2, 0, "x")
	if p := l.ask(first); p.Status != pbft.Done {
		t.Fatalf("a session after the jump: %v", p.Status)
	}
	open(3, 1)
	if p := l.ask(second); p.Status != pbft.Done {
		t.Fatalf("sessions of the jump have pushed out a new one: %v", p.Status)
	}
	open(40, 1)

	for round, wall := range []int64{l.wall, l.wall + jump} {
		l.wall = wall
		for _, f := range old {
			l.ask(f)
		}
		l.wall += 60_000
		l.done(l.request(3, 1, 0, "x"), strings.Repeat("x", len(old)+3+round)) // none has executed twice [I3]
	}
}
