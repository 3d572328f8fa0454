package gateway

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	fair "github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/fdlimit"
)

const (
	connectionBytes     = 32 << 10  // reserved for the buffers and goroutines of each
	watchingBytes       = 128 << 10 // that one with a watch takes at most, apart from its events
	reservedConnections = 8         // always have a file descriptor

	connectionTick = 250 * time.Millisecond
	overloadMargin = 3 * time.Second // for calls that time out to be answered
	idleTicks      = 60              // longer than the keepalive interval of etcd's clients
)

// connectionTable enforces the connection limits and the budget by refusing and
// closing connections. etcd's clients reconnect.
type connectionTable struct {
	*limitLog
	budget           *budget
	limit, hostLimit int // 0: none
	ticks            atomic.Int64
	jsonCallers      sync.Map // of *connection, by the value of callerKey; one for each JSON call
	jsonCalls        atomic.Uint64
	reserving        sync.Mutex // makes checking for room and taking it one step; taken before mu

	mu     sync.Mutex
	open   map[*connection]struct{}
	byHost fair.Table[string] // open connections, apart from those of inProcess
	// nextSearch is the tick after the last search that found no idle connection. Clients that keep
	// coming back to a full gateway thus cost it one search in a tick.
	nextSearch int64
	overdraft  int64 // bytes of connections that the budget does not count; see hasRoom

	descriptors *fdlimit.Account // of the clients' connections
	refusing    chan struct{}    // holds a token for each connection that is being told of the limit
}

// inProcess is the host of the connection that carries JSON calls to the gRPC server.
const inProcess = "in-process"

func newConnectionTable(o Options) *connectionTable {
	t := &connectionTable{limitLog: newLimitLog(o.Log), budget: newBudget(o.MaxMemory), limit: o.MaxConnections, hostLimit: o.MaxClientConnections,
		open: map[*connection]struct{}{}, refusing: make(chan struct{}, fdlimit.Process.Portion(maxRefusing))}
	t.descriptors = fdlimit.Process.Account(t.returnDescriptors)
	return t
}

// enter registers a connection from a host. It returns nil if a limit forbids that.
func (t *connectionTable) enter(raw net.Conn, host string) *connection {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.countDescriptors()
	switch {
	case host == inProcess:
	case t.hostLimit > 0 && t.byHost.Of(host) >= t.hostLimit, !t.hasRoom() && !t.displace(host):
		return nil
	}
	if host != inProcess && !t.hasMemory() && t.overdraft < t.budget.limit/4 {
		t.overdraw(connectionBytes)
	}
	c := &connection{Conn: raw, rest: raw, table: t, host: host, memory: reservation{parent: t.budget}, buffered: reservation{parent: &t.budget.buffered}}
	c.header.parent, c.header.conn = &c.memory, c
	c.memory.add(connectionBytes)
	c.lastRead.Store(t.ticks.Load())
	t.open[c] = struct{}{}
	t.count(c, 1)
	return c
}

// hasRoom reports whether the limits allow one more connection, and then has taken its descriptor.
//
// Some connections are promised even without hasMemory: all up to an explicit limit, or else up to usualConnections
// while they fit into half of the budget. If the budget counted them, it would be overloaded, and everybody's calls
// would be refused. So they are an overdraft, of at most a quarter of the budget, which the next connections to close repay.
// With 256 MiB and a limit of 4,096, for example, the budget counts 3,072 connections, and the overdraft is 32 MiB.
func (t *connectionTable) hasRoom() bool {
	n, b := t.clients()+1, t.budget
	if t.limit > 0 {
		return n <= t.limit && t.descriptors.Use(n)
	}
	promised := n <= usualConnections && b.used.Load()+t.overdraft+connectionBytes <= b.limit/2
	return (promised || t.hasMemory()) && t.descriptors.Use(n)
}

// hasMemory reports whether the budget can count one more connection.
// As long as each connection's equal share of the memory suffices for a watch, nobody's use of it keeps a
// connection out. Beyond that number, new ones leave room for the calls of those that are open.
func (t *connectionTable) hasMemory() bool {
	n, b := t.clients()+1, t.budget
	return int64(n) <= max(b.limit/2/watchingBytes, reservedConnections) || b.used.Load() < b.limit/8*3
}

func (t *connectionTable) overdraw(bytes int64) {
	t.overdraft += bytes
	t.budget.add(-bytes)
}

// countDescriptors reports whether the process can spare the descriptors of the open connections.
func (t *connectionTable) countDescriptors() bool { return t.descriptors.Use(t.clients()) }

// returnDescriptors closes connections of the hosts with the most, until it can.
func (t *connectionTable) returnDescriptors() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for !t.countDescriptors() {
		t.drop(t.victim(true), connectionLimit)
	}
}

// displace closes one connection for the sake of a host: an idle one, or else one of the host that has the most.
func (t *connectionTable) displace(host string) bool {
	_, orBusy := t.byHost.Victim(host, 1)
	tick := t.ticks.Load()
	if !orBusy && tick < t.nextSearch {
		return false
	}
	victim := t.victim(orBusy)
	if victim == nil {
		t.nextSearch = tick + 1
	}
	return t.drop(victim, connectionLimit)
}

// victim chooses among the idle connections, or else among the busy ones if it may. It may return nil.
func (t *connectionTable) victim(orBusy bool) (victim *connection) {
	var best [4]int64
	for c := range t.open { //order-free: finds the maximum
		rank := [4]int64{0, int64(t.byHost.Of(c.host)), -int64(c.calls.Load()), -c.lastRead.Load()}
		if c.idle() {
			rank[0] = 1
		} else if !orBusy {
			continue
		}
		if c.host != inProcess && (victim == nil || slices.Compare(rank[:], best[:]) > 0) {
			victim, best = c, rank
		}
	}
	return victim
}

// drop closes a connection, unless it is nil, because of a limit.
func (t *connectionTable) drop(c *connection, why limit) bool {
	if c == nil {
		return false
	}
	t.evict(why)
	t.remove(c)
	go func() { _ = c.Conn.Close() }() // closing a TLS connection can block
	return true
}

func (t *connectionTable) remove(c *connection) {
	if _, ok := t.open[c]; !ok {
		return
	}
	delete(t.open, c)
	t.count(c, -1)
	c.memory.release()
	c.buffered.release()
	t.overdraw(-min(t.overdraft, connectionBytes))
	t.countDescriptors()
}

func (t *connectionTable) count(c *connection, change int) {
	if c.host != inProcess {
		t.byHost.Add(c.host, change)
	}
}

func (t *connectionTable) clients() int { return t.byHost.Total() }

func (t *connectionTable) connections() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.clients()
}

// shed closes connections, largest first, until at most target bytes are reserved.
func (t *connectionTable) shed(target int64) {
	if t.budget.used.Load() <= target {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	var sizes fair.Table[*connection]
	for c := range t.open { //order-free: finds the maximum
		if c.host != inProcess { // its calls end with their HTTP connections
			sizes.Add(c, int(max(c.memory.size(), 0)))
		}
	}
	for t.budget.used.Load() > target && sizes.Owners() > 0 {
		c := sizes.Heaviest()
		sizes.Add(c, -sizes.Of(c))
		t.drop(c, memoryLimit)
	}
}

// enforce keeps the connections within the budget until done is closed. An overload may
// outlast the timeout of calls, because closing a connection leaves their outcomes unknown.
func (t *connectionTable) enforce(done <-chan struct{}, timeout time.Duration) {
	overloadTicks := int64(max(timeout, Timeout)/connectionTick + overloadMargin/connectionTick)
	defer fdlimit.Process.Hold(cap(t.refusing))()
	t.descriptors.Reserve(reservedConnections)
	defer t.descriptors.Reserve(0)
	ticker := time.NewTicker(connectionTick)
	defer ticker.Stop()
	backstop := max(t.budget.limit, heapLimit()) // the soft limit may rise with the load
	overloaded, lastCycle := int64(0), uint64(0)
	for {
		select {
		case <-done:
			return
		case <-t.budget.exceeded:
			t.shed(t.budget.limit)
			continue
		case <-ticker.C:
		}
		t.ticks.Add(1)
		if overloaded++; !t.budget.overloaded() {
			overloaded = 0
		} else if overloaded > overloadTicks {
			t.shed(t.budget.limit / 2)
		}
		// The backstop for memory that no reservation covers.
		if live, cycle := liveHeap(); cycle != lastCycle && live/2 > backstop {
			lastCycle = cycle
			t.shed(t.budget.used.Load() / 4 * 3)
		}
	}
}
