package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

const (
	tick          = files.TickMillis * time.Millisecond
	copyingGroups = 4 // that usually share a member's copy rate

	// fetchingPoll replaces backupPoll during a transfer, where certificates compete with the data for the link.
	fetchingPoll = time.Second
)

// download copies one group's certified state with a host.Learner, and follows the group
// through changes of its members.
type download struct {
	cluster         *runningCluster
	directory       *directory.Snapshot
	group           *directory.Group
	sharing         int                   // groups that may share a member's copy rate, if all jobs fetch from it
	least           message.Seq           // the oldest checkpoint that will do
	pinned          directory.Certificate // of that checkpoint, if the members keep it
	began, advanced time.Time
	inbox           *transport.Inbox
	links           map[auth.PublicKey]*transport.Link // to every member since the recorded epoch

	// A chain of closings counts only once it passes through the recorded members, so
	// each member's is kept apart until then.
	chains       map[auth.PublicKey]*directory.Epoch
	epoch        *directory.Epoch                      // the newest of those that count; nil: none yet
	certificates map[message.Seq]directory.Certificate // of the epoch that is being copied, as polled
	askedAt      time.Time
	held         message.Seq // the checkpoint that has been stored
}

func (d *download) run(ctx context.Context, dir string) (saved directory.Saved, err error) {
	d.inbox, d.links, d.chains = transport.NewInbox(0), map[auth.PublicKey]*transport.Link{}, map[auth.PublicKey]*directory.Epoch{}
	defer func() {
		d.inbox.Close()
		for _, link := range d.links {
			link.Close()
		}
	}()
	for d.dial(d.group.Origin.Epoch(d.cluster.Conn.Group(0).Config(), d.group.ID), d.group.Seats.Members); d.epoch == nil && err == nil; {
		err = d.receive(ctx, nil)
	}
	for saved.Certificate.Stable == nil && err == nil {
		saved = directory.Saved{Group: d.group.ID, Closings: directory.Closings{List: d.epoch.Chain}}
		saved.Certificate, err = d.copyEpoch(ctx, dir)
	}
	return saved, err
}

func (d *download) dial(known *directory.Epoch, members *placement.Configuration) {
	for _, member := range members.Nodes {
		if d.chains[member.Key] = known; d.links[member.Key] == nil {
			d.links[member.Key] = d.cluster.DialMember(d.directory, member, d.inbox)
		}
	}
}

// ToReplica implements host.Outbox.
func (d *download) ToReplica(seat int, f *wire.Frame) {
	if f.Epoch == d.epoch.Config.Epoch {
		d.links[d.epoch.Config.Members[seat]].Send(f.Raw())
	}
}

// ToClient implements host.Outbox. A learner has no clients.
func (*download) ToClient(auth.PublicKey, *wire.Frame) {}

// copyEpoch returns the certificate of the state that it has stored, or none if the
// epoch has ended first. The next call reuses the rows.
func (d *download) copyEpoch(ctx context.Context, dir string) (held directory.Certificate, err error) {
	rows, err := storage.OpenPebble(storage.Disk(), dir, workcopy.RowsMemory)
	if err != nil {
		return held, err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	cfg, received := d.epoch.Config, uint64(0)
	selection := d.cluster.selections[d.group.ID]
	learner, err := host.OpenLearner(host.Options{Config: cfg, Store: selection.Store(rows), Outbox: d, Signer: d.cluster.owner}, 1+rand.Uint64N(1<<20)) // it numbers the questions, and backups may share a key
	if err != nil {
		return held, err
	}
	defer learner.Close()
	if selection != nil {
		learner.Select(selection)
	}
	d.certificates, d.askedAt = map[message.Seq]directory.Certificate{}, time.Time{}
	if d.offer(d.pinned, learner); learner.Fetching() {
		learner.Tick(message.Ticks(time.Since(d.began) / tick)) // before it hears of a newer checkpoint
	}
	for work := uint64(0); err == nil && d.epoch.Config == cfg && learner.Held().Seq == 0; err = cmp.Or(err, learner.Err()) {
		err = d.receive(ctx, learner)
		if learner.Tick(message.Ticks(time.Since(d.began) / tick)); err == nil && learner.NeedsFlush() {
			var seq uint64
			seq, err = rows.Flush()
			learner.Flushed(seq)
		}
		if t := learner.Transfers(); t.Nodes+t.Rows+t.Looked > work {
			d.cluster.advance(0, t.Bytes-received)
			work, d.advanced, received = t.Nodes+t.Rows+t.Looked, time.Now(), t.Bytes
		}
	}
	d.held = learner.Held().Seq
	d.cluster.seed(d.group.ID, int(learner.Transfers().Rows))
	return d.certificates[d.held], err
}

// patience returns how long the transfer may pause. Under a copy rate, members pay for one
// answer before they send the next, and their other groups may be copying too. Checking
// the tree of a previous backup or pass shows no progress either.
func (d *download) patience() time.Duration {
	const perSeededRow = 10 * time.Microsecond
	return d.cluster.Timeout + time.Duration(d.cluster.seed(d.group.ID, 0))*perSeededRow + time.Duration(d.directory.Policy.CopyTime(int64(d.sharing)*wire.MaxFrame))*time.Millisecond
}

// receive polls the members, and handles what arrives within a tick. learner may be nil.
func (d *download) receive(ctx context.Context, learner *host.Learner) error {
	if limit := d.patience(); time.Since(d.advanced) > limit {
		return advice.Refuse("see `tagma status`, or raise --timeout; on a slow link, also lower --jobs", "group %d has sent nothing of its state for %v", d.group.ID, limit)
	}
	poll := backupPoll
	if learner != nil && learner.Fetching() {
		poll = fetchingPoll
	}
	if time.Since(d.askedAt) >= poll {
		d.askedAt = time.Now()
		for key, known := range d.chains {
			d.links[key].Send(control.Packet{Group: d.group.ID, Nonce: rand.Uint64(), Body: &control.GetCheckpoint{Epoch: known.Config.Epoch}}.Frame(known.Config.Cluster).Raw())
		}
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-d.inbox.Ready():
	case <-time.After(tick):
	}
	epoch := d.epoch
	for _, r := range d.inbox.Drain(nil, 64) {
		f, err := wire.DecodeUnhashed(r.Frame)
		if err != nil || d.epoch != epoch {
			continue
		}
		from := auth.PublicKey(r.From.Key())
		if p, err := control.Decode(f.Cluster, f); err == nil {
			if m, ok := p.Body.(*control.Checkpoint); ok {
				d.takeCheckpoint(from, m, learner)
			}
		} else if learner != nil {
			learner.Receive(slices.Index(epoch.Config.Members, from), f)
		}
	}
	return nil
}

func (d *download) takeCheckpoint(from auth.PublicKey, m *control.Checkpoint, learner *host.Learner) {
	e := d.chains[from].Follow(m.Closings, auth.Ed25519{})
	if d.chains[from] = e; d.group.Precedes(e) && (d.epoch == nil || e.Config.Epoch > d.epoch.Config.Epoch) {
		d.epoch = e
		d.dial(e, e.Members)
		return
	}
	d.offer(m.Certificate, learner)
}

// offer tells the learner of a certificate, if it is valid and recent enough.
func (d *download) offer(c directory.Certificate, learner *host.Learner) {
	if learner == nil || c.Epoch != d.epoch.Config.Epoch || bytes.Equal(c.Record, d.certificates[d.least].Record) {
		return
	}
	if s, err := c.Verify(d.epoch.Config, auth.Ed25519{}); err == nil && s.Seq >= d.least {
		d.certificates[s.Seq], d.least = c, s.Seq
		learner.Fetch(s)
	}
}
