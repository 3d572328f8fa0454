package host

import (
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// differsAt is counter except for one operation.
type differsAt string

func (d differsAt) Execute(rows machine.Rows, call machine.Call) []byte {
	if string(call.Op) == string(d) {
		rows.Set([]byte("other"), call.Op)
	}
	return counter{}.Execute(rows, call)
}

func TestReplayComparesSignedRoots(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	s.run(300)
	s.put("b")
	s.replace(1, 11, s.client)
	s.put("c")
	s.run(300)
	rec := Recovery{Boot: 1, Next: 1, Records: func(yield func([]byte) error) (err error) {
		for _, record := range s.all[0].log.records {
			err = errors.Join(err, yield(record))
		}
		return err
	}}
	for _, wrong := range []differsAt{"a", "b", "c"} {
		o := Options{Config: s.cfg, Verifier: auth.Ed25519{}, Machine: wrong, Store: storage.NewMemRows(), Sessions: DefaultSessions(),
			Rules: placement.Rules{Operators: []auth.PublicKey{s.client.Public()}}, Allowed: func(auth.PublicKey) bool { return true }}
		if _, err := OpenRemains(o, rec); !errors.Is(err, ErrRootMismatch) {
			t.Errorf("recovery with a machine that differs at %s: %v", wrong, err)
		}
		o.Store = storage.NewMemRows()
		if _, _, err := OpenCertified(o, rec); !errors.Is(err, ErrRootMismatch) {
			t.Errorf("backup with a machine that differs at %s: %v", wrong, err)
		}
		o.Store = storage.NewMemRows()
		if _, err := Replay(o, rec); !errors.Is(err, ErrRootMismatch) {
			t.Errorf("start with a machine that differs at %s: %v", wrong, err)
		}
		o.Machine = counter{}
		if verified, err := Replay(o, rec); err != nil || verified == 0 || o.Store.Applied() != s.all[0].rows.Applied() {
			t.Errorf("the right machine after %s: %d slots verified, rows at %d: %v", wrong, verified, o.Store.Applied(), err)
		}
		ops, results := "", 0
		SampleResults(o.Store, func([]byte) { results++ })
		if err := SampleCalls(o, rec, func(c machine.Call) { ops += string(c.Op) }); err != nil || ops != "abc" || results == 0 {
			t.Errorf("sampled operations %q and %d results: %v", ops, results, err)
		}
	}
}

// laterCounter has dropped the version under which the squad executes.
type laterCounter struct{}

func (laterCounter) MachineVersions() (oldest, newest int) { return 2, 3 }
func (laterCounter) Bump(machine.Rows, machine.Bump)       {}

func (laterCounter) Execute(machine.Rows, machine.Call) []byte {
	panic("the machine is called under a version that it lacks")
}

func TestOfflineWorkNeedsTheVersionOfTheState(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	records := s.all[0].log.records
	o := Options{Config: s.cfg, Verifier: auth.Ed25519{}, Machine: laterCounter{}, Store: storage.NewMemRows(), Sessions: DefaultSessions(),
		Allowed: func(auth.PublicKey) bool { return true }}
	_, replay := OpenRemains(o, Recovery{Boot: 1, Next: 1, Records: func(yield func([]byte) error) (err error) {
		for _, record := range records {
			err = errors.Join(err, yield(record))
		}
		return err
	}})
	bump := s.all[0].remains(len(records)).Plane().Bump(laterCounter{}, machine.Bump{By: 1}, protocol.Oldest)
	if !errors.Is(replay, protocol.ErrOtherVersion) || !errors.Is(bump, protocol.ErrOtherVersion) {
		t.Errorf("the replay returns %v, and the jump %v", replay, bump)
	}
}

// recorded notes the operations that a machine executes.
type recorded struct {
	machine.Machine
	ops string
}

func (r *recorded) Execute(rows machine.Rows, call machine.Call) []byte {
	r.ops += string(call.Op)
	return r.Machine.Execute(rows, call)
}

// Later slots would run on a wrong state, and their mismatches would hide the first.
func TestReplayStopsAtTheFirstMismatch(t *testing.T) {
	s := certifiedSquad(t, "a")
	s.put("b")
	log := slices.DeleteFunc(s.all[0].log.records, func(record []byte) bool { _, ok := flushMark(record); return ok })
	o, m := s.offline(storage.NewMemRows()), &recorded{Machine: differsAt("a")}
	o.Machine = m
	r, err := OpenRemains(o, recoveryOf(log...))
	if r.Close(); !errors.Is(err, ErrRootMismatch) || m.ops != "a" {
		t.Errorf("it has executed %q, and returns %v", m.ops, err)
	}
}
