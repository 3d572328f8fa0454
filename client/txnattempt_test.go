package client

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// script is a model in which a test answers the operations that need a ledger.
type script struct {
	*model
	c *Client
	// answer gets each Prepare, Cancel and Pause that the shard header allows. It returns a
	// kv.Code or another error in place of a reply.
	answer func(keyspace string, op kv.Op) (kv.Reply, error)
	sent   []string // the keyspace and type of each of those, with its wrappers
	queues bool     // answer also gets each Queue, which otherwise has its turn at once
}

// scripted runs a test in virtual time.
func scripted(t *testing.T, test func(s *script)) {
	synctest.Test(t, func(t *testing.T) {
		s := &script{model: newModel(t, protocol.Newest)}
		s.c = standIn(t, firstKey, s.call)
		test(s)
		synctest.Wait() // calls leave their places in the background
	})
}

func (s *script) call(keyspace []byte, k *conn.Call) conn.Outcome {
	out := s.execute(auth.NewSigner(testKey(firstKey)).Public(), keyspace, k)
	if result, _ := kv.DecodeResult(out.Result); k.Read || result.Code != kv.CodeMalformed {
		return out
	}
	op, _ := kv.LimitsAt(protocol.Newest, machine.Limits{}).DecodeOp(k.Op)
	if in, ok := op.(kv.InTurn); ok {
		op = in.Op
	}
	entry := fmt.Sprintf("%s %T", keyspace, op)
	if in, ok := op.(kv.InShard); ok {
		op = in.Op
	}
	if as, ok := op.(kv.As); ok {
		op = as.Op
	}
	if in, ok := op.(kv.InTurn); ok {
		op = in.Op
	}
	if _, ok := op.(kv.Queue); ok && !s.queues {
		return conn.Outcome{Result: kv.Result{Revision: 1, Reply: kv.QueueReply{Turn: true}}.Encode()}
	}
	s.sent = append(s.sent, entry)
	reply, err := s.answer(string(keyspace), op)
	if code, ok := err.(kv.Code); ok || err == nil {
		return conn.Outcome{Result: kv.Result{Code: code, Revision: 1, Reply: reply}.Encode()}
	}
	return conn.Outcome{Err: err}
}

func (s *script) count(suffix string) int {
	return len(slices.DeleteFunc(slices.Clone(s.sent), func(entry string) bool { return !strings.HasSuffix(entry, suffix) }))
}

// accept answers like keyspaces in which all compares hold.
func accept(_ string, op kv.Op) (kv.Reply, error) {
	p, ok := op.(kv.Prepare)
	if !ok {
		return kv.CancelReply{Aborted: true}, nil
	}
	reply := kv.PrepareReply{Holds: true}
	reply.Then, _ = emptyReplies(p.Part.Then)
	reply.Else, _ = emptyReplies(p.Part.Else)
	return reply, nil
}

func putsOf(keys ...string) (op kv.Txn) {
	for _, key := range keys {
		op.Then = append(op.Then, kv.Put{Key: []byte(key)})
	}
	return op
}

func (s *script) transact(ctx context.Context, inB kv.Txn) ([]kv.TxnReply, error) {
	return s.c.Transact(ctx, s.c.Keyspace("a").As("ann").Part(putsOf("k")), s.c.Keyspace("b").As("bob").Part(inB))
}

func TestCommitSendsNoCancelAndSpreadsCoordinators(t *testing.T) {
	scripted(t, func(s *script) {
		coordinators, nonces := map[string]bool{}, map[[2]uint64]bool{}
		s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
			m, _ := twophase.DecodeManifest(op.(kv.Prepare).Manifest)
			coordinators[m.Parts[0].Keyspace], nonces[m.Nonce] = true, true
			return accept(keyspace, op)
		}
		for range 64 {
			_, err := s.transact(s.t.Context(), putsOf("k"))
			s.must(err)
		}
		if len(s.sent) != 2*64 || len(coordinators) != 2 || len(nonces) != 64 {
			t.Errorf("%d operations, %d nonces and the coordinators %v", len(s.sent), len(nonces), coordinators)
		}
	})
}

func TestCancelTellsTheOutcomeOfALostPart(t *testing.T) {
	read := kv.Txn{Then: putsOf("k").Then, Else: []kv.Op{kv.Range{Interval: kv.Key([]byte("k"))}}}
	for name, x := range map[string]struct {
		reply   kv.CancelReply
		lost    error
		want    error
		unknown bool
		replies []kv.Reply
	}{
		"aborted":       {reply: kv.CancelReply{Aborted: true}, want: errAborted},
		"then":          {reply: kv.CancelReply{Committed: true, Succeeded: true}, replies: []kv.Reply{kv.PutReply{}}},
		"else":          {reply: kv.CancelReply{Committed: true}, want: ErrIncomplete, unknown: true, replies: []kv.Reply{kv.RangeReply{}}},
		"not on record": {want: errNoAnswer, unknown: true},
		"no answer":     {lost: errNoAnswer, want: errNoAnswer, unknown: true},
	} {
		scripted(t, func(s *script) {
			ctx, cancel := context.WithCancel(s.t.Context())
			defer cancel()
			s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
				if _, ok := op.(kv.Cancel); ok {
					return x.reply, x.lost
				} else if keyspace == "a" {
					return accept(keyspace, op)
				}
				cancel()
				return nil, errNoAnswer
			}
			replies, err := s.transact(ctx, read)
			if !errors.Is(err, x.want) || Unknown(err) != x.unknown || len(s.sent) != 3 || s.count("kv.Cancel") != 1 {
				t.Errorf("%s: %v after %q", name, err, s.sent)
			}
			if (replies == nil) != (x.replies == nil) || replies != nil && !reflect.DeepEqual(replies[1], kv.TxnReply{Succeeded: x.reply.Succeeded, Replies: x.replies}) {
				t.Errorf("%s: the replies are %+v", name, replies)
			}
		})
	}
}

// A refused part cannot be accepted later, so the outcome does not depend on the Cancel.
func TestRefusalIsDefiniteWithoutAnAnswerToCancel(t *testing.T) {
	scripted(t, func(s *script) {
		s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
			if _, ok := op.(kv.Prepare); ok && keyspace == "b" {
				return nil, &Error{Outcome: OutcomeNotDone, Err: ErrQuota}
			}
			return nil, errNoAnswer
		}
		if _, err := s.transact(s.t.Context(), putsOf("k")); !errors.Is(err, ErrQuota) || Unknown(err) || s.count("kv.Cancel") != 1 {
			t.Errorf("%v after %q", err, s.sent)
		}
	})
}

func TestRetriesOutlastAPauseAndEndInTime(t *testing.T) {
	for _, cause := range []error{kv.CodeConflict, kv.CodeTooManyLocks, errNoAnswer} {
		for _, lasts := range []time.Duration{twophase.MaxPause * time.Millisecond, time.Hour} {
			scripted(t, func(s *script) {
				began := time.Now()
				s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
					if _, ok := op.(kv.Prepare); ok && keyspace == "b" && time.Since(began) < lasts {
						return nil, cause
					}
					return accept(keyspace, op)
				}
				var want error
				if lasts > DefaultTimeout {
					want = map[bool]error{false: ErrConflict, true: errAborted}[Unknown(cause)]
				}
				_, err := s.transact(s.t.Context(), putsOf("k"))
				if took := time.Since(began); !errors.Is(err, want) || Unknown(err) || took > DefaultTimeout || s.count("kv.Cancel") > 64 {
					t.Errorf("%v for %v: %v after %v and %d attempts", cause, lasts, err, took, s.count("kv.Cancel"))
				}
			})
		}
	}
}

func TestTransactionBeyondALimitIsNotSent(t *testing.T) {
	scripted(t, func(s *script) {
		s.answer = accept
		a, b, key := s.c.Keyspace("a"), s.c.Keyspace("b"), []byte("k")
		var keys []string
		var keyspaces []Part
		for i := range twophase.MaxParts {
			keys, keyspaces = append(keys, fmt.Sprint(i)), append(keyspaces, s.c.Keyspace(fmt.Sprint(i)).Part(putsOf("k")))
		}
		one := func(op kv.Op) []Part { return []Part{b.Part(kv.Txn{Else: []kv.Op{op}})} }
		half := func(key string) Part {
			return b.Part(kv.Txn{Then: []kv.Op{kv.Put{Key: []byte(key), Value: make([]byte, kv.MaxOp/2)}}})
		}
		for _, x := range []struct {
			parts []Part
			want  error // may be nil
			text  string
		}{
			{keyspaces[:twophase.MaxParts], kv.CodeTooManyOps, "more than 256 keyspaces"},
			{[]Part{b.Part(putsOf(keys[:kv.MaxTxnOps+1]...))}, kv.CodeTooManyOps, "128 that max-txn-ops"},
			{[]Part{b.Part(putsOf(keys[:100]...)), b.Part(putsOf(keys[100 : kv.MaxTxnOps+1]...))}, kv.CodeTooManyOps, "128 that max-txn-ops"},
			{one(kv.Put{Key: key, Value: make([]byte, kv.MaxOp)}), kv.CodeTooLarge, "max-request-bytes"},
			{[]Part{half("x"), half("y")}, kv.CodeTooLarge, "max-request-bytes"},
			{one(kv.Put{Key: make([]byte, kv.MaxKey+1)}), kv.CodeKeyTooLarge, "8 KiB"},
			{one(kv.Put{}), kv.CodeEmptyKey, "empty"},
			{[]Part{b.Part(putsOf("k")), b.Part(putsOf("k"))}, kv.CodeDuplicateKey, "twice"},
			{one(kv.Range{Interval: kv.Prefix(key)}), kv.CodeNotFlat, "single keys"},
			{one(kv.Put{Key: key, Lease: 1}), ErrCrossRoute, "leases"},
			{[]Part{a.Part(kv.Txn{Then: []kv.Op{kv.Txn{}}})}, kv.CodeNotFlat, "nested"},
			{[]Part{s.c.Keyspace(string(pbft.ClusterKeyspace)).Part(putsOf("k"))}, nil, "reserved"},
			{[]Part{s.c.Keyspace(strings.Repeat("n", 256)).Part(putsOf("k"))}, nil, "255"},
			{[]Part{a.As("ann").Part(putsOf("other"))}, nil, `user "ann"`},
			{[]Part{b.As("ann").Part(putsOf("x")), b.AsLogin("ann", kv.DelegatedSalt()).Part(putsOf("y"))}, nil, "one login"},
			{[]Part{s.client(firstKey, unlimited).Part(putsOf("k"))}, nil, "part 2"},
			{[]Part{{}}, nil, "part 2"},
		} {
			_, err := s.c.Transact(s.t.Context(), append([]Part{a.Part(putsOf("k"))}, x.parts...)...)
			if err == nil || x.want != nil && !errors.Is(err, x.want) || Unknown(err) || !strings.Contains(err.Error(), x.text) || s.sent != nil || s.bytes("") > 0 {
				t.Errorf("want %q: %v after %q", x.text, err, s.sent)
			}
		}
		if _, err := s.c.Transact(s.t.Context(), keyspaces[:twophase.MaxParts]...); err != nil || len(s.sent) != twophase.MaxParts {
			t.Errorf("at the limit: %v after %q", err, s.sent)
		}
	})
}

// keyInHalf returns a key that the first split of its shard puts into half 0 or 1. That depends on the table's random ID.
func keyInHalf(table *Table, half int) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint(i); table.route([]byte(key)).part.point.Bit(0) == half {
			return key
		}
	}
}

func TestTransactionFollowsSplits(t *testing.T) {
	scripted(t, func(s *script) {
		s.answer = accept
		ctx := s.t.Context()
		table, err := s.c.CreateTable(ctx, "t", TableOptions{TableLayout: TableLayout{Shards: 1}})
		s.must(err)
		op := putsOf("a", "b", "c", "d", "e", "f", keyInHalf(table, 0), keyInHalf(table, 1))
		if _, _, err := table.Txn(ctx, kv.Txn{Then: append(putsOf("a").Then, kv.Put{Key: []byte("b"), Lease: 1})}); !errors.Is(err, kv.CodeNotFlat) || !errors.Is(err, ErrCrossRoute) {
			t.Errorf("one shard accepts what two would not: %v", err)
		}
		if reply, revision, err := table.Txn(ctx, op); err != nil || len(reply.Replies) != 8 || revision != 0 || s.sent != nil {
			t.Errorf("in one shard: %+v, %d, %v after %q", reply, revision, err, s.sent)
		}
		for range 2 {
			s.splitAll(1)
			s.sent = nil
			reply, _, err := table.Txn(ctx, op)
			s.must(err)
			shards := map[int]bool{}
			for _, put := range op.Then {
				shards[table.ShardOf(keyOfFlat(put))] = true
			}
			if len(reply.Replies) != 8 || len(shards) < 2 || s.count("kv.InShard") != len(shards) {
				t.Errorf("%+v after %q, in the shards %v", reply, s.sent, shards)
			}
		}
	})
}

func TestVerifiedReadAsksForTheRevisionOfATransaction(t *testing.T) {
	scripted(t, func(s *script) {
		s.answer = accept
		_, err := s.transact(s.t.Context(), kv.Txn{Then: []kv.Op{kv.Range{Interval: kv.Key([]byte("k"))}}})
		s.must(err)
		asks := func(keyspace string, allowLag, answered bool) (asked bool) {
			s.c.Keyspace(keyspace).conn.Fresh.Settle(allowLag, func() bool { asked = true; return answered })
			return asked
		}
		got := []bool{asks("b", false, true), asks("a", true, true), asks("a", false, true), asks("a", false, true)}
		<-time.After(time.Minute)
		got = append(got, asks("a", true, false), asks("a", false, true), asks("a", false, true))
		if want := []bool{false, false, true, true, true, true, false}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

// The gateway relies on Execute to bound the answer that it holds for a request.
func TestOnlyExecuteAllCompletesAnAnswerAcrossRoutes(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(TableOptions{TableLayout: TableLayout{Shards: 1}})
	var reads kv.Txn
	for _, key := range []string{"a", "b", "c", "d"} {
		_, _, err := table.Put(t.Context(), kv.Put{Key: []byte(key), Value: make([]byte, 1<<20)})
		m.must(err)
		reads.Then = append(reads.Then, kv.Range{Interval: kv.Key([]byte(key))})
	}
	reply, _, err := table.Txn(t.Context(), reads)
	if m.must(err); !reply.Cut(reads) {
		t.Error("Txn has read 4 MiB")
	}
	received := 0
	reply, _, err = replyOf[kv.TxnReply](table.ExecuteAll(t.Context(), reads, func(bytes int) error { received += bytes; return nil }))
	if m.must(err); reply.Cut(reads) || received == 0 {
		t.Errorf("ExecuteAll has reported %d further bytes, and its answer is cut: %v", received, reply.Cut(reads))
	}
}

// A new client takes one attempt for each level of splits.
func TestTransactionDoesNotBackOffAfterASplit(t *testing.T) {
	scripted(t, func(s *script) {
		s.answer = accept
		table, err := s.c.CreateTable(s.t.Context(), "t", TableOptions{TableLayout: TableLayout{Shards: 1}})
		s.must(err)
		s.splitAll(4)
		began := time.Now()
		if _, _, err = table.Txn(s.t.Context(), putsOf("a", "b", "c")); err != nil || time.Since(began) > 0 {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

func TestTransactionThatOnlyReadsHasNoUnknownOutcome(t *testing.T) {
	read := kv.Txn{Then: []kv.Op{kv.Range{Interval: kv.Key([]byte("k"))}}}
	for _, outcome := range []kv.CancelReply{{}, {Committed: true, Succeeded: true}} {
		for losses, want := range map[int]error{1: nil, unlimited: errAborted} {
			scripted(t, func(s *script) {
				s.arrive = func(keyspace string) { // so that it has to take locks
					kv.Machine{}.Execute(s.rows(keyspace), machine.Call{Protocol: s.protocol, Op: putsOf("k").Encode()})
				}
				s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
					if _, ok := op.(kv.Cancel); ok {
						return outcome, nil
					} else if keyspace == "b" && s.count("kv.Cancel") < losses {
						return nil, errNoAnswer
					}
					return accept(keyspace, op)
				}
				_, err := s.c.Transact(s.t.Context(), s.c.Keyspace("a").Part(read), s.c.Keyspace("b").Part(read))
				if !errors.Is(err, want) || Unknown(err) {
					t.Errorf("%+v, %d lost answers: %v", outcome, losses, err)
				}
			})
		}
	}
}

func TestTransactionReportsALostPreviousValue(t *testing.T) {
	scripted(t, func(s *script) {
		s.answer = func(_ string, op kv.Op) (kv.Reply, error) {
			if _, ok := op.(kv.Cancel); ok {
				return kv.CancelReply{Committed: true, Succeeded: true}, nil
			}
			return nil, errNoAnswer
		}
		if _, err := s.transact(s.t.Context(), kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("k"), PrevKV: true}}}); !errors.Is(err, ErrIncomplete) {
			t.Errorf("got %v, want ErrIncomplete", err)
		}
	})
}

func TestTransactionNamesASilentKeyspaceBesideAConflict(t *testing.T) {
	scripted(t, func(s *script) {
		s.answer = func(keyspace string, _ kv.Op) (kv.Reply, error) {
			if keyspace == "a" {
				return nil, kv.CodeConflict
			}
			return nil, errNoAnswer
		}
		if _, err := s.transact(s.t.Context(), putsOf("k")); !errors.Is(err, ErrConflict) || Unknown(err) || !strings.Contains(err.Error(), `"b" did not answer`) {
			t.Error(err)
		}
	})
}

// A second attempt would apply the write twice.
func TestTransactionThatWritesInOnePartIsNotRepeatedAfterALostAnswer(t *testing.T) {
	for _, outcome := range []kv.CancelReply{{}, {Committed: true, Succeeded: true}} {
		scripted(t, func(s *script) {
			s.answer = func(_ string, op kv.Op) (kv.Reply, error) {
				if _, ok := op.(kv.Cancel); ok {
					return outcome, nil
				}
				return nil, errNoAnswer
			}
			_, err := s.transact(s.t.Context(), kv.Txn{Then: []kv.Op{kv.Range{Interval: kv.Key([]byte("k"))}}})
			if attempts := s.count("kv.Cancel"); !Unknown(err) || attempts != 1 {
				t.Errorf("%+v: %v after %d attempts", outcome, err, attempts)
			}
		})
	}
}

func TestErrorsOfATransactionNameTheTable(t *testing.T) {
	for _, failure := range []error{errNoAnswer, kv.CodeTooLarge} {
		scripted(t, func(s *script) {
			table, err := s.c.CreateTable(s.t.Context(), "orders", TableOptions{TableLayout: TableLayout{Shards: 2}})
			if err != nil {
				t.Fatal(err)
			}
			s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
				if _, prepares := op.(kv.Prepare); prepares && keyspace != "a" {
					return nil, failure
				}
				return accept(keyspace, op)
			}
			_, err = s.c.Transact(s.t.Context(), s.c.Keyspace("a").Part(putsOf("k")), table.Part(putsOf("k")))
			if text := fmt.Sprint(err); !strings.Contains(text, "table orders of keyspace") || strings.Contains(text, "/tables/") {
				t.Error(text)
			}
		})
	}
}
