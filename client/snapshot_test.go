package client

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestSnapshotOutlivesSplitsUntilCompacted(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	table := m.create(byFirstPart)
	keys := m.fill(table, 20, 1)
	m.splitAll(1)
	snapshot, err := table.Snapshot(ctx)
	m.must(err)
	for i, op := range []kv.Range{{Interval: allKeys}, {Interval: allKeys, Descending: true}, {Interval: kv.Prefix([]byte("0003/"))}} {
		m.splitAll(1)
		_, _, err = m.reopen().Delete(ctx, kv.DeleteRange{Interval: allKeys})
		m.must(err)
		var got []string
		m.must(snapshot.Pages(ctx, op, func(page kv.RangeReply, _ int64) error {
			got = append(got, keysOf(page.KVs)...)
			return nil
		}))
		if op.Descending {
			slices.Reverse(got)
		}
		if want := [][]string{keys, keys, keys[3:4]}[i]; !slices.Equal(got, want) {
			t.Errorf("%+v finds %q", op, got)
		}
	}
	m.splitAll(1)
	key := []byte(keys[7])
	if pair, ok, err := snapshot.Get(ctx, key); !ok || len(pair.Value) != 1 {
		t.Errorf("Get: %+v, %v", pair, err)
	}
	if err := snapshot.Pages(ctx, kv.Range{Interval: kv.Key(key), Revision: 1}, nil); !errors.Is(err, ErrTableArgument) {
		t.Errorf("at a revision: %v", err)
	}
	m.must(table.Compact(ctx, 0))
	if _, _, err := snapshot.Get(ctx, key); !errors.Is(err, kv.CodeCompacted) {
		t.Errorf("after a compaction: %v", err)
	}
}

// busyTable has two shards, each of which changes before every call unless it is paused. paused
// is false for a shard that only drains. refuse may answer a Pause in its place.
func (s *script) busyTable(refuse func(keyspace string) (kv.Reply, error)) (_ *Table, paused map[string]bool, drains *int) {
	table, err := s.c.CreateTable(s.t.Context(), "t", TableOptions{TableLayout: TableLayout{Shards: 2}})
	s.must(err)
	paused, drains = map[string]bool{}, new(int)
	s.arrive = func(keyspace string) {
		if !paused[keyspace] {
			kv.Machine{}.Execute(s.rows(keyspace), machine.Call{Protocol: s.protocol, Op: kv.Put{Key: []byte("k")}.Encode()})
		}
	}
	s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
		pause := op.(kv.Pause)
		if pause.PartsOnly {
			*drains++
		}
		if pause.Resume {
			delete(paused, keyspace)
			return kv.PauseReply{}, nil
		} else if reply, err := refuse(keyspace); reply != nil || err != nil {
			return reply, err
		}
		if _, draining := paused[keyspace]; draining == pause.PartsOnly {
			s.t.Errorf("%s is paused before it drains, or drains twice", keyspace)
		}
		paused[keyspace] = !pause.PartsOnly
		return kv.PauseReply{Paused: true, Millis: 2000}, nil
	}
	return table, paused, drains
}

func TestSnapshotWaitsForItsPauseAndAlwaysResumes(t *testing.T) {
	const rest = 8 * time.Second
	for name, x := range map[string]struct {
		timeout time.Duration
		refusal error // of the second shard; nil: it rests
		want    error
	}{
		"in time":   {15 * time.Second, nil, nil},
		"too late":  {5 * time.Second, nil, ErrConflict},
		"read-only": {time.Minute, conn.Denied("read-only"), ErrDenied},
		"failed":    {time.Minute, Refuse("", "%w", ErrNoSpace), ErrNoSpace},
	} {
		scripted(t, func(s *script) {
			var table *Table
			began := time.Now()
			table, paused, drains := s.busyTable(func(keyspace string) (kv.Reply, error) {
				if left := rest - time.Since(began); keyspace == table.Keyspaces()[1] && left > 0 {
					return kv.PauseReply{Millis: left.Milliseconds()}, x.refusal
				}
				return nil, nil
			})
			ctx, stop := context.WithTimeout(s.t.Context(), x.timeout)
			defer stop()
			if _, err := table.Snapshot(ctx); !errors.Is(err, x.want) || Unknown(err) || len(paused) > 0 || len(s.sent)-*drains > 7 || *drains > 4 {
				t.Errorf("%s: %v after %q; still paused: %v", name, err, s.sent, paused)
			}
		})
	}
}

func TestSnapshotWaitsLongerUnlessATimeoutIsSet(t *testing.T) {
	for _, x := range []struct {
		timeout, rest time.Duration
		want          error
	}{{0, 9 * time.Second, nil}, {0, 20 * time.Second, ErrConflict}, {DefaultTimeout, 9 * time.Second, ErrConflict}, {time.Minute, 20 * time.Second, nil}} {
		scripted(t, func(s *script) {
			s.c = standInWith(s.t, Options{Genesis: testGenesis(1), Key: testKey(firstKey), Timeout: x.timeout}, s.call)
			began := time.Now()
			table, _, _ := s.busyTable(func(string) (kv.Reply, error) {
				if left := x.rest - time.Since(began); left > 0 {
					return kv.PauseReply{Millis: left.Milliseconds()}, nil
				}
				return nil, nil
			})
			if _, err := table.Snapshot(s.t.Context()); !errors.Is(err, x.want) {
				t.Errorf("%+v: %v", x, err)
			}
		})
	}
}

// Locks can outlast a pause, so the wait for them must come first.
func TestSnapshotAwaitsLocksBeforeItPauses(t *testing.T) {
	scripted(t, func(s *script) {
		table, paused, _ := s.busyTable(func(string) (kv.Reply, error) { return nil, nil })
		change, whileDraining := s.arrive, map[string]int{}
		s.arrive = func(keyspace string) {
			if fully, ok := paused[keyspace]; ok && !fully {
				whileDraining[keyspace]++
			}
			change(keyspace)
		}
		_, err := table.Snapshot(s.t.Context())
		s.must(err)
		for _, keyspace := range table.Keyspaces() {
			if n := whileDraining[keyspace]; n != 3 {
				t.Errorf("%s got %d calls while it drained, want two barriers and the pause", keyspace, n)
			}
		}
	})
}

// A split waits for its shard's locks, so it tends to switch during a drain. busyTable fails the
// test if a child is paused before it has drained.
func TestSnapshotDrainsTheChildrenOfASplit(t *testing.T) {
	for _, barrier := range []int{1, 2} {
		scripted(t, func(s *script) {
			table, paused, _ := s.busyTable(func(string) (kv.Reply, error) { return nil, nil })
			change, whileDraining := s.arrive, map[string]int{}
			s.arrive = func(keyspace string) {
				change(keyspace)
				if fully, ok := paused[keyspace]; ok && !fully {
					if whileDraining[keyspace]++; whileDraining[keyspace] == barrier {
						s.splitLocked(keyspace, 1, 2)
					}
				}
			}
			snapshot, err := table.Snapshot(s.t.Context())
			if s.must(err); len(snapshot.revisions) != 8 {
				t.Errorf("after two levels of splits at barrier %d, the snapshot has %d shards", barrier, len(snapshot.revisions))
			}
		})
	}
}

// A pause can lapse, and prepared transactions commit during it.
func TestSnapshotDoesNotTrustItsPause(t *testing.T) {
	scripted(t, func(s *script) {
		table, _, _ := s.busyTable(func(string) (kv.Reply, error) { return kv.PauseReply{Paused: true, Millis: 1}, nil })
		if _, err := table.Snapshot(s.t.Context()); !errors.Is(err, ErrConflict) {
			t.Errorf("the table never stops changing, and the snapshot ends with %v", err)
		}
	})
}

// lockedTable has two shards that never change, and always have a write lock that is newer than the
// ticket 1. It counts the reads that would reserve a range outside a drain.
func (s *script) lockedTable() (_ *Table, reservations *int) {
	reservations, draining := new(int), false
	s.answer = func(_ string, op kv.Op) (kv.Reply, error) {
		draining = !op.(kv.Pause).Resume
		return kv.PauseReply{Paused: draining, Millis: 2000}, nil
	}
	c := standIn(s.t, firstKey, func(keyspace []byte, k *conn.Call) conn.Outcome {
		op, _ := kv.DecodeOp(k.Op)
		in, _ := op.(kv.InShard)
		switch op := in.Op.(type) {
		case kv.Scan:
			if op.Ticket != 1 {
				return conn.Outcome{Result: kv.Result{Revision: 1, Reply: kv.ScanReply{Ticket: 1}}.Encode()}
			}
		case kv.Barrier, kv.Range:
			if read, _ := op.(kv.Range); read.Revision == 0 && !draining {
				*reservations++
			}
		}
		return s.call(keyspace, k)
	})
	table, err := c.CreateTable(s.t.Context(), "t", TableOptions{TableLayout: TableLayout{Shards: 2}})
	s.must(err)
	return table, reservations
}

func TestScansAndSnapshotsReserveNothing(t *testing.T) {
	scripted(t, func(s *script) {
		table, reservations := s.lockedTable()
		for _, op := range []kv.Range{{Interval: allKeys}, {Interval: allKeys, Descending: true, Limit: 1}} {
			_, _, err := table.Range(s.t.Context(), op)
			s.must(err)
			s.must(table.Pages(s.t.Context(), op, func(kv.RangeReply, int64) error { return nil }))
		}
		if _, err := table.Snapshot(s.t.Context()); err != nil || len(s.sent) == 0 {
			t.Errorf("I21: beside locks, a snapshot ends with %v after %q", err, s.sent)
		}
		if *reservations > 0 {
			t.Errorf("%d reads would have stopped writers", *reservations)
		}
	})
}
