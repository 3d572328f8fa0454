package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

func TestTurnsAreTakenInTheOrderOfNamesBeforeAnyPart(t *testing.T) {
	scripted(t, func(s *script) {
		var asked []string
		s.queues = true
		s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
			if _, ok := op.(kv.Queue); ok {
				asked = append(asked, keyspace)
				return kv.QueueReply{Turn: len(asked)%2 == 0}, nil
			} else if _, ok := op.(kv.Prepare); ok && len(asked) < 4 && keyspace != "free" {
				return nil, kv.CodeConflict
			}
			return accept(keyspace, op)
		}
		op := putsOf("k")
		_, err := s.c.Transact(s.t.Context(), s.c.Keyspace("b").Part(op), s.c.Keyspace("free").Part(op), s.c.Keyspace("a").Part(op))
		if err != nil || !slices.Equal(asked, []string{"a", "a", "b", "b"}) || s.count("kv.Prepare") != 6 {
			t.Errorf("%v after %q", err, s.sent)
		}
	})
}

func TestTurnsOfOneConnectionNeedNoThirdAttempt(t *testing.T) {
	scripted(t, func(s *script) {
		const callers = 16
		var running sync.WaitGroup
		for range callers {
			running.Go(func() {
				calls := 0
				err := s.c.Update(s.t.Context(), func(tx *Tx) error {
					calls++
					value, _, err := tx.Get([]byte("k"))
					<-time.After(time.Millisecond)
					tx.Put([]byte("k"), append(value, 'x'))
					return err
				})
				if err != nil || calls > 2 {
					t.Errorf("%v after %d calls", err, calls)
				}
			})
		}
		running.Wait()
		if pair, _, _ := s.c.Get(s.t.Context(), []byte("k")); len(pair.Value) != callers || len(s.c.txns.callers.byKey) > 0 {
			t.Errorf("the key has %q, and the queue %v", pair.Value, s.c.txns.callers.byKey)
		}
	})
}

// The links to frozen nodes, or to coordinator nodes, stay up. Only a timeout shows the outage.
func TestFrozenKeyspaceNeitherCoordinatesNorCausesLocks(t *testing.T) {
	scripted(t, func(s *script) {
		s.answer = accept
		_, err := s.transact(s.t.Context(), putsOf("k"))
		s.must(err)
		for round := range 8 {
			ctx, stop := context.WithTimeout(s.t.Context(), time.Second)
			s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
				p, ok := op.(kv.Prepare)
				if !ok {
					return accept(keyspace, op)
				}
				if m, _ := twophase.DecodeManifest(p.Manifest); round > 0 && (keyspace == "a" || m.Parts[0].Keyspace == "b") {
					t.Errorf("keyspace %s gets a part of %v", keyspace, m.Parts)
				}
				return nil, errNoAnswer
			}
			if round == 0 {
				brief, stop := context.WithTimeout(ctx, tick)
				_, err = (&attemptPart{share: &share{c: s.c.Keyspace("b")}, raw: kv.Prepare{}.Encode()}).send(brief)
				stop()
			} else {
				_, err = s.transact(ctx, putsOf("k"))
			}
			if stop(); err == nil || Unknown(err) != (round == 0) {
				t.Errorf("round %d: %v", round, err)
			}
		}
	})
}

func TestRefusalNamesTheKeyspaceThatDoesNotAnswer(t *testing.T) {
	scripted(t, func(s *script) {
		table, err := s.c.CreateTable(s.t.Context(), "t", TableOptions{TableLayout: TableLayout{Shards: 4}})
		s.must(err)
		s.answer = func(string, kv.Op) (kv.Reply, error) { return kv.RefusalReply{Silent: "lost"}, nil }
		_, ofTransact := s.transact(s.t.Context(), putsOf("k"))
		ofUpdate := table.Update(s.t.Context(), func(tx *Tx) error {
			for i := range 64 {
				tx.Put(fmt.Append(nil, i), nil)
			}
			return nil
		})
		for _, err := range []error{ofTransact, ofUpdate} {
			if !errors.Is(err, ErrConflict) || Unknown(err) || !strings.Contains(err.Error(), `"lost", which does not answer`) {
				t.Error(err)
			}
		}
	})
}

func TestTurnsPrecedeTheReadOfAKeyThatWasJustContended(t *testing.T) {
	scripted(t, func(s *script) {
		s.queues = true
		s.answer = func(string, kv.Op) (kv.Reply, error) { return kv.QueueReply{Turn: true}, nil }
		queuedBeforeLastRead := func(disturbances int) (queued bool) {
			synctest.Wait()
			s.sent = nil
			s.must(s.c.Update(s.t.Context(), func(tx *Tx) error {
				_, _, err := tx.Get([]byte("k"))
				queued = s.count("kv.Queue") > 0
				if disturbances--; disturbances >= 0 {
					s.write(putsOf("k"))
				}
				tx.Put([]byte("k"), nil)
				return err
			}))
			return queued
		}
		got := []bool{queuedBeforeLastRead(promptAttempts), queuedBeforeLastRead(promptAttempts + 1), queuedBeforeLastRead(0)}
		<-time.After(hotFor)
		if got = append(got, queuedBeforeLastRead(0)); !slices.Equal(got, []bool{false, true, true, false}) {
			t.Errorf("the updates have queued: %v", got)
		}
	})
}

// On a slow link, a part that waits for the answer to another comes too late whenever somebody waits.
func TestFenceOnASlowLinkDoesNotRepeat(t *testing.T) {
	scripted(t, func(s *script) {
		inStages := map[string]bool{} // by manifest
		s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
			if p, ok := op.(kv.Prepare); ok && inStages[string(p.Manifest)] {
				return kv.RefusalReply{Late: true}, nil
			} else if ok {
				inStages[string(p.Manifest)] = s.c.txns.slow.has(keyspace)
			}
			return accept(keyspace, op)
		}
		s.c.txns.slow.add("b")
		if _, err := s.transact(s.t.Context(), putsOf("k")); err != nil || len(inStages) != 2 {
			t.Errorf("%v after %d attempts", err, len(inStages))
		}
	})
}

// Among 16 equal rivals, one call in 22 loses so many races.
func TestUpdateThatKeepsLosingGetsMoreChances(t *testing.T) {
	scripted(t, func(s *script) {
		defer synctest.Wait()
		losses := 48
		s.must(s.c.Update(s.t.Context(), func(tx *Tx) error {
			_, _, err := tx.Get([]byte("k"))
			if losses--; losses >= 0 {
				s.write(putsOf("k"))
			}
			tx.Put([]byte("k"), nil)
			return err
		}))
	})
}

func TestTurnRefusesThePartOfAnotherConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, protocol.Newest)
		turn, other := m.client(firstKey, unlimited).NewTurn(), m.client(otherKey, unlimited)
		if held, err := turn.Commit(t.Context(), other.Part(kv.Txn{})); held || err == nil || m.calls > 0 {
			t.Errorf("after %d calls, the commit gives %v, %v", m.calls, held, err)
		}
		if held, err := turn.Commit(t.Context()); !held || err != nil {
			t.Errorf("a commit without parts gives %v, %v", held, err)
		}
	})
}
