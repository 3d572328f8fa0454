package host

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
)

func recoveryOf(records ...[]byte) Recovery {
	return Recovery{Boot: 1, Next: uint64(len(records) + 1), Records: func(yield func([]byte) error) error {
		for _, record := range records {
			if err := yield(record); err != nil {
				return err
			}
		}
		return nil
	}}
}

// offline returns the options with which a tool reads a store of the group.
func (s *squad) offline(store Store) Options {
	return Options{Config: s.cfg, Verifier: auth.Ed25519{}, Machine: counter{}, Store: store, Sessions: DefaultSessions(),
		Allowed: func(k auth.PublicKey) bool { return k == s.client.Public() }}
}

// certifiedSquad returns a group that has executed an operation, and has certified and saved the state after it.
func certifiedSquad(t *testing.T, op string) *squad {
	s := newSquad(t)
	s.put(op)
	for s.all[0].rows.Applied() == 0 && s.now < 10_000 {
		s.run(50)
	}
	return s
}

func TestStartRefusesAForeignStoreAndAnInvalidEpoch(t *testing.T) {
	s := certifiedSquad(t, "a")
	s.cfg.Group++
	if _, err := s.all[0].open(true, nil); err == nil || !strings.Contains(err.Error(), "belongs to another group") {
		t.Errorf("with the store of another group: %v", err)
	}
	s.cfg.Group--
	s.replace(1, 11, s.client)
	m := s.all[2]
	e := *m.host.epochs.present()
	e.closing.Next = e.closing.Next[:len(e.closing.Next)-1]
	m.log.Append(e.record())
	if _, err := m.open(true, nil); !errors.Is(err, wire.ErrMalformed) {
		t.Errorf("with an epoch whose members do not decode: %v", err)
	}
}

// A backup must be of exactly the state that its certificate names.
func TestOpenCertifiedNeedsACertificateAndItsState(t *testing.T) {
	const recStable = 8
	s := certifiedSquad(t, "a")
	isStable := func(record []byte) bool { return record[0] == recStable }
	log := slices.DeleteFunc(s.all[0].log.records, func(record []byte) bool { _, ok := flushMark(record); return ok })
	for name, x := range map[string]struct {
		records [][]byte
		want    error
	}{
		"the whole log":       {log, nil},
		"no certificate":      {slices.DeleteFunc(slices.Clone(log), isStable), ErrNoCertificate},
		"no slots to lead to": {[][]byte{log[slices.IndexFunc(log, isStable)]}, ErrNoState},
	} {
		r, _, err := OpenCertified(s.offline(storage.NewMemRows()), recoveryOf(x.records...))
		if r.Close(); !errors.Is(err, x.want) {
			t.Errorf("%s: got %v, want %v", name, err, x.want)
		}
	}
}

func TestUnfinishedTransferFoundsNoCluster(t *testing.T) {
	s := certifiedSquad(t, "a")
	m := s.all[0]
	m.host.state.lost()
	r, err := OpenRemains(s.offline(m.rows), recoveryOf(m.log.records...))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := r.Complete([]*Remains{r}); !errors.Is(err, ErrNoState) {
		t.Errorf("Complete returns %v", err)
	}
	if base, err := r.Seal(); !errors.Is(err, ErrNoState) {
		t.Errorf("Seal returns slot %d and %v", base.Seq, err)
	}
}

func TestInvalidParkedStateIsNotUsed(t *testing.T) {
	s := newSquad(t)
	for name, x := range map[string]struct {
		record []byte
		want   error
	}{
		"a later slot":    {(&exec.Record{Seq: 5}).Encode(), nil},
		"a malformed one": {[]byte{1}, wire.ErrMalformed},
		"no later slot":   {(&exec.Record{}).Encode(), engine.ErrMismatch},
		"a partial state": {(&exec.Record{Seq: 5, Partial: true}).Encode(), engine.ErrMismatch},
	} {
		store := storage.NewMemRows()
		rows, err := engine.Open(engine.Options{Store: store, Group: s.cfg.Group})
		if err != nil {
			t.Fatal(err)
		}
		rows.Park(5, x.record)
		r, err := OpenRemains(s.offline(store), recoveryOf())
		if !errors.Is(err, x.want) || (r.Executed() == 5) != (x.want == nil) {
			t.Errorf("%s: got slot %d and %v", name, r.Executed(), err)
		}
		r.Close()
	}
}

func TestCombineNeedsTheStateThatTheLogHasSigned(t *testing.T) {
	s, other := certifiedSquad(t, "a"), certifiedSquad(t, "b")
	for name, x := range map[string]struct {
		store Store
		want  error
	}{
		"the replica's store": {s.all[0].rows, nil},
		"an empty store":      {storage.NewMemRows(), ErrNoState},
		"another state":       {other.all[0].rows, ErrNoState},
	} {
		if err := Combine(s.offline(x.store), recoveryOf(s.all[0].log.records...), []Store{s.all[1].rows}); !errors.Is(err, x.want) {
			t.Errorf("%s: got %v, want %v", name, err, x.want)
		}
	}
}

// A node of a cluster may leave a group and return to it with the same key.
func TestReplacedMemberVotesAgainWhenItHasASeat(t *testing.T) {
	g := directorytest.NewGroup(wire.Digest{1}, 0)
	s := &squad{t: t, cfg: g.Epoch.Config, client: seeded(100), wall: 1_000_000_000}
	m := s.add(0)
	m.signer = directorytest.Signer(1)
	m.start(true, nil)
	hear := func(from int, e *message.Epochs) {
		m.round(func() { m.host.Receive(Source{Replica: from}, e.Frame(m.host.cfg)) })
		m.round(nil)
	}
	g.Replace(1, directorytest.Signer(9))
	hear(0, &message.Epochs{Closings: g.Epoch.Chain})
	hear(0, &message.Epochs{First: 1})
	if hear(2, &message.Epochs{First: 1}); m.host.Halted() != message.ReasonReplaced {
		t.Fatalf("the replaced member: %v", m.host.Halted())
	}
	g.Replace(1, m.signer)
	if hear(0, &message.Epochs{Closings: g.Epoch.Chain}); m.host.Halted() != message.ReasonNone || m.host.Plane().Retired() || m.host.cfg.Epoch != 2 {
		t.Errorf("in epoch %d it is retired: %t, and halted: %v", m.host.cfg.Epoch, m.host.Plane().Retired(), m.host.Halted())
	}
}

func TestUnknownRecordIsNotTakenForAFlushMark(t *testing.T) {
	l := newLone(t)
	record := flushedMark(1000) // as a mark, it would say that the store has lost slots
	record[0] = 0xf1
	l.log.Append(record)
	l.open(true)
	l.done(l.request(1, 1, 0, "a"), "a")
}
