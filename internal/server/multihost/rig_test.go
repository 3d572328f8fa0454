package multihost

import (
	"maps"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

// Numbers of keys. Groups 0, 1 and 2 are on nodes 0 to 3, 4 to 7 and 8 to 11.
const (
	spareID = 12 + iota
	operatorID
	clientID
	strangerID
)

var (
	rigCluster = wire.Digest{1}
	rigSigners = func() (all []auth.Signer) {
		for id := range strangerID + 1 {
			all = append(all, directorytest.Signer(id))
		}
		return all
	}()
)

func keyOf(id int) auth.PublicKey { return rigSigners[id].Public() }

// rig drives one Node. The test plays all others, and edits and certifies the directory.
type rig struct {
	*Node
	t  *testing.T
	id int

	founding *directory.Founding
	rows     directory.Memory // that edit changes
	edit     *directory.Directory
	keeper   *directorytest.Group
	source   *directory.Copy // the newest certified directory

	member  bool // Recovery.Member
	crashed bool // before the next start
	now     message.Ticks
	boots   uint64
	log     [][]byte
	stores  map[uint64]*storage.MemRows
	open    map[uint64]bool
	fences  []uint64
	busy    []uint64        // groups whose stores are
	starts  []host.Recovery // of all hosts so far
	sent    []sentFrame
}

type sentFrame struct {
	to auth.PublicKey
	*wire.Frame
}

// newRig returns a node that has not started. Group 1 owns everything, and may have other members.
func newRig(t *testing.T, id int, groupOne ...int) *rig {
	return foundedRig(t, id, rigFounding(groupOne...))
}

func rigFounding(groupOne ...int) *directory.Founding {
	f := &directory.Founding{Operators: []directory.Operator{{Key: keyOf(operatorID)}}, Threshold: 1,
		Policy: directory.FirstPolicy(protocol.Newest),
		Groups: []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3}}, {ID: 1, Nodes: []int{4, 5, 6, 7}, Ranges: directory.Everything()}, {ID: 2, Nodes: []int{8, 9, 10, 11}}}}
	f.Policy.Put(directory.Client{Key: keyOf(clientID), Rights: directory.FounderRightsAt(protocol.Newest)})
	if groupOne != nil {
		f.Groups[1].Nodes = groupOne
	}
	for node := range spareID + 1 {
		f.Nodes = append(f.Nodes, directory.Identity{Node: placement.Node{Key: keyOf(node)}})
	}
	return f
}

func foundedRig(t *testing.T, id int, f *directory.Founding) *rig {
	r := &rig{t: t, id: id, member: id < 4, founding: f, rows: directory.Memory{}, keeper: directorytest.NewGroup(rigCluster, 0),
		stores: map[uint64]*storage.MemRows{}, open: map[uint64]bool{}}
	r.edit = directory.Edit(r.rows, 1)
	r.edit.Found(f, f.FirstEpoch(), nil)
	r.source = r.genesis()
	r.certify()
	return r
}

// runningRig returns a node that has the first directory and has joined its groups.
func runningRig(t *testing.T, id int, groupOne ...int) *rig {
	r := newRig(t, id, groupOne...)
	r.restart(r.source.Export())
	r.settle()
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) expect(ok bool, format string, args ...any) {
	r.t.Helper()
	if !ok {
		r.t.Errorf(format, args...)
	}
}

func (r *rig) genesis() *directory.Copy {
	return directory.NewCopy(r.founding, directorytest.NewGroup(rigCluster, 0).Epoch, auth.Ed25519{})
}

// reopen starts the node from its log and a saved directory, which may be nil.
func (r *rig) reopen(saved *directory.Update) (err error) {
	if r.Node != nil {
		r.Close()
	}
	dir := r.genesis()
	if saved != nil {
		r.must(dir.Load(saved))
	}
	r.boots++
	r.Node, err = Open(Options{Driver: rigDriver{r}, Log: rigDriver{r}, Signer: rigSigners[r.id], Verifier: auth.Ed25519{}, Protocol: r.founding.Policy.Protocol,
		Founding: r.founding, Directory: dir, Plan: func(*directory.Snapshot, int64) (directory.Plan, bool) { return nil, true },
		Fenced: func(group uint64, _ directory.Signature) error { r.fences = append(r.fences, group); return nil }},
		Recovery{Member: r.member, Stored: slices.Sorted(maps.Keys(r.stores)),
			Recovery: host.Recovery{Records: History{Records: r.log}.Replay, Clean: !r.crashed, Boot: r.boots, Next: uint64(len(r.log)) + 1}})
	return err
}

func (r *rig) restart(saved *directory.Update) {
	r.t.Helper()
	r.must(r.reopen(saved))
}

func (r *rig) round(do func()) {
	r.t.Helper()
	r.now++
	r.Begin(r.now, 1e12+tickMillis*int64(r.now), false)
	do()
	r.End()
	r.must(r.Err())
}

// stall runs some rounds in which no sync of the log finishes.
func (r *rig) stall() {
	for range 15 {
		r.round(func() {})
	}
}

// settle runs some rounds with the syncs that the node asks for.
func (r *rig) settle() {
	for range 15 {
		r.round(func() {
			if r.NeedsSync() {
				r.Synced(uint64(len(r.log)))
			}
		})
	}
}

// certify makes the edits the next version of the directory, and returns all of it.
func (r *rig) certify() *directory.Update {
	stamp, rows := r.edit.Commit()
	r.must(r.source.Apply(&directory.Update{Closings: directory.Closings{List: r.keeper.Epoch.Chain}, Rows: rows, Certificate: r.keeper.Certify(stamp)}))
	return r.source.Export()
}

// announce certifies the edits and tells the node.
func (r *rig) announce() { r.round(func() { r.must(r.Learn(r.certify())) }) }

// seat asks a group to have some members. With done, the group also reports its first step.
func (r *rig) seat(group uint64, done bool, nodes ...int) {
	if r.must(r.edit.Apply(directory.Plan{&directory.SetMembers{Group: group, Nodes: nodes}})); done {
		r.reportStep(group)
	}
}

func (r *rig) reportStep(group uint64) {
	g := r.edit.Group(group)
	g.Status.Number, g.Status.Step, g.Status.Epoch = g.Status.Number+1, g.Orders.Step.Number, g.Status.Epoch+1
	r.edit.Report(group, g.Status)
}

// deliver hands the node a frame. Afterwards, sent has only what the node has sent since.
func (r *rig) deliver(from int, f *wire.Frame) (worth bool) {
	r.sent = nil
	r.round(func() { worth = r.Receive(keyOf(from), f) })
	return worth
}

func (r *rig) tell(from int, group uint64, m control.Message) (worth bool) {
	return r.deliver(from, control.Packet{Group: group, Body: m}.Frame(rigCluster))
}

// sentTo returns the control messages of one type that have gone to a key.
func sentTo[M control.Message](r *rig, to int) (all []M) {
	for _, x := range r.sent {
		p, _ := control.Decode(rigCluster, x.Frame)
		if m, ok := p.Body.(M); ok && x.to == keyOf(to) {
			all = append(all, m)
		}
	}
	return all
}

// rigDriver is the rig's network, log and disk.
type rigDriver struct{ r *rig }

func (d rigDriver) Send(to placement.Node, f *wire.Frame) { d.Reply(to.Key, f) }

func (d rigDriver) Reply(to auth.PublicKey, f *wire.Frame) {
	d.r.sent = append(d.r.sent, sentFrame{to, f})
}

func (d rigDriver) Append(record []byte) uint64 {
	d.r.log = append(d.r.log, record)
	return uint64(len(d.r.log))
}

func (d rigDriver) Open(first *message.Config) (Resources, error) {
	if slices.Contains(d.r.busy, first.Group) {
		return nil, ErrStoreBusy
	}
	if d.r.open[first.Group] = true; d.r.stores[first.Group] == nil {
		d.r.stores[first.Group] = storage.NewMemRows()
	}
	return rigStore{d.r, first.Group}, nil
}

func (d rigDriver) Remove(group uint64) error {
	if slices.Contains(d.r.busy, group) {
		return ErrStoreBusy
	}
	delete(d.r.stores, group)
	return nil
}

type rigStore struct {
	r     *rig
	group uint64
}

func (s rigStore) Options() host.Options {
	return host.Options{Store: s.r.stores[s.group], Machine: kv.Machine{}, Sessions: host.DefaultSessions(), Journal: 256 << 10,
		Allowed: func(auth.PublicKey) bool { return false }}
}

func (s rigStore) Start(o host.Options, rec host.Recovery) (*host.Host, error) {
	s.r.starts = append(s.r.starts, rec)
	return host.Open(o, rec)
}

func (rigStore) Enter(_ *message.Config, _ *placement.Configuration, out host.Outbox) host.Outbox {
	return out
}

func (s rigStore) Close(release func()) {
	release()
	delete(s.r.open, s.group)
}
