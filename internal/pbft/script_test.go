package pbft

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// TestScripts runs the protocol stories in testdata on four replicas, r0 to r3. After
// an intended change, run it with -rewrite and review the difference. The commands:
//
//	init [interval=K] [window=W]   start the group; quota=N limits a client's pending requests
//	request n=(1,2) [to=(..)]      the client sends these requests, one after the other
//	propose n=1 seq=1 to=(..)      r0 signs a pre-prepare outside the protocol
//	read n=1 [to=(..)]             the client sends an unordered read
//	tick n=10                      time passes
//	drop [from=] [to=] [kind=]     the network loses such messages, until
//	heal                           ends all losses
//	link r=3                       the replica's links come up again
//	stall r=1, sync r=1            its disk stops and resumes syncing
//	crash r=1, restart r=1         it loses its memory and its unsynced records
//	install r=3                    its host finishes the state transfer
//	suspect r=(1,2)                they leave their view
//	client                         a session starts to judge the replies to request 1
//	lie r=3 view=0                 it gets the tentative reply that [1] has slot 1
//	state                          print where each replica stands
//
// Each command runs until no message is in flight, and prints what the replicas did.
// show=(..) limits that to some replicas, "quiet" to replies, and status messages
// are printed only with "statuses". [1 2] is the batch of requests 1 and 2.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			s := &script{world: newWorld(4), now: 1, names: map[wire.Digest]string{{}: "null"}, states: map[message.Seq]Installed{}}
			datadriven.RunTest(t, file, s.run)
		})
	}
}

// script is a group on a first-in, first-out network without delay.
type script struct {
	*world
	t      *testing.T
	cmd    *datadriven.TestData
	out    strings.Builder
	now    message.Ticks
	hosts  []*scriptHost
	mail   []parcel
	drops  []func(parcel) bool
	names  map[wire.Digest]string    // of requests and batches
	states map[message.Seq]Installed // after each executed slot
	caller *scriptClient
}

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	s.t, s.cmd = t, d
	s.out.Reset()
	switch d.Cmd {
	case "init":
		p := &s.cfg.Params
		p.Interval, p.Window = message.Seq(s.ints("interval", 256)[0]), message.Seq(s.ints("window", 32)[0])
		p.Log, p.ClientCount = 2*p.Interval, s.ints("quota", p.ClientCount)[0]
		for id := range s.cfg.Members {
			s.hosts = append(s.hosts, &scriptHost{script: s, id: id})
			s.hosts[id].start()
		}
	case "request":
		for _, n := range s.ints("n") {
			s.inject(FromClient, s.request(uint64(n), 1).Frame())
			s.settle()
		}
	case "propose":
		q := s.request(uint64(s.ints("n")[0]), 1).Frame()
		b := s.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: s.clock().Wall, Requests: []wire.Digest{q.Digest()}}))
		s.inject(0, q, b, s.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: message.Seq(s.ints("seq")[0]), Digest: b.Digest()})))
	case "read":
		for _, id := range s.replicas("to") {
			s.hosts[id].step(Reading{s.client.Public(), &message.Read{Nonce: uint64(s.ints("n")[0])}})
		}
	case "tick":
		for range s.ints("n")[0] {
			s.now++
			for _, h := range s.hosts {
				h.step(s.clock())
			}
			s.settle()
		}
	case "drop":
		from, to, kind := s.replicas("from"), s.replicas("to"), ""
		d.MaybeScanArgs(t, "kind", &kind)
		s.drops = append(s.drops, func(p parcel) bool {
			return slices.Contains(from, p.from) && slices.Contains(to, p.to) && (kind == "" || kind == message.Kind(p.frame.Kind).String())
		})
	case "client":
		s.caller = newScriptClient(s)
	case "heal":
		s.drops = nil
	default:
		for _, id := range s.replicas("r") {
			s.hosts[id].command(d.Cmd)
		}
	}
	s.settle()
	return s.out.String()
}

// ints returns an argument of the command, which is required unless it has a default.
func (s *script) ints(key string, otherwise ...int) (values []int) {
	if otherwise != nil && !s.cmd.HasArg(key) {
		return otherwise
	}
	s.cmd.ScanArgs(s.t, key, &values)
	return values
}

func (s *script) replicas(key string) []int { return s.ints(key, 0, 1, 2, 3) }

func (s *script) clock() Clock { return Clock{s.now, 10 * int64(s.now)} }

func (s *script) inject(from int, frames ...*wire.Frame) {
	for _, f := range frames {
		s.describe(f)
		for _, to := range s.replicas("to") {
			s.mail = append(s.mail, parcel{from, to, f})
		}
	}
}

// settle runs rounds until nothing is left to do.
func (s *script) settle() {
	for range 1000 {
		mail := s.mail
		s.mail = nil
		for _, h := range s.hosts {
			for _, p := range mail {
				if p.to == h.id && !slices.ContainsFunc(s.drops, func(drop func(parcel) bool) bool { return drop(p) }) {
					h.receive(p)
				}
			}
			h.step(Flush{})
			h.sync()
			s.caller.poll(h)
		}
		if len(mail)+len(s.mail) == 0 {
			return
		}
	}
	s.cmd.Fatalf(s.t, "the replicas never stop sending")
}

// describe renders a frame, and remembers the names of requests and batches.
func (s *script) describe(f *wire.Frame) string {
	list := func(digests []wire.Digest) (names []string) {
		for _, d := range digests {
			names = append(names, cmp.Or(s.names[d], "view-change"))
		}
		return names
	}
	text := ""
	switch b := message.Body(s.msg(s.t, f).Message).(type) {
	case *message.Request:
		text = fmt.Sprint(b.Number)
		s.names[f.Digest()] = text
	case *message.Batch:
		text = fmt.Sprint(list(b.Requests))
		s.names[f.Digest()] = text
	case *message.Vote:
		text = s.vote(*b)
	case *message.Checkpoint:
		text = fmt.Sprintf("seq=%d", b.Seq)
	case *message.ViewChange:
		text = fmt.Sprintf("view=%d stable=%d", b.View, message.SeqOf(b.Stable))
		for _, p := range b.Prepared {
			text += " prepared(" + s.vote(p.Vote) + ")"
		}
	case *message.NewView:
		text = fmt.Sprintf("view=%d", b.View)
		for _, p := range b.Proposals {
			text += " pre-prepare(" + s.vote(*message.VoteOf(p)) + ")"
		}
	case *message.Status:
		if text = fmt.Sprintf("answer executed=%d claims=%v", b.Executed, list(b.Claims)); b.Ask {
			text = fmt.Sprintf("request executed=%d", b.Executed)
		}
	case *message.Fetch:
		text = strings.Join(list(b.Digests), " ")
	}
	return message.Kind(f.Kind).String() + " " + text
}

func (s *script) vote(v message.Vote) string {
	return fmt.Sprintf("view=%d seq=%d %s", v.View, v.Seq, s.names[v.Digest])
}

// scriptHost drives one replica through the exported API, with real signatures. Its
// state is the history digest, which it rebuilds from the log at a restart.
type scriptHost struct {
	anyone
	script   *script
	id       int
	replica  *Replica // nil while it is down
	opener   *message.Opener
	starts   uint64
	disk     [][]byte // synced records
	unsynced [][]byte
	appended uint64         // since the start
	held     []message.Send // until the next sync
	wantSync bool
	stalled  bool
	transfer message.Seq
	executed []uint64 // request numbers, since the start
}

func (h *scriptHost) Judge(q *message.Request, _ int64) Admission {
	if slices.Contains(h.executed, q.Number) {
		return Executed
	}
	return Admissible
}

func (h *scriptHost) printf(format string, args ...any) {
	if s := h.script; !s.cmd.HasArg("quiet") && slices.Contains(s.replicas("show"), h.id) {
		if s.cmd.Cmd == "tick" {
			fmt.Fprintf(&s.out, "t=%d ", s.now)
		}
		fmt.Fprintf(&s.out, "r%d %s\n", h.id, fmt.Sprintf(format, args...))
	}
}

func (h *scriptHost) command(name string) {
	switch s := h.script; name {
	case "link":
		h.step(LinkUp{message.ToAll})
	case "stall", "sync":
		h.stalled = name == "stall"
	case "crash":
		h.printf("loses %d unsynced records", len(h.unsynced))
		*h = scriptHost{script: s, id: h.id, starts: h.starts, disk: h.disk}
	case "restart":
		h.start()
	case "suspect":
		var e Effects
		h.replica.eff = &e
		h.replica.leave(h.replica.view+1, message.ReasonTimeout)
		h.apply(&e)
	case "lie":
		s.caller.receive(h.id, message.Reply{Status: message.Tentative, View: message.View(s.ints("view")[0]), Seq: 1}, "[1]")
	case "install":
		h.step(s.states[h.transfer])
	case "state":
		if h.replica == nil {
			h.printf("is down")
			return
		}
		var e Effects
		h.replica.Step(Flush{}, &e)
		h.apply(&e)
		p := h.replica.Report(0)
		h.printf("view=%d active=%v executed=%d stable=%d timer=%v", p.View, p.Active, p.Executed, p.Stable, e.Wake)
	default:
		s.cmd.Fatalf(s.t, "unknown command %q", name)
	}
}

func (h *scriptHost) start() {
	s := h.script
	log := Restore{Config: s.cfg}
	for _, record := range h.disk {
		if err := log.Record(record); err != nil {
			s.t.Fatal(err)
		}
	}
	h.starts++
	var e Effects
	o := Options{Config: s.cfg, Self: h.id, Signer: s.signers[h.id], Judge: h, Counter: h.starts, Archive: s.cfg.Params.Log}
	h.replica, h.opener = log.Replica(o, Applied{}, h.starts == 1, &e), message.NewOpener(s.cfg, auth.Ed25519{})
	h.apply(&e)
	h.step(s.clock())
}

func (h *scriptHost) receive(p parcel) {
	if h.replica == nil {
		return
	}
	m, verdict, err := h.replica.AdmitFrame(p.from, p.frame)
	if verdict != VerdictAccept {
		h.script.t.Fatalf("r%d: verdict %d: %v", h.id, verdict, err)
	}
	switch v, verdict := h.replica.AdmitMessage(p.from, m, h.opener, func(*message.Request) bool { return false }); verdict {
	case VerdictAccept:
		h.step(Received{p.from, v})
	case VerdictInvalid:
		h.script.t.Fatalf("r%d: false signature in a %v", h.id, m.Kind())
	}
}

func (h *scriptHost) step(in Input) {
	if h.replica != nil {
		var e Effects
		h.replica.Step(in, &e)
		h.apply(&e)
	}
}

func (h *scriptHost) apply(e *Effects) {
	s := h.script
	for _, x := range e.Accused {
		h.printf("accuses r%d of %v, proven=%v", x.Culprit, x.Charge, h.opener.Verify(x) == nil)
	}
	for _, ev := range e.Events {
		h.event(ev)
	}
	h.send(e.Eager)
	h.unsynced, h.held = append(h.unsynced, e.Records...), append(h.held, e.Sends...)
	h.appended += uint64(len(e.Records))
	h.wantSync = h.wantSync || e.Sync || len(e.Sends) > 0
	for _, o := range e.Execute {
		h.printf("executes seq=%d %s", o.Seq, s.names[o.Digest])
		s.caller.answer(h.id, &o, message.Reply{Status: message.Done})
		if other, ok := s.states[o.Seq]; ok && other.History != o.History {
			s.t.Fatalf("I1: r%d executes another batch in slot %d", h.id, o.Seq)
		}
		s.states[o.Seq] = Installed{Seq: o.Seq, Time: max(o.Time, s.states[o.Seq-1].Time), History: o.History}
		for _, q := range o.Requests {
			h.executed = append(h.executed, q.Number)
		}
		if o.Interval {
			e.Roots = append(e.Roots, o.Seq)
		}
	}
	for _, x := range e.Reads {
		if x.Late {
			h.printf("tells the client to retry read %d", x.Read.Nonce)
		} else {
			h.printf("answers read %d at seq=%d", x.Read.Nonce, h.replica.Report(0).Executed)
		}
	}
	if e.Transfer != nil && e.Transfer.Seq != h.transfer {
		h.transfer = e.Transfer.Seq
		h.printf("asks its host for the state at seq=%d", h.transfer)
	}
	for _, seq := range e.Roots {
		h.step(Rooted{message.Checkpoint{Seq: seq, Time: s.states[seq].Time, Root: s.states[seq].History}})
	}
}

func (h *scriptHost) event(e Event) {
	switch e.Kind {
	case EventIgnored, EventRelayed: // duplicates are noise, and a relay shows as a send
	case EventLeft:
		h.printf("leaves for view=%d: %v", e.View, e.Reason)
	case EventEntered, EventJoined:
		h.printf("%v view=%d", e.Kind, e.View)
	case EventHalted:
		h.script.t.Fatalf("r%d halted: %v", h.id, e.Reason)
	default:
		h.printf("%v seq=%d", e.Kind, e.Seq)
	}
}

func (h *scriptHost) sync() {
	for h.wantSync && !h.stalled {
		if len(h.unsynced) > 0 {
			h.printf("syncs its log")
		}
		h.send(h.held)
		h.disk, h.unsynced, h.held, h.wantSync = append(h.disk, h.unsynced...), nil, nil, false
		h.step(Synced{h.appended})
	}
}

func (h *scriptHost) send(sends []message.Send) {
	s := h.script
	for _, x := range sends {
		to, text := "all", s.describe(x.Frame)
		if x.To != message.ToAll {
			to = fmt.Sprint("r", x.To)
		}
		if author := x.Frame.Author; author != wire.NoAuthor && int(author) != h.id {
			text += fmt.Sprint(" by r", author)
		}
		if message.Kind(x.Frame.Kind) != message.KindStatus || s.cmd.HasArg("statuses") {
			h.printf("-> %s: %s", to, text)
		}
		for id := range s.cfg.Members {
			if id != h.id && (x.To == message.ToAll || x.To == id) {
				s.mail = append(s.mail, parcel{h.id, id, x.Frame})
			}
		}
	}
}
