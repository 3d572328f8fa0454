package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

var scanOfAll = kv.Scan{Op: kv.Barrier{Keys: allKeys}}

func TestGroupLacksAFeatureOnlyForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, protocol.V3)
		c := m.client(firstKey, unlimited)
		expect := func(keyspace string, calls int, refused bool) {
			t.Helper()
			before := m.calls
			_, err := c.Keyspace(keyspace).scanOnce(t.Context(), scanOfAll, 0)
			if m.calls-before != calls || lacks(protocol.LightReads, err) != refused || !refused && err != nil {
				t.Errorf("a scan of %s takes %d calls and ends with %v; want %d calls, refused: %v", keyspace, m.calls-before, err, calls, refused)
			}
		}
		expect("a", 1, true)
		if !c.mayHave(protocol.PagedReads) {
			t.Error("the refusal counts for another feature")
		}
		m.protocol = protocol.V4
		<-time.After(upgradePoll - time.Second)
		expect("a", 0, true)
		expect("b", 0, true) // of the same group
		<-time.After(time.Second)
		synctest.Wait()
		expect("a", 1, false)
	})
}

func TestOnlyTheRefusalOfAValidOperationIsRemembered(t *testing.T) {
	malformed := refusedBy(kv.CodeMalformed)
	for name, x := range map[string]struct {
		feature           protocol.Feature
		op                kv.Op
		err               error
		lacks, remembered bool
	}{
		"refused":              {protocol.LightReads, scanOfAll, malformed, true, true},
		"an invalid operation": {protocol.LightReads, kv.Scan{Op: scanOfAll.Op, Ticket: -1}, malformed, true, false},
		"answered":             {protocol.LightReads, scanOfAll, nil, false, false},
		"another refusal":      {protocol.LightReads, scanOfAll, refusedBy(kv.CodeDenied), false, false},
		"no answer":            {protocol.LightReads, scanOfAll, unknown("cut off"), false, false},
		"in every version":     {protocol.Base, kv.Range{Interval: allKeys}, malformed, false, false},
	} {
		c := newModel(t, protocol.Newest).client(firstKey, unlimited)
		if got := c.noteLack(x.feature, x.op, x.err); got != x.lacks || c.mayHave(x.feature) == x.remembered {
			t.Errorf("%s: noteLack is %v, and mayHave then %v", name, got, c.mayHave(x.feature))
		}
	}
}

func TestEachShardIsAskedForSplitLeases(t *testing.T) {
	c := newModel(t, protocol.V3).client(firstKey, unlimited)
	c.Keyspace("parent").noteLack(protocol.SplitLeases, kv.TableLease{Op: kv.KeepAlive{ID: 1}}, errLacksFeature)
	if parent, child := c.Keyspace("parent").mayHave(protocol.SplitLeases), c.Keyspace("child").mayHave(protocol.SplitLeases); parent || !child {
		t.Errorf("mayHave is %v for the shard that refused, and %v for another", parent, child)
	}
}

func TestRememberedLackLeadsToNoLegacyLogin(t *testing.T) {
	c := standIn(t, firstKey, func(_ []byte, k *conn.Call) conn.Outcome {
		if op, _ := kv.DecodeOp(k.Op); !isSingleUseLogin(op) {
			t.Errorf("the client sends a %T", op)
		}
		return conn.Outcome{Err: &Error{Outcome: OutcomeNotDone, Err: ErrDenied}}
	})
	c.noteLack(protocol.SingleUseLogins, kv.LoginChallenge{}, errLacksFeature)
	if _, err := (credential{user: "ann", key: testKey(2)}).logIn(t.Context(), c); !errors.Is(err, ErrDenied) {
		t.Errorf("the login ends with %v", err)
	}
}

func isSingleUseLogin(op kv.Op) bool {
	_, ok := op.(kv.SingleUseLogin)
	return ok
}

func TestCallsWithoutAFallbackSayWhatAnOldGroupLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, m := t.Context(), newModel(t, protocol.Oldest)
		c := m.client(firstKey, unlimited)
		if err := c.AwaitCompaction(ctx); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("AwaitCompaction gives %v", err)
		}
		if _, err := (&completion{c: c}).leaseKeys(ctx, c, 1); !errors.Is(err, kv.CodeAnswerTooLarge) {
			t.Errorf("the pages of a lease's keys give %v", err)
		}
		m.protocol = protocol.V3 - 1
		table, err := c.CreateTable(ctx, "t", TableOptions{TableLayout: TableLayout{Shards: 2}})
		m.must(err)
		if err := table.initRoots(ctx); !errors.Is(err, errCannotGrow) {
			t.Errorf("the upgrade of a table's shards gives %v", err)
		}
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
