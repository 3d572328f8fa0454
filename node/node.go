package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/auditlog"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/recovery"
)

// Options of a node.
type Options struct {
	// Dir is the node's data directory, made by `tagma init`, CreateCluster or Create.
	Dir string
	// Addresses override registered addresses, by node ID; nodes are still identified
	// by their keys. The node listens on its own entry unless Listen is set.
	Addresses map[int]string
	// Listen is the host:port to bind, such as ":7400" for all interfaces. It does not
	// change where others reach the node. Empty means the node's own address, or all
	// interfaces if the host resolves that name to loopback although the cluster has other hosts.
	Listen string
	// FS is where log, rows and evidence are; nil is the operating system's.
	FS storage.FS
	// Machine is the replicated service; nil is the key-value store.
	Machine machine.Machine
	// Behave wraps the outbox of a replica that shall misbehave; nil is
	// correct. It is refused outside a demo cluster. after calls a function so
	// many ticks later, in the node's turn.
	Behave func(cfg *message.Config, self int, signer auth.Signer, next host.Outbox, after func(message.Ticks, func())) (host.Outbox, error)
	// ClockError, if set, returns a duration that the node adds to the host's clock, to test a wrong one.
	// It is refused outside a demo cluster. Calls are frequent, and never concurrent.
	ClockError func() time.Duration
	// Log receives the node's log; nil discards it.
	Log *slog.Logger
	// Renew is the interval of key rotation, which needs at least four nodes;
	// 0 disables it. See ErrRenewed.
	Renew time.Duration
	// Renewed, if set, is called by Run after each key rotation, while the node is stopped.
	Renewed func()
	// Startup, if set, follows each start for a service manager, until the node is ready as /readyz
	// defines it. The status says what it waits for, and is empty in the last call. Started is true once it is
	// safe to restart another node: in that call, or at once in the first start of a founding member.
	Startup func(started bool, status string)
	// TrustAge limits how long the node relies on the membership that it last confirmed with
	// a quorum of group 0; after that it fails with client.ErrTrustExpired. 0 means no limit.
	TrustAge time.Duration
	// Idle, if set, is called on its own goroutine once the node has had no work for
	// two seconds. `tagma start` passes debug.FreeOSMemory.
	Idle func()
	// Memory is the budget in bytes from which caches and write buffers are sized: at
	// least 128 MiB, and 1 GiB if 0. It is lowered to three quarters of a cgroup limit.
	// The Go runtime's own limit is left to the program; see debug.SetMemoryLimit.
	Memory int64
	// Monitor is the loopback address for /metrics, /livez, /readyz and
	// /debug/state; empty for none.
	Monitor string
	// Metrics is an address for only /metrics, /livez and /readyz, without
	// authentication. It may be reachable from other hosts; empty for none.
	Metrics string
	// MetricsTLS, if set, makes the listener at Metrics use TLS. It may require client certificates.
	MetricsTLS *tls.Config
	// AuditLog is a file that gets one JSON line for each ordered operation and each refusal;
	// empty for none. See docs/operating/access.md#the-audit-log.
	AuditLog string
	// AuditReads adds the unordered reads to AuditLog.
	AuditReads bool
	// AuditReopen makes the node reopen AuditLog for each signal; see signal.Notify. It must not be closed.
	AuditReopen <-chan os.Signal
	// AcceptRollback lets a group whose states differ serve again although its versions cannot jump, because its
	// machine is no machine.Bumper. Acknowledged writes may then be lost unnoticed.
	AcceptRollback bool

	endpoints *endpoints // of Run; nil: the node has its own
}

// Node is a running node. Start returns one; Run manages one.
type Node struct {
	o      Options
	folder *folder
	began  time.Time

	// One of each in the process, however many groups it hosts.
	disk      *disk
	peers     *peers
	scheduler *scheduler
	verifier  *signatures
	versions  *versions
	monitor   *monitor
	endpoints *endpoints
	salvages  salvages
	vitals    vitals
	audit     *auditlog.Log // nil without Options.AuditLog

	machine *machineGuard
	saved   directoryFile
	agent   *recovery.Agent // nil until the WAL is open
	tasks   sync.WaitGroup  // see spawn

	corrections correctionsFile
	accusations *accusations // nil until the WAL is open
	convictions convictionLog

	releaseFiles func() // ends the reservation of ownFiles

	lineage    *control.Lineage
	registered chan string // the node's newest address; capacity 1

	core     *multihost.Node // nil until every joined group is restored
	replicas []*replica      // one for each group with an open store
	closed   closedCounts    // of earlier replicas
	queued   []func()        // for the next round

	poke    chan struct{} // asks the loop for a round
	calls   chan func()   // for the loop to run
	stop    chan struct{} // closed by Stop
	once    sync.Once
	closing chan struct{} // closed when the loop takes no more work
	done    chan struct{} // closed when err is set and everything is released
	err     error

	// turn is the loop lock. It guards the parts above and the fields below.
	turn     sync.Mutex
	over     bool  // the parts are not open yet, or must not be used any more
	broken   error // why, if not because of Stop
	timer    *time.Timer
	alarm    time.Time   // when the timer fires; zero if it is not running
	busy     bool        // the host wanted ticks when it was last asked
	idle     *time.Timer // calls Options.Idle
	lastSync time.Duration
	cpu      cpuProbe
	load     admission.Saturation
	roundAt  time.Time // when the present round began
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
	if o.Idle == nil {
		o.Idle = func() {}
	}
	if o.AuditReads && o.AuditLog == "" {
		return nil, advice.Refuse("name its file with --audit-log", "reads cannot be recorded without an audit log")
	}
	if err := checkSystem(runtime.GOOS, o.Log); err != nil {
		return nil, err
	}
	if err := checkFileLimit(0); err != nil {
		return nil, err
	}
	if err := files.CheckServed(o.Dir); err != nil {
		return nil, err
	}
	f, err := openFolder(o.Dir)
	if err != nil {
		return nil, err
	}
	if f.Address == "" {
		return nil, fmt.Errorf("%s: %w", o.Dir, f.replaced(nil))
	}
	if (o.Behave != nil || o.ClockError != nil) && !f.Genesis.Demo {
		return nil, errors.New("only the replicas of a demo cluster can be told to misbehave")
	}
	if o.Renew > 0 && (!f.Genesis.Renewal || f.Directory.Head.GroupSize < 4) {
		return nil, advice.Refuse("omit --renew", "key rotation is not available: the cluster was created with --renewal=false or has fewer than four nodes")
	}
	for id := range o.Addresses {
		if id < 0 || id >= len(f.Directory.Nodes) {
			return nil, advice.Refuse("name one of its nodes", "an address is given for node %d, and this cluster has %d nodes", id, len(f.Directory.Nodes))
		}
	}
	confirmed := f.confirmedAt()
	if err := checkTrust(o, confirmed); err != nil {
		return nil, err
	}
	n, err := newNode(o, f)
	if err != nil {
		return nil, err
	}
	if err := n.open(); err != nil {
		n.close()
		return nil, err
	}
	n.spawnTasks(o, f, confirmed)
	go n.machine.awaitPeers(n.closing, n.wake)
	n.disk.start(n.closing, n.wake)
	go n.run()
	return n, nil
}

// spawnTasks starts the background tasks of a node that has opened.
func (n *Node) spawnTasks(o Options, f *folder, confirmed time.Time) {
	if o.Renew > 0 {
		n.spawn(n.renewer)
	}
	if o.TrustAge > 0 {
		n.spawn(func(ctx context.Context) { n.keepTrust(ctx, confirmed) })
	}
	if f.listensAsRegistered(o) {
		n.spawn(n.followAddress)
	}
	if o.Startup != nil {
		n.spawnStartupReport()
	}
	if !files.Served(f.Genesis, f.Directory.Snapshot) {
		n.spawn(n.stopUnlessServed)
	}
	n.spawn(n.rediscover)
	n.spawn(n.salvager)
	n.shareDisk()
}

// newNode connects the parts of a node. It opens no file and no socket.
func newNode(o Options, f *folder) (*Node, error) {
	first, err := f.Genesis.Config()
	if err != nil {
		return nil, err
	}
	budget, err := memory.Resolve(o.Memory)
	if err != nil {
		return nil, err
	}
	if int64(budget) < o.Memory {
		o.Log.Warn("lowering the memory budget to fit the cgroup limit", "budget", budget)
	}
	o.Memory = int64(budget)
	n := &Node{o: o, folder: f, began: time.Now(), over: true, disk: newDisk(o),
		poke: make(chan struct{}, 1), calls: make(chan func()), stop: make(chan struct{}), closing: make(chan struct{}), done: make(chan struct{})}
	n.salvages.next = make(chan uint64, 1)
	n.lineage, n.registered = f.lineage(), make(chan string, 1)
	n.monitor, n.endpoints = newMonitor(n.state), cmp.Or(o.endpoints, new(endpoints))
	n.monitor.registry.MustRegister(gauges{n})
	if n.peers, err = newPeers(o, f, n.monitor, n.wake); err != nil {
		return nil, err
	}
	n.peers.admit(first.Members)
	n.peers.announce(f.Directory) // the node listens before it has opened its groups
	n.saved.version, n.saved.log.Dir = f.Directory.Version, o.Dir
	n.verifier = newSignatures(first, budget.SignatureTables(), func(key auth.PublicKey) bool { return n.peers.allow(key) })
	n.monitor.registry.MustRegister(n.verifier)
	n.peers.inbox.OnRead(n.verifier.checkAhead)
	n.peers.inbox.OnArrival(n.arrived)
	n.scheduler = admission.NewScheduler(n.peers.inbox, scheduled{n})
	return n, nil
}

// open locks the directory, listens and recovers the replica.
func (n *Node) open() (err error) {
	n.releaseFiles = fdlimit.Process.Hold(ownFiles)
	if err := n.disk.acquire(); err != nil {
		return n.disk.openFailed(err)
	}
	if n.machine, err = preflight(n.o, n.folder, n.peers.identity); err != nil {
		return err
	}
	if n.machine.check.Refusal() == nil { // otherwise that is the cause
		if err := checkMachine(n.o.Machine, n.folder); err != nil {
			return err
		}
	}
	if err := n.salvageStores(); err != nil {
		return err
	}
	if err := n.openAudit(); err != nil {
		return err
	}
	n.turn.Lock()
	defer n.turn.Unlock()
	if err := n.peers.serve(n.o, n.folder); err != nil { // first, so that a port in use leaves the WAL as it was
		return err
	}
	n.monitor.registry.MustRegister(connectionMetrics{n.peers.server})
	if err := n.recover(); err != nil {
		return err
	}
	if n.o.Monitor != "" || n.o.Metrics != "" || n.o.Startup != nil { // otherwise nobody can ask whether it is ready
		n.core.AwaitLinks()
	}
	if err := n.endpoints.show(n.monitor, n.o); err != nil {
		return err
	}
	if err := checkFileLimit(len(n.peers.nodes)); err != nil {
		return err
	}
	n.timer, n.alarm, n.over = time.NewTimer(tick), time.Now().Add(tick), false
	wal := n.disk.wal
	n.idle = time.AfterFunc(idleTime, func() {
		n.disk.cache.DropNodes()
		n.confirmWAL(wal)
		n.o.Idle()
	})
	return nil
}

// recover opens the WAL, and the groups that the node has joined.
func (n *Node) recover() error {
	f, d := n.folder, n.disk
	stored, err := d.storedGroups()
	if err != nil {
		return d.failed(err)
	}
	records, err := d.open(f)
	if err != nil {
		return err
	}
	o := multihost.Options{Driver: driver{n}, Log: d.wal, Signer: auth.NewSigner(f.Key), Verifier: n.verifier, Protocol: f.Genesis.Protocol,
		Founding: f.Founding, Directory: f.Directory, Plan: plan, Room: n.room, Vitals: n.reportVitals, Latency: n.reportLatency, Links: n.reportLinks, Background: n.background, Fenced: n.exportFenced}
	o.Corrections, o.SaveCorrections = n.corrections.open(n.o.Dir, n.o.Log), n.corrections.save
	o.Forwarded, o.Audit, o.Admission, o.Usage = n.forwarded, n.reportAudit, n.reportAdmission, n.reportUsage
	o.Costly = newCostLog(n.o.Log, n.o.Machine).add
	n.accusations = openAccusations(n.o.FS, n.o.Dir, f.Directory.Snapshot, n.o.Log)
	n.convictions.skip(f.Directory.Snapshot)
	o.MissedLinks, o.Accusations, o.Meter = n.warnOfMissedLinks, n.accusations.report, copyMeter{n}
	rec := multihost.Recovery{Stored: stored, Recovery: host.Recovery{Records: records.Replay, Clean: datadir.Clean(d.wal, records), Boot: d.wal.Boot(), Next: d.wal.Next()}}
	rec.Epochs, rec.Member = f.chain(len(records) == 0), f.inFirstGroup()
	n.versions = &versions{dir: n.o.Dir, signer: o.Signer, log: n.o.Log, required: f.Requires, build: buildOf(n.o.Machine),
		machines: protocol.MachineRangeOf(n.o.Machine), directoryMachine: f.Directory.Policy.MachineVersion(), requiredMachine: f.RequiresMachine}
	n.agent = recovery.NewAgent(recovery.AgentOptions{Dir: n.o.Dir, Genesis: f.Genesis, Machine: n.o.Machine, Log: n.o.Log, FS: d.fsys, Memory: d.memory,
		InRound: func(do func(*multihost.Node)) { n.inRound(func() { do(n.core) }) }})
	o.Require, o.Recoverer = n.versions.support, n.agent
	if err = d.guard(func() (err error) { n.core, err = multihost.Open(o, rec); return err }); err == nil && len(n.replicas) == 0 {
		err = n.machine.admitEmpty()
	}
	if err == nil {
		n.machine.record(d)
	} else if !errors.Is(err, ErrWrongMachine) {
		return fmt.Errorf("%s: %w", n.o.Dir, err)
	}
	return err
}

// keepEpochs records the membership outside the WAL and the store, so that a node that
// loses both still knows whom to ask. A replaced node leaves that to its WAL.
func (n *Node) keepEpochs(r *replica) {
	grown := n.folder.extend(r.first, r.store.rows, r.cfg.Epoch)
	for _, x := range n.folder.Epochs {
		if conf, err := placement.Decode(x.Next); err == nil {
			n.peers.admit(conf.Keys())
		}
	}
	if !grown || r.seat < 0 {
		return
	}
	if err := files.WriteEpochs(n.o.Dir, n.folder.Epochs); err != nil {
		n.o.Log.Warn("cannot record the new membership", "error", err)
	}
}

// ID is the node's ID. In a group that was never resized it is also the replica's index.
func (n *Node) ID() int { return n.folder.ID }

// Stop begins a clean stop: a primary abdicates, everything is synced.
func (n *Node) Stop() { n.once.Do(func() { close(n.stop) }) }

// Wait returns once the node has stopped: nil after Stop, else why.
func (n *Node) Wait() error {
	<-n.done
	return n.err
}

// close releases whatever open got.
func (n *Node) close() error {
	defer n.releaseFiles()
	if n.o.endpoints == nil {
		n.endpoints.close()
	} else {
		n.endpoints.showRestart(n.folder.ID)
	}
	n.tasks.Wait()
	if n.agent != nil {
		n.agent.Close()
	}
	err := n.peers.close()
	if n.core != nil {
		n.core.Close()
	}
	if n.audit != nil {
		n.audit.Close()
	}
	n.corrections.writing.Wait()
	n.accusations.close()
	n.saved.close(&n.o, n.folder.Directory)
	return errors.Join(err, n.disk.close())
}

// ToReplica implements host.Outbox. Applications do not call it.
func (n *Node) ToReplica(id int, f *wire.Frame) {
	if r := n.replica(f.Group); r != nil && id < len(r.members) {
		n.peers.toPeer(r.members[id], f)
	}
}

// ToClient implements host.Outbox. Applications do not call it.
func (n *Node) ToClient(key auth.PublicKey, f *wire.Frame) { driver{n}.Reply(key, f) }
