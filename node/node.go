package node

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/edverify"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
)

// Options of a node.
type Options struct {
	// Dir is the node's folder, made by Create.
	Dir string
	// Addresses are by node where to reach it, if not where the genesis says: an
	// address is a hint, the key is the identity. The node's own is where it listens.
	Addresses map[int]string
	// Listen is the host:port to bind, such as ":7400" for all interfaces. It does not
	// change where others reach the node. Empty means the node's own address.
	Listen string
	// FS is where log, rows and evidence are; nil is the operating system's.
	FS storage.FS
	// Machine is the replicated service; nil is the key-value store.
	Machine machine.Machine
	// Behave wraps the outbox of a replica that shall misbehave; nil is
	// correct. It is refused outside a demo cluster. after calls a function so
	// many ticks later, in the node's turn.
	Behave func(cfg *pbft.Config, self int, signer auth.Signer, next host.Outbox, after func(pbft.Ticks, func())) (host.Outbox, error)
	// Log gets what an operator wants to know; nil discards it.
	Log *slog.Logger
	// Renew is after how long a node puts a new key in the place of its own, in
	// groups that can do without one node; 0 is never. See ErrRenewed.
	Renew time.Duration
	// Renewed, if set, is called by Run after each key rotation, while the node is stopped.
	Renewed func()
	// Monitor is the loopback address for /metrics, /livez, /readyz and
	// /debug/state; empty for none.
	Monitor string
}

const (
	tick       = 10 * time.Millisecond
	cutSize    = 64 << 20 // bytes of log after which it is cut, or up to a quarter less
	stallTime  = 400 * time.Millisecond
	quickSync  = time.Millisecond       // a sync that may hold the loop up
	graceTime  = 100 * time.Millisecond // for the last frames of a clean stop to leave
	flushEvery = time.Second
	lookEvery  = 250 * time.Millisecond // at the free space, while there is work
	restTime   = time.Second            // idle for so long, a node gives back the memory that the load took

	perLook     = 16                    // frames of replicas handled between two looks at the clock
	replicaTime = 10 * time.Millisecond // that replicas have of a round, and a look
	clientTime  = time.Millisecond      // that clients have
	wasteShare  = 100                   // who wastes it has one part of so many of the time
)

// Node runs one replica.
type Node struct {
	o        Options
	folder   *folder
	versions *versions
	machine  *machineGuard
	cfg      *pbft.Config            // of the first epoch
	members  atomic.Pointer[members] // of the present one
	identity *transport.Identity
	verifier *edverify.Verifier
	front    front
	lock     io.Closer
	room     *storage.Room
	log      *storage.Log
	rows     *storage.PebbleRows
	host     *host.Host
	worker   *worker
	inbox    *transport.Inbox
	server   *transport.Server
	allowed  map[transport.Key]bool // clients
	monitor  *monitor
	filer    *filer // nil: evidence is kept in memory only
	began    time.Time

	mu      sync.Mutex
	clients map[transport.Key][]*transport.Link
	known   [][]transport.Key // by replica: its keys of late, the newest last, at most formerKeys

	poke    chan struct{}
	calls   chan func()
	syncAsk chan struct{}
	syncEnd chan syncResult
	flushed chan flushResult
	stop    chan struct{}
	once    sync.Once
	done    chan struct{}
	err     error

	rotten   atomic.Bool   // the log is damaged, and must be written anew
	closing  chan struct{} // closed once the loop does nothing more: for who waits for it
	scrubbed chan struct{} // it has ended

	// turn is held by whoever uses host, log and rows: the loop, or a link that
	// brings a frame while nobody else does. It guards what follows.
	turn     sync.Mutex
	over     bool  // nobody may use them any more
	broken   error // why, if not for Stop
	timer    *time.Timer
	alarm    time.Time // when the timer fires; zero: it does not run
	busy     bool      // the host wanted ticks when it was last asked
	rest     *time.Timer
	sends    transport.Batch
	received []transport.Received
	handled  int // frames, in this round
	askers   askers
	shares   shares
	lent     time.Duration // that may be spent on connections that waste it
	lentAt   time.Time

	cutAt     int64    // bytes of log after which it is cut
	cutStable pbft.Seq // stable checkpoint at the last cut

	wantSync, syncing, flushing, mustFlush bool
	flushAt                                time.Time
	lastSync                               time.Duration
	lookedAt                               time.Time
}

type syncResult struct {
	durable uint64
	err     error
	took    time.Duration
}

type flushResult struct {
	applied uint64
	err     error
}

// Start opens the folder, recovers and listens. Errors name cause and next step.
// Most programs call Run, which also joins, repairs and rotates keys.
func Start(o Options) (*Node, error) {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.FS == nil {
		o.FS = storage.Disk()
	}
	if o.Machine == nil {
		o.Machine = kv.Machine{}
	}
	f, err := openFolder(o.Dir)
	if err != nil {
		return nil, err
	}
	if o.Behave != nil && !f.genesis.Demo {
		return nil, errors.New("this is no demo cluster: replicas of a real one cannot be told to misbehave")
	}
	if o.Renew > 0 && (!f.genesis.Renewal || len(f.genesis.Nodes) < 4) {
		return nil, client.Refuse("leave it out", "this node may not renew its key by itself: the cluster was made with --renewal=false, or cannot do without one node")
	}
	for id := range o.Addresses {
		if id < 0 || id >= len(f.genesis.Nodes) {
			return nil, client.Refuse("name one of its nodes", "an address is given for node %d, and this cluster has %d nodes", id, len(f.genesis.Nodes))
		}
	}
	n := &Node{o: o, folder: f, began: time.Now(), clients: map[transport.Key][]*transport.Link{},
		cutAt: someSize(cutSize),
		known: make([][]transport.Key, len(f.genesis.Nodes)), shares: newShares(), allowed: map[transport.Key]bool{}, poke: make(chan struct{}, 1),
		calls: make(chan func()), syncAsk: make(chan struct{}, 1), syncEnd: make(chan syncResult, 1),
		flushed: make(chan flushResult, 1), stop: make(chan struct{}), done: make(chan struct{}),
		closing: make(chan struct{}), scrubbed: make(chan struct{})}
	if n.cfg, err = f.genesis.Config(); err != nil {
		return nil, err
	}
	n.admit(n.cfg.Members)
	principals, err := f.genesis.Principals()
	if err != nil {
		return nil, err
	}
	for key := range principals {
		n.allowed[transport.Key(key)] = true
	}
	if err := n.open(); err != nil {
		n.close()
		n.setAside(err)
		return nil, err
	}
	if o.Renew > 0 {
		go n.renewer()
	}
	go n.machine.awaitPeers(n.closing, n.wake)
	go n.syncer()
	go n.scrubber()
	go n.run()
	return n, nil
}

// open takes the folder, recovers the host and starts the links.
func (n *Node) open() (err error) {
	if err := checkSystem(runtime.GOOS, n.o.Log); err != nil {
		return err
	}
	if n.lock, err = storage.LockDir(n.o.FS, n.o.Dir); err != nil {
		return n.openFailed(err)
	}
	if err := storage.CheckPebbleFormat(n.o.FS, filepath.Join(n.o.Dir, dirRows)); err != nil { // before the WAL is written
		return n.openFailed(err)
	}
	if err := storage.SyncDir(n.o.FS, n.o.Dir); err != nil { // the key that Join put there last is the one that votes
		return err
	}
	if n.room, err = storage.NewRoom(n.o.FS, n.o.Dir); err != nil {
		return err
	}
	if _, err := n.room.Look(); err != nil { // makes room for a new log segment, if need be
		return n.diskFailed(err)
	}
	if n.identity, err = transport.NewIdentity(n.folder.key); err != nil {
		return err
	}
	if n.machine, err = preflight(n.o, n.folder, n.identity); err != nil {
		return err
	}
	n.inbox = transport.NewInbox(0)
	n.inbox.OnArrival(n.arrived)
	n.inbox.Prefer(n.isMember)
	n.turn.Lock()
	defer n.turn.Unlock()
	n.over = true // until there is a host
	n.monitor = newMonitor(n)
	// Listening comes first: a port in use must cost nothing.
	n.server, err = listen(n.o, n.folder, transport.ServerOptions{
		Identity: n.identity, Inbox: n.inbox,
		Allow: n.allow, Opened: n.opened, Closed: n.closed, Drained: n.drained, Event: n.linkEvent,
	})
	if err != nil {
		return err
	}
	if err := n.recover(); err != nil {
		return err
	}
	if n.o.Monitor != "" {
		if err := n.monitor.serve(n.o.Monitor); err != nil {
			return err
		}
	}
	n.timer, n.alarm, n.over = time.NewTimer(tick), time.Now().Add(tick), false
	n.rest = time.AfterFunc(restTime, debug.FreeOSMemory)
	return nil
}

// address is where a node is reached that the configuration says is at named.
func (n *Node) address(id int, named string) string {
	if given := n.o.Addresses[id]; given != "" {
		return given
	}
	return named
}

// recover opens log and rows and makes the host.
func (n *Node) recover() (err error) {
	var records [][]byte
	log, fresh, err := n.folder.openLog(n.o.FS, func(record []byte) error {
		records = append(records, append([]byte(nil), record...))
		return nil
	})
	if err != nil {
		return n.openFailed(err)
	}
	n.log = log
	if err := n.openRows(); err != nil {
		return err
	}
	host.KeepClosings(n.cfg, n.rows, n.folder.epochs)
	n.worker = newWorker(n.wake)
	first, err := n.folder.genesis.First()
	if err != nil {
		return err
	}
	rules, err := n.folder.genesis.Rules()
	if err != nil {
		return err
	}
	n.verifier = edverify.New()
	n.versions = &versions{dir: n.o.Dir, signer: auth.NewSigner(n.folder.key), operators: rules.Operators, log: n.o.Log, required: n.folder.requires}
	record, known := n.openEvidence(host.Newest(n.cfg, n.rows, records))
	err = n.guarded(func() (err error) { // the log repeats what the rows lack
		n.host, err = n.openHost(host.Options{
			Config: n.cfg, First: first, Rules: rules, Epoch: n.enter,
			Protocol: n.folder.genesis.Protocol, Query: n.query,
			Signer: auth.NewSigner(n.folder.key), Verifier: n.verifier, Machine: n.o.Machine,
			Store: n.rows, Log: log, Outbox: &n.front, Sessions: host.DefaultSessions(),
			Allowed: func(key auth.PublicKey) bool { return n.allowed[transport.Key(key)] },
			Event:   n.event, Evidence: known, Record: record,
			Beside: n.worker.do, InTurn: n.inTurn,
		}, host.Recovery{
			Records: func(yield func([]byte) error) error {
				for _, record := range records {
					if err := yield(record); err != nil {
						return err
					}
				}
				return nil
			},
			Clean: clean(log, fresh), Boot: log.Boot(), Next: log.Next(),
			Epochs: n.folder.chain(fresh),
		})
		return err
	})
	if errors.Is(err, ErrWrongMachine) {
		return err
	}
	if errors.Is(err, host.ErrNotMember) {
		return fmt.Errorf("%s: %w", n.o.Dir, n.replaced())
	}
	if err != nil {
		return fmt.Errorf("%s: %w", n.o.Dir, errors.Join(err, n.rows.Err()))
	}
	n.keepEpochs()
	n.mu.Lock() // the server listens already
	defer n.mu.Unlock()
	for _, x := range n.host.Closings() {
		if conf, err := placement.Decode(x.Next); err == nil {
			n.admit(conf.Keys())
		}
	}
	n.wantSync = n.host.NeedsSync()
	return nil
}

// knownKeys are the members and then the clients.
func (n *Node) knownKeys() []auth.PublicKey {
	keys := n.members.Load().conf.Keys()
	for key := range n.allowed {
		keys = append(keys, auth.PublicKey(key))
	}
	return keys
}

// ID is the replica's index in its group.
func (n *Node) ID() int { return n.folder.id }

// Stop begins a clean stop: a primary abdicates, everything is synced.
func (n *Node) Stop() { n.once.Do(func() { close(n.stop) }) }

// Wait returns once the node has stopped: nil after Stop, else why.
func (n *Node) Wait() error {
	<-n.done
	return n.err
}

func (n *Node) wake() {
	select {
	case n.poke <- struct{}{}:
	default:
	}
}

// after has the loop call do so many ticks later, if it still runs then.
func (n *Node) after(ticks pbft.Ticks, do func()) {
	time.AfterFunc(time.Duration(ticks)*tick, func() {
		select {
		case n.calls <- do:
		case <-n.done:
		}
	})
}

// close releases whatever open got.
func (n *Node) close() error {
	var errs []error
	if n.monitor != nil {
		n.monitor.close()
	}
	if m := n.members.Load(); m != nil {
		for _, l := range m.links {
			if l != nil {
				l.Close()
			}
		}
	}
	if n.server != nil {
		errs = append(errs, n.server.Close())
	}
	if n.inbox != nil {
		n.inbox.Close()
	}
	if n.worker != nil {
		n.worker.close()
	}
	if n.host != nil {
		n.host.Close()
	}
	if n.filer != nil {
		n.filer.close()
	}
	if n.rows != nil {
		errs = append(errs, n.rows.Close())
	}
	if n.log != nil {
		errs = append(errs, n.log.Close(false))
	}
	if n.lock != nil {
		errs = append(errs, n.lock.Close())
	}
	return errors.Join(errs...)
}

// formerKeys is how many keys of a member are let in, the present one among them: who
// had one is told what has changed. Each has connections and queues of its own.
const formerKeys = 4

// admit lets the members of a newer epoch in. The caller holds mu.
func (n *Node) admit(members []auth.PublicKey) {
	for id, key := range members {
		had := slices.DeleteFunc(n.known[id], func(k transport.Key) bool { return k == transport.Key(key) })
		for ; len(had) >= formerKeys; had = had[1:] {
			for _, l := range n.clients[had[0]] {
				go l.Close() // which waits for goroutines that may wait for mu
			}
		}
		n.known[id] = append(had, transport.Key(key))
	}
}

// allow lets clients and members in, and those who were members of late.
func (n *Node) allow(key transport.Key) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.allowed[key] || slices.ContainsFunc(n.known, func(keys []transport.Key) bool { return slices.Contains(keys, key) })
}

func (n *Node) opened(l *transport.Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.clients[l.Key()] = append(n.clients[l.Key()], l)
}

func (n *Node) drained(l *transport.Link) { n.linkUp(auth.PublicKey(l.Key())) }

func (n *Node) closed(l *transport.Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	list := n.clients[l.Key()]
	for i, have := range list {
		if have == l {
			list = append(list[:i:i], list[i+1:]...)
			break
		}
	}
	if len(list) == 0 {
		delete(n.clients, l.Key())
	} else {
		n.clients[l.Key()] = list
	}
}

// ToReplica implements host.Outbox.
func (n *Node) ToReplica(id int, f *wire.Frame) {
	if l := n.members.Load().to(id); l != nil {
		n.sends.Send(l, f.Raw())
		n.monitor.sent(f)
	}
}

// ToClient implements host.Outbox: the connection that asked gets it, or, if
// that is gone, every one of the client; its sessions tell them apart.
func (n *Node) ToClient(key auth.PublicKey, f *wire.Frame) {
	if what, ok := requested(f); ok {
		n.shares.end(transport.Key(key), what, true, time.Now())
	}
	if l := n.askers.find(asker{transport.Key(key), pbft.ThreadOf(f)}); l != nil {
		n.sends.Send(l, f.Raw())
		return
	}
	n.mu.Lock()
	list := n.clients[transport.Key(key)]
	n.mu.Unlock()
	for _, l := range list {
		n.sends.Send(l, f.Raw())
	}
}
