package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// answering returns a client whose every operation has the same result.
func answering(t *testing.T, result []byte) *Client {
	return standIn(t, firstKey, func([]byte, *conn.Call) conn.Outcome { return conn.Outcome{Result: result} })
}

func TestOnlyAClientKeyOpensAKeyspace(t *testing.T) {
	g, dir, agent := testGenesis(1), t.TempDir(), t.TempDir()
	g.Operators = []string{publicHex(101)}
	known, err := files.FirstDirectory(g, nil)
	if err = errors.Join(err, os.WriteFile(filepath.Join(agent, files.AgentKeyFile), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for name, x := range map[string]struct {
		dir  string
		key  int
		want string
	}{
		"a client":                {dir, clientKey, ""},
		"a node":                  {dir, 0, "not a client key"},
		"an operator":             {dir, 101, "not a client key"},
		"an operator in an agent": {agent, 101, "has an operator's key"},
	} {
		expectError(t, name, checkClientKey(x.dir, known, auth.NewSigner(testKey(x.key)).Public()), x.want)
	}
}

// The write has been executed, so the caller must not be told that it may repeat it.
func TestUnreadableResultOfAWriteIsAnUnknownOutcome(t *testing.T) {
	for want, result := range map[string][]byte{"not a key-value result": []byte("42"), "unexpected type": kv.Result{Reply: kv.CompactReply{}}.Encode()} {
		_, _, err := answering(t, result).Put(t.Context(), kv.Put{Key: []byte("k")})
		if expectError(t, "Put", err, want); !Unknown(err) {
			t.Errorf("the outcome of %v is known", err)
		}
	}
	c := standIn(t, firstKey, func(_ []byte, k *conn.Call) conn.Outcome {
		op, _ := kv.DecodeOp(k.Op)
		switch put, ok := op.(kv.Put); {
		case !ok:
			return conn.Outcome{Err: Refuse("try again", "not sent")}
		case put.PrevKV:
			return conn.Outcome{Result: kv.Result{Code: kv.CodeAnswerTooLarge}.Encode()}
		}
		return conn.Outcome{Result: kv.Result{Revision: 7, Reply: kv.PutReply{}}.Encode()}
	})
	if _, err := c.ExecuteAll(t.Context(), kv.Put{Key: []byte("k"), PrevKV: true}, nil); !errors.Is(err, ErrIncomplete) || !Unknown(err) {
		t.Errorf("without the previous value: %v", err)
	}
}

// Replicas of an older release answer the first question, whatever the password.
func TestLoginNeedsAPasswordAndAUser(t *testing.T) {
	c := answering(t, kv.Result{Reply: kv.AccessReply{}}.Encode())
	if _, err := c.Login(t.Context(), "ann", ""); !errors.Is(err, kv.CodeLoginFailed) {
		t.Errorf("an empty password: %v", err)
	}
	if user, _, err := c.LoginWithToken(t.Context(), "token"); !errors.Is(err, kv.CodeLoginFailed) {
		t.Errorf("a token that stands for no user: %q, %v", user, err)
	}
}

func TestFollowerStopsAtAnEventThatItCannotDecode(t *testing.T) {
	f := follower{c: answering(t, nil), from: 8, yield: func([]Revision, int64) error { return errors.New("the revision is delivered") }}
	err := f.deliver([]subscription.Revision{{Number: 8, Events: []subscription.Event{{Change: []byte{0}}}}}, 8)
	if expectError(t, "deliver", err, "cannot decode"); f.from != 8 {
		t.Errorf("the follower goes on from revision %d", f.from)
	}
}

func TestWaitForALargeDeleteEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := answering(t, kv.Result{Revision: 9, Reply: kv.ChangesReply{Next: kv.Position{Revision: 8}}}.Encode())
		ctx, stop := context.WithTimeout(t.Context(), 7*tick/2)
		defer stop()
		_, next, err := c.revisionsOf(ctx, 8, 9, allKeys, &Selection{})
		if expectError(t, "the changes", err, "recording a large delete"); next != 8 {
			t.Errorf("the caller would go on from revision %d", next)
		}
	})
}

func TestWaiterWhoseLeaseHasEndedDoesNotGetTheLock(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	c := m.client(firstKey, unlimited)
	for id := range int64(2) {
		_, err := c.Execute(ctx, kv.Grant{ID: 1 + id, TTL: 60})
		m.must(err)
	}
	holder, err := c.Lock(ctx, "lock", 1, nil, nil)
	m.must(err)
	_, err = c.Lock(ctx, "lock", 2, nil, func(ctx context.Context, _ int64, yield func([]Revision) error) error {
		for _, id := range []int64{2, 1} {
			_, err := c.Execute(ctx, kv.Revoke{ID: id})
			m.must(err)
		}
		end := yield([]Revision{{Events: []kv.Event{{Deleted: true, KV: kv.KV{Key: holder.Key}}}}})
		if end == nil {
			t.Error("the waiter goes on watching after the holder's key is deleted")
		}
		return end
	})
	if !errors.Is(err, ErrLockLost) {
		t.Errorf("got %v", err)
	}
}

// Each part is within the limit, but two of them share a keyspace.
func TestTransactionAboveTheLimitsIsNotSent(t *testing.T) {
	scripted(t, func(s *script) {
		s.answer = func(keyspace string, op kv.Op) (kv.Reply, error) {
			s.t.Errorf("a %T is sent", op)
			return accept(keyspace, op)
		}
		a, b, read := s.c.Keyspace("a"), s.c.Keyspace("b"), kv.Op(kv.Range{Interval: kv.Key([]byte("k"))})
		full := kv.Txn{Then: slices.Repeat([]kv.Op{read}, kv.LimitsAt(protocol.Newest, machine.Limits{}).TxnOps)}
		one := kv.Txn{Then: []kv.Op{read}}
		for name, parts := range map[string][]Part{"in one keyspace": {a.Part(one), a.Part(full)}, "a read of two": {a.Part(one), b.Part(one), b.Part(full)}} {
			_, err := s.c.Transact(s.t.Context(), parts...)
			expectError(s.t, name, err, "that max-txn-ops allows")
		}
	})
}

func TestPartThatWasNotSentInTimeAbortsOnlyTheAttempt(t *testing.T) {
	p := attemptPart{share: &share{c: answering(t, nil)}, err: &Error{Outcome: OutcomeNotDone, Cause: "not sent"}}
	for _, late := range []bool{false, true} {
		if err := p.refusal(t.Context(), late); errors.Is(err, errAborted) != late || Unknown(err) {
			t.Errorf("late %t: %v", late, err)
		}
	}
}

func TestStalePartIsNotTakenForALateOne(t *testing.T) {
	for _, refusal := range []kv.RefusalReply{{Stale: true}, {Late: true}} {
		p := attemptPart{share: &share{c: answering(t, kv.Result{Reply: refusal}.Encode())}, raw: kv.Prepare{}.Encode()}
		_, err := p.send(t.Context())
		if !errors.Is(err, kv.CodeConflict) || errors.Is(err, errStale) != refusal.Stale || p.c.txns.slow.has(p.keyspace()) != refusal.Late {
			t.Errorf("%+v: %v", refusal, err)
		}
	}
}

func TestOneMemberCannotReportTheUsage(t *testing.T) {
	for reporting, want := range map[int]string{1: "too few replicas", 4: ""} {
		g := newScriptedGroup(t)
		g.query = func(seat int, _ []byte) []byte {
			if seat >= reporting {
				return []byte("no report")
			}
			return control.UsageReport{Bytes: 7}.Encode()
		}
		_, err := g.connect(clientKey, "").Usage(t.Context())
		expectError(t, fmt.Sprint(reporting, " reports"), err, want)
	}
}

func TestRefusedWriteNamesTheSharedQuota(t *testing.T) {
	g := newScriptedGroup(t)
	g.order = func(int, []byte) (message.ReplyStatus, []byte) { return message.OverQuota, nil }
	g.query = func(int, []byte) []byte { return codec.Encode(&directory.Quota{Pattern: "def*", Bytes: 1 << 20}) }
	_, _, err := g.connect(clientKey, "").Put(t.Context(), kv.Put{Key: []byte("k")})
	if expectError(t, "Put", err, `"def*" have reached their quota of 1MiB`); !errors.Is(err, ErrQuota) || Unknown(err) {
		t.Errorf("got %v", err)
	}
}
