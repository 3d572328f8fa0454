package client

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

func (s *script) write(op kv.Op) {
	s.t.Helper()
	_, err := s.c.Execute(s.t.Context(), op)
	s.must(err)
}

func TestUpdateReadsItsOwnWrites(t *testing.T) {
	scripted(t, func(s *script) {
		a, b, c := []byte("a"), []byte("b"), []byte("c")
		s.write(putsOf("a", "b"))
		read := func(tx *Tx) error {
			pairs, err := tx.GetAll(a, b, c, c)
			if got := fmt.Sprintf("%q", keysOf(pairs)); err != nil || got != `["a" "" "c" "c"]` || string(pairs[2].Value) != "new" {
				return fmt.Errorf("%+v, %v", pairs, err)
			}
			return nil
		}
		s.must(s.c.Update(s.t.Context(), func(tx *Tx) error {
			value := []byte("new")
			tx.Put(b, value)
			tx.Delete(b)
			tx.Put(c, value)
			clear(value)
			return read(tx)
		}))
		s.must(s.c.Update(s.t.Context(), read))
	})
}

// The key moves from a to b between the two reads of the first call, which thus finds it in both
// places or, the other way round, in neither.
func TestUpdateNeverActsOnInconsistentReads(t *testing.T) {
	errOwn := errors.New("the callback's own error")
	for _, order := range [][2]string{{"a", "b"}, {"b", "a"}} {
		for name, end := range map[string]func(*Tx) error{
			"read":  func(*Tx) error { return nil },
			"write": func(tx *Tx) error { tx.Put([]byte("write"), nil); return nil },
			"fail":  func(tx *Tx) error { tx.Put([]byte("fail"), nil); return errOwn },
		} {
			scripted(t, func(s *script) {
				s.write(putsOf("a"))
				calls, consistent := 0, false
				err := s.c.Update(s.t.Context(), func(tx *Tx) error {
					_, first, _ := tx.Get([]byte(order[0]))
					if calls++; calls == 1 {
						s.write(kv.Txn{Then: append(putsOf("b").Then, kv.DeleteRange{Interval: kv.Key([]byte("a"))})})
					}
					_, second, _ := tx.Get([]byte(order[1]))
					consistent = first != second
					return end(tx)
				})
				pair, _, _ := s.c.Get(s.t.Context(), []byte(name))
				if calls != 2 || !consistent || (name == "fail") != errors.Is(err, errOwn) || (name == "write") != (pair.Version == 1) {
					t.Errorf("%s %v: %v after %d calls, and %+v", name, order, err, calls, pair)
				}
			})
		}
	}
}

func TestUpdateGivesUpInTime(t *testing.T) {
	scripted(t, func(s *script) {
		calls := 0
		err := s.c.Update(s.t.Context(), func(tx *Tx) error {
			calls++
			_, _, err := tx.Get([]byte("k"))
			s.write(putsOf("k"))
			tx.Delete([]byte("k"))
			return err
		})
		if !errors.Is(err, ErrConflict) || Unknown(err) || calls < 5 || calls > 64 || !strings.Contains(err.Error(), "others were changing its keys") {
			t.Errorf("%v after %d calls", err, calls)
		}
	})
}

func TestRefusedUpdateDoesNotBlameOtherWriters(t *testing.T) {
	scripted(t, func(s *script) {
		table, err := s.c.CreateTable(s.t.Context(), "t", TableOptions{TableLayout: TableLayout{Shards: 4}})
		s.must(err)
		s.answer = func(string, kv.Op) (kv.Reply, error) { return nil, kv.CodeConflict }
		calls := 0
		err = table.Update(s.t.Context(), func(tx *Tx) error {
			for i := range 64 {
				tx.Put(fmt.Append(nil, i), nil)
			}
			calls++
			return nil
		})
		want := fmt.Sprintf("each of %d attempts met another transaction, or a snapshot", calls)
		if !errors.Is(err, ErrConflict) || Unknown(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v after %d calls", err, calls)
		}
	})
}

func TestUpdateThatWasRefusedOnceStillNamesOtherWriters(t *testing.T) {
	err := updateGaveUp(20, 1)
	for _, want := range []string{"changing its keys during 19 of 20 attempts", "snapshot", "fewer callers"} {
		if !errors.Is(err, ErrConflict) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want a conflict with %q", err, want)
		}
	}
}

func TestUpdateStopsAtAnUnknownOutcomeOrAFailedRead(t *testing.T) {
	m, calls := newModel(t, protocol.Newest), 0
	err := m.client(firstKey, 1).Update(t.Context(), func(tx *Tx) error { calls++; tx.Put([]byte("k"), nil); return nil })
	if !Unknown(err) || calls != 1 {
		t.Errorf("%v after %d calls", err, calls)
	}
	c := standIn(t, firstKey, func(_ []byte, k *conn.Call) conn.Outcome {
		if !k.Read {
			t.Error("it writes after a read has failed")
		}
		return conn.Outcome{Err: conn.Denied("no")}
	})
	err = c.Update(t.Context(), func(tx *Tx) error {
		_, _, _ = tx.Get([]byte("k"))
		tx.Put([]byte("k"), nil)
		return nil
	})
	if !errors.Is(err, ErrDenied) {
		t.Error(err)
	}
}

func TestUpdateReadsAgainAfterAConflict(t *testing.T) {
	scripted(t, func(s *script) {
		table, err := s.c.CreateTable(s.t.Context(), "t", TableOptions{TableLayout: TableLayout{Shards: 4}})
		s.must(err)
		calls := 0
		s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
			if calls == 1 {
				return nil, kv.CodeConflict
			}
			return accept(keyspace, op)
		}
		s.must(table.Update(s.t.Context(), func(tx *Tx) error {
			for i := range 16 {
				tx.Put(fmt.Append(nil, i), nil)
			}
			calls++
			return nil
		}))
		if calls != 2 {
			t.Errorf("%d calls", calls)
		}
	})
}

func TestUpdateDoesNotRepeatACommitWhoseResultsWereLost(t *testing.T) {
	scripted(t, func(s *script) {
		table, err := s.c.CreateTable(s.t.Context(), "t", TableOptions{TableLayout: TableLayout{Shards: 4}})
		s.must(err)
		s.answer = func(_ string, op kv.Op) (kv.Reply, error) {
			if _, ok := op.(kv.Cancel); ok {
				return kv.CancelReply{Committed: true, Succeeded: true}, nil
			}
			return nil, errNoAnswer
		}
		calls := 0
		err = table.Update(s.t.Context(), func(tx *Tx) error {
			for i := range 16 {
				tx.Delete(fmt.Append(nil, i))
			}
			calls++
			return nil
		})
		if err != nil || calls != 1 {
			t.Errorf("%v after %d calls", err, calls)
		}
	})
}
