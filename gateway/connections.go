package gateway

import (
	"cmp"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/fdlimit"
)

const (
	defaultMaxConnections = 4096
	connectionBytes       = 32 << 10 // reserved for the buffers and goroutines of each
	reservedConnections   = 8        // always have a file descriptor

	connectionTick = 250 * time.Millisecond
	overloadMargin = 3 * time.Second // for calls that time out to be answered
	idleTicks      = 60              // longer than the keepalive interval of etcd's clients
)

// connectionTable enforces the connection limits and the budget by refusing and
// closing connections. etcd's clients reconnect.
type connectionTable struct {
	budget           *budget
	limit, hostLimit int
	ticks            atomic.Int64
	refused          [limits]atomic.Uint64 // calls and connections
	jsonCallers      sync.Map              // of *connection, by the value of callerKey; one for each JSON call
	jsonCalls        atomic.Uint64
	reserving        sync.Mutex // makes checking for room and taking it one step; taken before mu

	mu     sync.Mutex
	open   map[*connection]struct{}
	byHost map[string]int // open connections; no zero entries

	descriptors *fdlimit.Account // of the clients' connections
	refusing    chan struct{}    // holds a token for each connection that is being told of the limit
}

// inProcess is the host of the connection that carries JSON calls to the gRPC server.
const inProcess = "in-process"

func newConnectionTable(o Options) *connectionTable {
	t := &connectionTable{budget: newBudget(o.MaxMemory), limit: cmp.Or(o.MaxConnections, defaultMaxConnections), hostLimit: o.MaxClientConnections,
		open: map[*connection]struct{}{}, byHost: map[string]int{}, refusing: make(chan struct{}, fdlimit.Process.Portion(maxRefusing))}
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
	case t.hostLimit > 0 && t.byHost[host] >= t.hostLimit, !t.hasRoom() && !t.displace(host):
		return nil
	}
	c := &connection{Conn: raw, rest: raw, table: t, host: host, memory: reservation{parent: t.budget}}
	c.header.parent, c.header.conn = &c.memory, c
	c.memory.add(connectionBytes)
	c.lastRead.Store(t.ticks.Load())
	t.open[c] = struct{}{}
	t.byHost[host]++
	return c
}

// hasRoom reports whether the limits allow one more connection, and then has taken its descriptor.
func (t *connectionTable) hasRoom() bool {
	return t.clients() < t.limit && t.descriptors.Use(t.clients()+1)
}

// countDescriptors reports whether the process can spare the descriptors of the open connections.
func (t *connectionTable) countDescriptors() bool { return t.descriptors.Use(t.clients()) }

// returnDescriptors closes connections of the hosts with the most, until it can.
func (t *connectionTable) returnDescriptors() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for !t.countDescriptors() {
		t.evict(t.victim(0))
	}
}

// displace closes one connection for the sake of a host. Candidates are idle
// connections and those of hosts that have more; the host with the most loses.
func (t *connectionTable) displace(host string) bool { return t.evict(t.victim(t.byHost[host] + 1)) }

// victim chooses among the idle connections and those of hosts with more than share. It may return nil.
func (t *connectionTable) victim(share int) (victim *connection) {
	for c := range t.open { //order-free: finds the maximum
		idle := t.ticks.Load()-c.lastRead.Load() >= idleTicks
		if c.host == inProcess || !idle && t.byHost[c.host] <= share {
			continue
		}
		if victim == nil || cmp.Or(t.byHost[c.host]-t.byHost[victim.host], cmp.Compare(victim.lastRead.Load(), c.lastRead.Load())) > 0 {
			victim = c
		}
	}
	return victim
}

// evictLargest closes the connection that holds the most memory, if there is one.
func (t *connectionTable) evictLargest() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	var victim *connection
	var most int64
	for c := range t.open { //order-free: finds the maximum
		if size := c.memory.size(); size > most && c.host != inProcess { // its calls end with their HTTP connections
			victim, most = c, size
		}
	}
	return t.evict(victim)
}

func (t *connectionTable) evict(c *connection) bool {
	if c == nil {
		return false
	}
	t.remove(c)
	go func() { _ = c.Conn.Close() }() // closing a TLS connection can block
	return true
}

func (t *connectionTable) remove(c *connection) {
	if _, ok := t.open[c]; !ok {
		return
	}
	delete(t.open, c)
	if t.byHost[c.host]--; t.byHost[c.host] == 0 {
		delete(t.byHost, c.host)
	}
	c.memory.release()
	t.countDescriptors()
}

func (t *connectionTable) clients() int { return len(t.open) - t.byHost[inProcess] }

func (t *connectionTable) connections() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.clients()
}

// shed closes connections, largest first, until at most target bytes are reserved.
func (t *connectionTable) shed(target int64) {
	for t.budget.used.Load() > target {
		if !t.evictLargest() {
			return
		}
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
		if live, cycle := liveHeap(); cycle != lastCycle && live/2 > max(t.budget.limit, heapLimit()) {
			lastCycle = cycle
			t.shed(t.budget.used.Load() / 4 * 3)
		}
	}
}
