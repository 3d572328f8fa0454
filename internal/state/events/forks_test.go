package events

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// state is a keyspace at one version. Its number is that of the step that last wrote, so no two histories share it.
type state struct {
	version uint64
	number  int
	event   bool // the version is the position of an event
}

// forkingBoard is a board whose cluster is often restored from a backup.
type forkingBoard struct {
	*board
	history []state // ascending; it begins with the empty keyspace
}

func (b forkingBoard) backUp() forkingBoard {
	saved := *b.board
	saved.Rows = storage.NewMemRows()
	b.Rows.Scan(nil, nil, func(key, value []byte) bool { saved.Set(bytes.Clone(key), bytes.Clone(value)); return true })
	return forkingBoard{&saved, slices.Clone(b.history)}
}

func (b *forkingBoard) present() state { return b.history[len(b.history)-1] }

func (b *forkingBoard) note(number int, event bool) {
	if version := bulletin.Log.Version(b); version != b.present().version {
		b.history = append(b.history, state{version, number, event})
	}
}

func (b *forkingBoard) deleteKeyspace() {
	key, tombstone := bulletin.Log.Tombstone(b)
	if b.Rows = storage.NewMemRows(); key != nil {
		b.Set(key, tombstone)
	}
}

// step does something random, and returns the board that goes on.
func (b forkingBoard) step(random *rand.Rand, number int, backup forkingBoard) forkingBoard {
	now := 1_800_000_000_000 + 1000*int64(number)
	b.call.Time = now
	switch n := random.IntN(20); {
	case n < 9:
		b.post("a", 1, 0)
		b.note(number, true)
	case n < 11:
		bulletin.Machine{}.Execute(b, b.with(bulletin.Op{Verb: bulletin.Compact, N: uint8(random.IntN(8))}.Encode()))
		b.note(number, false)
	case n < 12:
		b.deleteKeyspace()
		b.note(-number, false)
	case n < 13:
		b.deleteKeyspace()
		backup.Rows.Scan(nil, nil, func(key, value []byte) bool { bulletin.Log.RestoreRow(b, key, value); return true })
		bulletin.Log.FinishRestore(b, b.call)
		b.note(-number, false)
	default:
		if n < 15 {
			b = backup.backUp()
		} else if n < 16 { // the keyspace is lost
			b = forkingBoard{newBoard(b.T), []state{{}}}
		}
		bump := machine.Bump{To: machine.BumpTarget(now), Compact: random.IntN(8) == 0}
		bulletin.Log.Bump(b, bump)
		b.call.Floor = bump.To
		b.note(b.present().number, false)
	}
	return b
}

// resume reports whether a follower that has seen a state can go on, and requires that it then gets the rest of that very history.
func (b forkingBoard) resume(seen state) bool {
	a := b.ask(seen.version+1, MaxPosition)
	if a.Status != OK {
		if seen.version <= b.present().version && b.subscribes(seen.version+1) || b.ask(a.Through+1, 0).Status != OK {
			b.Fatalf("a follower at %+v gets %+v, but can subscribe, or cannot go on after that", seen, a)
		}
		return false
	}
	at := slices.Index(b.history, seen)
	if at < 0 || slices.ContainsFunc(b.history[at+1:], func(s state) bool { return s.number < 0 && s.number != seen.number }) {
		b.Fatalf("a follower at %+v goes on in the history %+v", seen, b.history)
	}
	want := slices.DeleteFunc(slices.Clone(b.history[at+1:]), func(s state) bool { return !s.event })
	if !slices.EqualFunc(want, a.Events, func(s state, e machine.Event) bool { return s.version == e.Position }) {
		b.Fatalf("a follower at %+v gets %+v, want %+v", seen, a.Events, want)
	}
	return true
}

func TestNoFollowerContinuesAReplacedHistory(t *testing.T) {
	outcomes := map[bool]int{}
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 0))
		b := forkingBoard{newBoard(t), []state{{}}}
		backups, followers := []forkingBoard{b.backUp()}, []state{{}}
		for number := 1; number <= 40; number++ {
			b = b.step(random, number, backups[random.IntN(len(backups))])
			backups, followers = append(backups, b.backUp()), append(followers, b.present())
			for _, seen := range followers {
				outcomes[b.resume(seen)]++
			}
		}
	}
	if outcomes[true] < 5000 || outcomes[false] < 5000 {
		t.Errorf("followers that go on, or not: %v", outcomes)
	}
}
