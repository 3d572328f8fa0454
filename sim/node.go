package sim

import (
	"errors"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim/internal/unscripted"
)

// node is one process that hosts one replica: a real host on a modelled disk
// and clock. A twin is a second node with the identity of a first.
type node struct {
	w       *World
	slot    int      // index among the nodes
	c       *Chooser // when it does things
	data    *Chooser // what becomes of its disk
	id      int      // identity: the replica it is
	kind    string   // "": correct; else how it is Byzantine
	fs      *storage.CrashFS
	rowFS   *storage.CrashFS // of Pebble, if rows are there
	rows    storage.Store
	disk    *disk
	saved   *directory.Update // its directory file, which may be old; nil: none
	process *fullNode         // nil while it is down
	host    *host.Host        // of the process; nil until a newcomer has its seat
	machine machine.Machine
	seen    *memory
	book    []*message.Evidence // what it recorded, in every life
	whim    *whim               // when it strikes, if it is Byzantine
	rounds  int                 // ever
	old     picture             // what its disk held at its last damage

	corruption corruption    // since its last start
	improviser *improviser   // nil unless it is an unscripted liar
	suspect    int           // bytes from faulty replicas since its memory was last walked
	excessAt   message.Ticks // when that walk found too much; 0: it did not

	saboteur *unscripted.Saboteur // nil unless it is a selective liar

	corrections multihost.Corrections // of its clock, as saved
	suspension  suspension            // of its host

	epoch    uint64
	front    host.Outbox // where it sends, if it is Byzantine
	replaced bool        // a newcomer is about to take its place

	absent    absence
	up        bool
	boot      uint32 // counts starts: events of an earlier life are void
	inbox     []arrival
	slow      []slowArrival // since its last round
	working   bool          // an evRound is on its way
	ticking   bool          // an evTick is
	paused    micros
	dark      bool // its power failed within the present event
	halted    bool // a Byzantine one that gave up
	syncing   int  // records that the sync under way covers; -1: none
	syncID    uint32
	want      bool // another sync is wanted
	offset    int64
	rate      int64 // of its clock, millionths
	at        uint64
	nth       int         // operation within the slot being executed
	digest    digester    // of the writes since the last commit
	sum       [32]byte    // scratch for it
	partial   bool        // a state is being installed
	installed message.Seq // slot of the last that was
	queue     []job       // what its host wants done beside it
}

// arrival is a frame that waits to be looked at.
type arrival struct {
	from  host.Source // its Client is the key of the link, also for a replica
	frame *wire.Frame
}

func (n *node) correct() bool { return n.kind == "" }

// misbehaves reports whether a behaviour stands between its host and the network.
func (n *node) misbehaves() bool {
	return !n.correct() && n.kind != "twins" && n.kind != "decay" && n.kind != kindSelective
}

func (n *node) key() auth.PublicKey { return n.w.signers[n.id].Public() }

// local is the node's own time.
func (n *node) local() micros { return n.w.now/1_000_000*n.rate + n.w.now%1_000_000*n.rate/1_000_000 }

func (n *node) ticks() message.Ticks { return message.Ticks(n.monotonic()/tick) + 1 }

func (n *node) wall() int64 { return epochMillis + n.local()/millisecond + n.offset }

// epochMillis is when every run begins, milliseconds since 1970.
const epochMillis = 1_700_000_000_000

// start starts the process on what its disk holds; with create on an empty one.
func (n *node) start(create bool) {
	w := n.w
	n.watch(!create) // a log is made before its replica lives
	log, records, err := w.openLog(n.fs, create, ^uint64(0))
	if errors.Is(err, storage.ErrSyncFault) {
		n.broke(err)
		return
	} else if err != nil {
		n.refused("log", err)
		return
	}
	n.checkRepairs(log, records)
	n.seen.young = n.seen.young[:0]
	for _, record := range records {
		if s, ok := read(record); ok {
			n.seen.know(s)
		}
	}
	n.watch(true)
	n.disk = &disk{log: log, next: log.Next(), memory: n.seen}
	n.boot++
	n.up, n.working, n.ticking, n.syncing, n.want, n.inbox = true, false, false, -1, false, nil
	n.at, n.nth = 0, 0
	n.partial, n.machine = false, n.newMachine()
	n.digest.Reset()
	if w.plan.pebble && n.rows == nil {
		n.reach(rowSteps)
		if n.rows, err = storage.OpenPebble(n.rowFS, "rows", storage.PebbleOptions{MemTableBytes: 8 << 20, CacheBytes: 1 << 20}); err != nil {
			n.rows = nil
			n.refused("rows", err)
			return
		}
	}
	n.open(host.Recovery{Clean: create || log.Closed(), Boot: log.Boot(), Next: log.Next(), Records: multihost.History{Records: records}.Replay})
}

// open starts the production code on the records of the log.
func (n *node) open(rec host.Recovery) {
	var records [][]byte
	var err error
	if n.process, records, err = openFullNode(n, rec); err != nil {
		n.refused("host", err)
		return
	}
	n.keeps(records)
	n.after()
}

// hostOptions returns the part of a host's options that belongs to its driver.
func (n *node) hostOptions() host.Options {
	p := &n.w.plan
	return host.Options{Machine: n, Store: store{n.rows, n}, Allowed: n.w.allowed, Event: n.event, Sessions: p.sessions,
		Rules:  placement.Rules{Operators: []auth.PublicKey{n.w.operator.Public()}},
		Beside: n.beside, InTurn: n.hashing, Journal: p.journal, Archive: p.archive, Evidence: n.book, Record: n.recorded, Tentative: n.stateless()}
}

// keeps checks that a start has the states that must not be lost (D4).
func (n *node) keeps(records [][]byte) {
	if !n.correct() || n.partial || n.host == nil {
		return
	}
	restore := pbft.Restore{Config: host.Newest(n.w.cfg, n.rows, records)}
	for _, record := range records {
		if len(record) > 9 && record[0] != recEpoch && restore.Record(record) != nil {
			panic("sim: a record does not decode")
		}
	}
	_, kept := restore.Kept()
	for _, seq := range kept {
		if executed := n.host.Report().Executed; seq > n.installed && seq <= executed && !n.host.Holds(seq) {
			n.w.violate(n, "D4", "the state after slot "+strconv.Itoa(int(seq))+" is lost")
		}
	}
}

// outbox is where the host sends: the network, behind what makes the node
// Byzantine.
func (n *node) outbox() host.Outbox {
	if n.misbehaves() {
		return facade{n}
	}
	return sender{n}
}

// round hands the inbox to the host.
func (n *node) round(inside func()) {
	n.process.begin(n.ticks(), n.wall())
	if inside != nil {
		inside()
	}
	for _, a := range n.slow {
		if n.host != nil {
			n.host.Arriving(a.from, a.took)
		}
	}
	n.slow = n.slow[:0]
	for i := 0; i < len(n.inbox); i++ {
		a := n.inbox[i]
		f := n.w.unpack(a.frame)
		n.w.delivered++
		n.w.scarcity.work(n, f)
		n.w.note(evRound, n.slot, a.from.Replica, f)
		n.w.check.court.heard(n, f)
		n.process.receive(a.from, f)
	}
	n.inbox = n.inbox[:0]
	n.process.End()
	n.after()
}

// after does what the host wants done after a round.
func (n *node) after() {
	if n.dark {
		return
	}
	if why := n.process.Halted(); why != message.ReasonNone {
		if n.correct() && !(n.replaced && why == message.ReasonReplaced) {
			n.w.violate(n, "halt", "a correct replica halted: "+why.String())
		}
		n.w.mark("halted: " + why.String())
		n.halted = true
		n.die()
		return
	}
	if n.correct() && n.host != nil && n.host.Plane().Divergence().Seq != 0 {
		n.w.violate(n, "halt", "a correct replica has stopped serving, because states differ")
	}
	n.extendDamage()
	n.w.oversight.afterRound(n)
	if n.rounds++; n.rounds%32 == 0 && n.correct() && n.host != nil {
		n.host.Held(n.bounded)
	}
	if err := n.process.Err(); err != nil {
		n.refused("state", err)
		return
	}
	if n.process.NeedsSync() {
		n.want = true
	}
	if n.want && n.syncing < 0 {
		n.sync()
	}
	if n.process.needsFlush() {
		n.flushLater()
	}
	n.process.schedule()
}

// tickSoon makes sure that there is a round at the next tick.
func (n *node) tickSoon() {
	if !n.ticking {
		n.ticking = true
		n.w.later(tick-n.local()%tick+1, event{kind: evTick, to: int32(n.slot), gen: n.boot})
	}
}

// call runs something after a delay, unless the process has ended by then.
func (n *node) call(delay micros, f func()) {
	boot := n.boot
	n.w.call(delay, func() {
		if n.up && n.boot == boot {
			f()
		}
	})
}

// hear takes a frame from a client's link.
func (n *node) hear(client auth.PublicKey, f *wire.Frame) {
	if n.up && n.absent == "" {
		n.inbox = append(n.inbox, arrival{host.Source{Replica: pbft.FromClient, Client: client}, f})
		n.wake()
	}
}

// bounded checks that what may grow stays within its bound.
func (n *node) bounded(what string, have, most int) {
	if have > most {
		n.w.violate(n, "I7", what+": "+strconv.Itoa(have)+", where "+strconv.Itoa(most)+" are allowed")
	}
}

// beside runs work of the host after a while, one thing after the other.
func (n *node) beside(work func()) {
	if n.queue = append(n.queue, job{work, n.w.slowStores().jobTime(n)}); len(n.queue) == 1 {
		n.besideLater()
	}
}

func (n *node) besideLater() {
	n.call(micros(n.c.Scale(1, n.w.plan.lag))+n.queue[0].extra, func() {
		n.queue[0].work()
		if n.queue[0].extra > 0 && n.w.phase == quiet {
			n.w.healedAt = n.w.now // a group is idle only once its slow stores have caught up
		}
		if n.queue = n.queue[1:]; len(n.queue) > 0 {
			n.besideLater()
		}
		n.round(n.process.ran)
	})
}

// flushLater makes the rows durable after a while.
func (n *node) flushLater() {
	n.call(micros(n.c.Scale(100, 50_000)), func() {
		if flushed, ok := n.flush(); ok {
			n.round(func() { n.process.flushed(flushed) })
		}
	})
}

// flush makes the rows durable, unless the power fails.
func (n *node) flush() (applied uint64, ok bool) {
	n.reach(rowSteps)
	applied, err := n.rows.Flush()
	if err != nil && !n.dark {
		panic("sim: flush: " + err.Error())
	}
	return applied, !n.dark
}

// sync starts one that covers what was appended so far.
func (n *node) sync() {
	n.want = false
	n.syncing = len(n.disk.buffer)
	n.syncID++
	d := n.w.syncTime(n)
	n.w.later(d, event{kind: evSynced, to: int32(n.slot), gen: n.syncID})
	if d > 150*millisecond {
		n.call(100*millisecond, func() {
			if n.host != nil {
				n.round(n.host.DiskStall)
			}
		})
	}
}

// synced ends the sync under way.
func (n *node) synced() {
	position, err := n.disk.write(n.syncing)
	n.syncing = -1
	if err != nil {
		n.broke(err)
		return
	}
	n.seen.durable(position)
	n.round(func() { n.process.Synced(position) })
	if n.up && !n.dark && n.disk.bytes > n.w.plan.room {
		n.disk.bytes = 0
		n.cut(false)
	}
}

// cut flushes the rows and drops the log that they make needless. With crash
// the power fails in the middle of it.
func (n *node) cut(crash bool) {
	flushed, ok := n.flush()
	if !ok {
		return
	}
	carry := n.process.carry(flushed)
	if carry == nil {
		return
	}
	for _, record := range n.disk.buffer {
		n.disk.log.Append(record)
	}
	n.disk.buffer, n.syncing, n.want = nil, -1, false
	n.syncID++
	if crash {
		n.fs.CutPower(1 + n.data.Choose(8))
	}
	err := n.disk.log.Cut(carry)
	n.fs.CutPower(0)
	switch {
	case err == nil:
	case n.dark:
		return
	case errors.Is(err, storage.ErrPowerCut):
		n.down(true)
		return
	default:
		n.broke(err)
		return
	}
	n.disk.next = n.disk.log.Next()
	position := n.disk.next - 1
	for _, record := range carry {
		if s, ok := read(record); ok {
			n.seen.know(s)
		}
	}
	n.seen.durable(position)
	n.process.Carried(position) // before anything else is appended
	n.round(nil)
	n.w.mark("cut")
}

// Execute implements machine.Machine, under the checkers' eyes.
func (n *node) Execute(rows machine.Rows, call machine.Call) []byte {
	result := n.machine.Execute(rows, call)
	if isScratch(rows) {
		n.w.check.early.compute(n, call, result)
		return result
	}
	if n.at != call.Seq {
		n.at, n.nth = call.Seq, 0
	}
	n.nth++
	switch {
	case !n.correct():
	case n.w.hostile != nil && call.Protocol != n.w.result.Protocol:
		n.w.violate(n, "access", "the group runs a protocol version that the operator did not enable")
	case n.w.hostile.owns(call):
		n.w.hostile.checkExecution(n, call, n.nth, result)
	default:
		n.w.check.executed(n, call, n.nth, result)
	}
	return result
}

func (n *node) event(e pbft.Event) {
	n.w.check.event(n, e)
	n.w.oversight.event(n, e)
}

func (n *node) recorded(e *message.Evidence, dropped []wire.Digest) {
	n.book = append(slices.DeleteFunc(n.book, func(x *message.Evidence) bool { return slices.Contains(dropped, x.ID()) }), e)
	n.w.check.court.record(n, e)
}

// sender is the outbox of a host: the network.
type sender struct{ n *node }

// ToReplica implements host.Outbox.
func (s sender) ToReplica(id int, f *wire.Frame) {
	if s.n.reach(1); s.n.dark {
		return
	}
	if s.n.correct() {
		s.n.w.check.sent(s.n, f)
		s.n.w.watch(s.n, f)
		s.n.w.overhear(f)
	}
	if s.n.saboteur != nil && id >= 0 && id < s.n.w.plan.n {
		s.n.sabotage(s.n.w.signers[id].Public(), f, func(f *wire.Frame) { s.n.w.transmit(s.n, id, f) })
		return
	}
	s.n.w.transmit(s.n, id, f)
}

// ToClient implements host.Outbox.
func (s sender) ToClient(key auth.PublicKey, f *wire.Frame) {
	switch s.n.reach(1); {
	case s.n.dark:
	case s.n.saboteur != nil:
		s.n.sabotage(key, f, func(f *wire.Frame) { s.n.w.answer(s.n, key, f) })
	default:
		s.n.w.check.early.sent(s.n, f)
		s.n.w.answer(s.n, key, f)
	}
}
