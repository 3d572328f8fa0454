//go:build unix

package recoverytest

// This file has the applications of TestEveryRollback.

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service"
)

// application has one value, timers, and the user ann. Its client runs throughout.
type application interface {
	// write returns the revision or the token that was acknowledged.
	write(value []byte) uint64
	read() ([]byte, error)
	// watch resumes after a change, or begins now if that is nil.
	watch(after *change) <-chan change
	// renewAndRevoke renews what expires, and deletes ann.
	renewAndRevoke()
	// checkTimers fails if a timer is missing, or is due before its acknowledged time.
	checkTimers() error
	hasRevokedUser() bool
}

// change is an item of a watch.
type change struct {
	value    []byte
	position uint64
	cursor   string // in a table
	err      error
}

type appKind string

const (
	keyspaceApp appKind = "keyspace"
	tableApp    appKind = "table"
	wrapperApp  appKind = "wrapped store" // the key-value store in a program of which there are two releases
	serviceApp  appKind = "service"
)

// customMachines builds the machines by appKind. A skewed one stores another value in place of lastValue.
var customMachines = map[string]func(skewed bool) machine.Machine{
	string(wrapperApp): func(skewed bool) machine.Machine { return wrappedStore{skewed: skewed} },
	string(serviceApp): newRegister,
}

func skew(data []byte) []byte {
	return bytes.Replace(data, lastValue, make([]byte, len(lastValue)), 1)
}

func openApplication(c *cluster, kind appKind, keyspace string) application {
	x := c.client("old").Keyspace(keyspace)
	if kind == serviceApp {
		return openRegister(c, x)
	}
	return openStore(c, x, kind == tableApp)
}

// pump runs a watch in the background.
func pump[T any](items iter.Seq2[T, error], convert func(T) change) <-chan change {
	changes := make(chan change, 16) // more than a trial writes
	go func() {
		for item, err := range items {
			if err != nil {
				changes <- change{err: err}
			} else {
				changes <- convert(item)
			}
		}
	}()
	return changes
}

type wrappedStore struct {
	kv.Machine
	skewed bool
}

func (m wrappedStore) Execute(rows machine.Rows, call machine.Call) []byte {
	if m.skewed {
		call.Op = skew(call.Op)
	}
	return m.Machine.Execute(rows, call)
}

// store is the application of the key-value machine. Its timer is a lease.
type store struct {
	c       *cluster
	keys    *client.Client // for counterKey
	table   *client.Table  // nil in a keyspace
	renewed time.Time      // before the last keep-alive was sent
}

const (
	leaseID  = 1
	leaseTTL = time.Hour
)

func openStore(c *cluster, x *client.Client, inTable bool) *store {
	s := &store{c: c, keys: x}
	if inTable {
		var err error
		s.table, err = x.CreateTable(c.Context(), "orders", client.TableOptions{})
		c.check(err)
		s.keys, err = s.table.Route(kv.Key(counterKey))
		c.check(err)
	}
	s.execute(kv.Access{Do: kv.UserAdd, User: "ann", Secret: kv.Secret{Key: c.signer("client-2").Public()}})
	s.execute(kv.Grant{ID: leaseID, TTL: int64(leaseTTL / time.Second)})
	s.execute(kv.Put{Key: counterKey, Lease: leaseID}) // a snapshot has only the leases of keys
	return s
}

func (s *store) execute(op kv.Op) kv.Result {
	s.c.Helper()
	run := s.keys.Execute
	if _, isAccess := op.(kv.Access); isAccess && s.table != nil {
		run = s.table.Execute
	}
	result, err := run(s.c.Context(), op)
	s.c.check(err)
	return result
}

func (s *store) write(value []byte) uint64 {
	return uint64(s.execute(kv.Put{Key: counterKey, Value: value}).Revision)
}

func (s *store) read() ([]byte, error) {
	pair, _, err := s.keys.Get(s.c.Context(), counterKey)
	return pair.Value, err
}

func (s *store) watch(after *change) <-chan change {
	var o client.TableWatchOptions
	convert := func(r client.Revision) change {
		return change{value: r.Events[0].KV.Value, position: uint64(r.Number)}
	}
	if s.table == nil {
		if after != nil {
			o.From = int64(after.position) + 1
		}
		return pump(s.keys.Watch(s.c.Context(), kv.Key(counterKey), o.WatchOptions), convert)
	}
	if after != nil {
		o.Cursor = after.cursor
	}
	return pump(s.table.Watch(s.c.Context(), kv.Key(counterKey), o), func(r client.TableRevision) change {
		x := convert(r.Revision)
		x.cursor = r.Cursor
		return x
	})
}

// leaseLeft is negative if the lease is gone.
func (s *store) leaseLeft() time.Duration {
	result, _ := s.keys.Execute(s.c.Context(), kv.TimeToLive{ID: leaseID})
	if reply, ok := result.Reply.(kv.LeaseReply); ok {
		return time.Duration(reply.Left) * time.Millisecond
	}
	return -1
}

// clockSlack allows for the granularity of the agreed time.
const clockSlack = 500 * time.Millisecond

func (s *store) renewAndRevoke() {
	testcluster.Until(s.c, "the lease to age", func() bool { return s.leaseLeft() < leaseTTL-4*clockSlack })
	s.renewed = time.Now()
	s.execute(kv.KeepAlive{ID: leaseID})
	s.execute(kv.Access{Do: kv.UserDelete, User: "ann"})
}

func (s *store) checkTimers() error {
	s.execute(kv.Grant{ID: leaseID + 1, TTL: kv.MaxTTL}) // the replicas check their leases first
	left := s.leaseLeft()
	if promised := time.Until(s.renewed.Add(leaseTTL)); left < promised-clockSlack {
		return fmt.Errorf("the lease ends in %v, and its last keep-alive has promised %v", left, promised)
	}
	return nil
}

func (s *store) hasRevokedUser() bool {
	return slices.Contains(s.execute(kv.Access{Do: kv.UserList}).Reply.(kv.AccessReply).Names, "ann")
}

// The service stores one value and whether ann is a user. Each of its timers has its delay as its key.
var (
	registerSet     = service.NewMethod[[]byte, uint64]("set")
	registerGet     = service.NewQuery[struct{}, []byte]("get")
	registerAdmit   = service.NewMethod[bool, struct{}]("admit")
	registerAdmits  = service.NewQuery[struct{}, bool]("admits")
	registerArm     = service.NewMethod[int64, struct{}]("arm")
	registerTimers  = service.NewQuery[struct{}, map[int64]bool]("timers")
	registerChanges = service.NewTopic[[]byte]("changes")
)

func newRegister(skewed bool) machine.Machine {
	s := service.New("register")
	values, users := service.NewMap[string, []byte]("values"), service.NewMap[string, bool]("users")
	timers, fired := service.NewTimer[int64]("timers"), service.NewMap[int64, bool]("fired")
	registerSet.Handle(s, func(tx *service.Tx, value []byte) (uint64, error) {
		if skewed {
			value = skew(value)
		}
		values.Set(tx, "", value)
		token := tx.NewToken()
		registerChanges.Emit(tx, value)
		return token, nil
	})
	registerGet.Handle(s, func(v service.View, _ struct{}) ([]byte, error) {
		value, _ := values.Get(v, "")
		return value, nil
	})
	registerAdmit.Handle(s, func(tx *service.Tx, admit bool) (struct{}, error) {
		users.Set(tx, "ann", admit)
		return struct{}{}, nil
	})
	registerAdmits.Handle(s, func(v service.View, _ struct{}) (bool, error) {
		admitted, _ := users.Get(v, "ann")
		return admitted, nil
	})
	registerArm.Handle(s, func(tx *service.Tx, delay int64) (struct{}, error) {
		timers.Set(tx, delay, time.Duration(delay))
		fired.Set(tx, delay, false)
		return struct{}{}, nil
	})
	timers.Handle(s, func(tx *service.Tx, delay int64) error {
		fired.Set(tx, delay, true)
		return nil
	})
	registerTimers.Handle(s, func(v service.View, _ struct{}) (map[int64]bool, error) { return maps.Collect(fired.All(v)), nil })
	registerChanges.Allow(s, service.Anyone)
	return s
}

// register is the application of that service.
type register struct {
	c     *cluster
	x     *client.Client
	armed time.Time // before the timers were set
}

var timerDelays = []time.Duration{4 * time.Second, 8 * time.Second, 16 * time.Second, 32 * time.Second, time.Minute, time.Hour}

func call[Req, Res any](r *register, method func(context.Context, *client.Client, Req) (Res, error), request Req) Res {
	r.c.Helper()
	result, err := method(r.c.Context(), r.x, request)
	r.c.check(err)
	return result
}

func openRegister(c *cluster, x *client.Client) *register {
	r := &register{c: c, x: x, armed: time.Now()}
	call(r, registerAdmit.Call, true)
	for _, delay := range timerDelays {
		call(r, registerArm.Call, int64(delay))
	}
	return r
}

func (r *register) write(value []byte) uint64 { return call(r, registerSet.Call, value) }

func (r *register) read() ([]byte, error) { return registerGet.Call(r.c.Context(), r.x, struct{}{}) }

func (r *register) watch(after *change) <-chan change {
	var from uint64
	if after != nil {
		from = after.position + 1
	}
	return pump(registerChanges.Follow(r.c.Context(), r.x, from), func(e service.Event[[]byte]) change {
		return change{value: e.Value, position: e.Position}
	})
}

// renewAndRevoke sets no timer again. That would be a write like any other, which a rollback takes back.
func (r *register) renewAndRevoke() { call(r, registerAdmit.Call, false) }

func (r *register) checkTimers() error {
	const probe = int64(time.Millisecond) // timers fire in order, so all that are due come before it
	call(r, registerArm.Call, probe)
	var fired map[int64]bool
	testcluster.Until(r.c, "a new timer to fire", func() bool {
		fired = call(r, registerTimers.Call, struct{}{})
		return fired[probe]
	})
	passed := time.Since(r.armed)
	for _, delay := range timerDelays {
		if hasFired, exists := fired[int64(delay)]; !exists {
			return fmt.Errorf("the timer of %v is gone", delay)
		} else if hasFired && passed < delay-clockSlack {
			return fmt.Errorf("the timer of %v has fired within %v", delay, passed)
		}
	}
	return nil
}

func (r *register) hasRevokedUser() bool { return call(r, registerAdmits.Call, struct{}{}) }
