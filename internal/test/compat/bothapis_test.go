//go:build scaleout

package compat

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// load keeps writing until stopAndVerify, which requires every write that was acknowledged, and may be repeated.
type load interface {
	expectProgress() (await func(t *testing.T))
	update(tagma string)
	stopAndVerify(t *testing.T)
}

// loads are several that run at once.
type loads []load

func (all loads) awaitProgress(t *testing.T) {
	t.Helper()
	var waits []func(*testing.T)
	for _, l := range all {
		waits = append(waits, l.expectProgress())
	}
	for _, await := range waits {
		await(t)
	}
}

func (all loads) update(tagma string) {
	for _, l := range all {
		l.update(tagma)
	}
}

func (all loads) stopAndVerify(t *testing.T) {
	t.Helper()
	for _, l := range all {
		l.stopAndVerify(t)
	}
}

// startEtcdLoad creates each key through the gateway of one build, and changes it through that of the other.
// Both writes compare the key's revision. The builds take turns at being the first.
func (c *operated) startEtcdLoad(released string) *keyLoad {
	l, current := &keyLoad{flags: []string{"--dir", c.Dir, "--keyspace", "etcd"}}, c.etcdGateway(c.tagma, "client", "etcd")
	l.startWith(c.t, released, 200*time.Millisecond, func(tagma string) putAndGet {
		return takeTurns([2]*grpc.ClientConn{c.etcdGateway(tagma, "client-1", "etcd"), current})
	})
	return l
}

func takeTurns(gateways [2]*grpc.ClientConn) putAndGet {
	var turns atomic.Int64
	return func(key string) (string, error) {
		first := int(turns.Add(1) % 2)
		var revision int64
		for i, value := range []string{"draft", key} {
			reply, err := pb.NewKVClient(gateways[(first+i)%2]).Txn(context.Background(), putIfUnchanged(&pb.PutRequest{Key: []byte(key), Value: []byte(value)}, revision))
			if err != nil {
				return "", err
			}
			if !reply.Succeeded {
				return "", fmt.Errorf("the key is no longer at revision %d", revision)
			}
			revision = reply.Header.Revision
		}
		reply, err := pb.NewKVClient(gateways[first]).Range(context.Background(), &pb.RangeRequest{Key: []byte(key)})
		if len(reply.GetKvs()) != 1 {
			return "", err
		}
		return string(reply.Kvs[0].Value), nil
	}
}

// itemLoad writes to a DynamoDB table with two indexes, through the gateways of a release and of this build in turn.
// For each key it creates an item and ships it. A transaction then pays for it, both in the item and in one that all
// callers share, and the other gateway repeats that transaction with its token.
type itemLoad struct {
	keyLoad
	dir      string
	gateways [2]dynamoGateway
	turns    atomic.Int64
}

const loadedTable itemTable = "purchases"

const sharedItem = "till"

func (c *operated) startItemLoad(released string) *itemLoad {
	l := &itemLoad{dir: c.Dir, gateways: c.dynamoGateways(released)}
	creator := l.gateways[0]
	creator.expect("CreateTable", loadedTable.definition(), "")
	creator.expect("PutItem", loadedTable.put(sharedItem), "")
	creator.expect("UpdateTable", loadedTable.addGlobalIndex(), "")
	l.startWith(c.t, released, 300*time.Millisecond, func(tagma string) putAndGet {
		if old := l.gateways[0]; old.tagma != tagma {
			check(c.t, old.Process.Stop(syscall.SIGTERM))
			l.gateways[0] = c.dynamoGateway(tagma, "client-1")
		}
		return func(key string) (string, error) { return key, l.write(key) }
	})
	loadedTable.awaitGlobalIndex(creator)
	return l
}

func (l *itemLoad) write(key string) error {
	first := int(l.turns.Add(1) % 2)
	payment := loadedTable.pay(key, key, sharedItem)
	for i, call := range []struct{ operation, body string }{
		{"PutItem", loadedTable.put(key)},
		{"UpdateItem", loadedTable.ship(key)},
		{"TransactWriteItems", payment},
		{"TransactWriteItems", payment},
	} {
		if err := l.gateways[(first+i)%2].insist(call.operation, call.body); err != nil {
			return err
		}
	}
	return nil
}

// insist repeats a request for up to a minute while the gateway says that it was not done because of other writers or an outage.
// It does not accept status 500, because the replicas must decide every write while one node restarts.
func (g dynamoGateway) insist(operation, body string) error {
	deadline := time.Now().Add(time.Minute)
	for pause := time.Tick(time.Second); ; <-pause {
		answer, err := g.try(operation, body, "")
		refused := bytes.Contains(answer, []byte("#ThrottlingException")) || bytes.Contains(answer, []byte(`"TransactionConflict"`))
		if !refused || time.Now().After(deadline) {
			return err
		}
		g.t.Logf("repeating: %v", err)
	}
}

func (l *itemLoad) stopAndVerify(t *testing.T) {
	t.Helper()
	l.stop()
	want := []string{fmt.Sprintf("id=%s paid=%d shop=%[1]s stage=new", sharedItem, l.written.Load())}
	for i := range l.written.Load() {
		want = append(want, fmt.Sprintf("id=%s paid=1 shop=%[1]s stage=shipped", loadKey(i+1)))
	}
	for _, gateway := range l.gateways {
		gateway.requireItems(l.dir, string(loadedTable), want)
	}
	t.Logf("%d items were acknowledged and kept, each with its index entries and one payment", l.written.Load())
}
