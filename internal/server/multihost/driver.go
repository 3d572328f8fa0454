package multihost

import (
	"errors"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/attribution"
)

// ErrStoreBusy is what Open and Remove of a Driver return while it works on a group's closed store.
// The Node keeps that group's records, runs its other groups, and tries again after StoreFreed at the latest.
var ErrStoreBusy = errors.New("the group's store is being salvaged")

// Driver does a Node's I/O. Neither Send nor Reply blocks, and both may drop.
type Driver interface {
	// Send sends to another node, and opens a link to it if there is none.
	Send(to placement.Node, f *wire.Frame)
	// Reply sends to a client or a node over a link that exists.
	Reply(to auth.PublicKey, f *wire.Frame)
	// Open opens or creates the store of the group whose first epoch is given.
	Open(first *message.Config) (Resources, error)
	// Remove deletes the closed store of a group, if there is one.
	Remove(group uint64) error
}

// Resources are what a Driver holds for one group.
type Resources interface {
	// Options returns the driver's part: Store, Machine, Beside, Event and the like.
	Options() host.Options
	// Start calls host.Open, with any checks of its own.
	Start(o host.Options, rec host.Recovery) (*host.Host, error)
	// Enter is told of each epoch before anything is sent in it. It returns out, or
	// a misbehaviour that wraps it.
	Enter(cfg *message.Config, members *placement.Configuration, out host.Outbox) host.Outbox
	// Close stops the group's background work and forgets its results, calls release,
	// and closes the store. What was not flushed may be lost, but a driver whose Reader can fail
	// must flush the store of a condemned group.
	Close(release func())
}

// Options of a Node.
type Options struct {
	Driver    Driver
	Log       host.Log
	Signer    auth.Signer
	Verifier  auth.Verifier
	Protocol  int // with which the cluster was founded
	Founding  *directory.Founding
	Directory *directory.Copy // the newest that was saved; the Node takes it over
	// Plan is the planner. If it is not settled, it is asked again as time passes.
	Plan func(s *directory.Snapshot, now int64) (p directory.Plan, settled bool)
	// Require durably marks the node's data, so that only builds that support an upgrade
	// open it. It reports whether this build is one of them and the mark was made.
	Require func(protocol.Upgrade) bool
	// Room returns how many more bytes the disk takes before the node rejects writes, if that
	// is known. Nodes that share a file system each return their part. It may be nil.
	Room func() (bytes int64, known bool)
	// LogBytes is what the node counts as used beside its data, because its log grows that much; 0 means 64 MiB.
	LogBytes int64
	// Corrections are those that were last saved. The Node takes them over.
	Corrections Corrections
	// SaveCorrections keeps them for the next start, at which each replica checks them with its peers.
	// It must not block. If it is nil, replicas poll their peers only once a clock seems wrong.
	SaveCorrections func(Corrections)
	// MissedLinks is told the members that have not answered when the wait of AwaitLinks times out. It may be nil.
	MissedLinks func([]auth.PublicKey)
	// Vitals answers control.GetVitals. It may be nil.
	Vitals func() *control.Vitals
	// Audit answers control.GetAudit. It may be nil.
	Audit func() *control.Audit
	// Accusations answers control.GetAccusations. It may be nil.
	Accusations func(operator bool) *control.Accusations
	// Admission answers control.GetAdmission. It may be nil.
	Admission func() *control.Admission
	// Usage answers control.GetUsage. It may be nil.
	Usage func() *control.Usage
	// Latency answers control.GetLatency. It may be nil.
	Latency func() *control.Latency
	// Costly is told, inside a round, of each request or read that has a costly operation.
	// The client is nil if the policy does not list the key. Costly may be nil.
	Costly func(group uint64, client *directory.Client, u attribution.Use)
	// Links answers control.GetLinks. It may be nil.
	Links func() *control.Links
	// Meter lets copies use a share of the time. If it is nil, they keep to fixed rates.
	Meter flow.Meter
	// Background runs work on another goroutine, then done in a round. Nil runs both at once.
	Background func(work, done func())
	// Fenced is told, once per start, of each condemned group that the node has durably
	// left, and again after an error. The group's store is closed, and stays until the group
	// is replaced. It may be nil.
	Fenced func(group uint64, fence directory.Signature) error
	// Forwarded takes a frame that its client has signed for a coordinator. It passes the frame to
	// Receive, now or in a later round, or drops it. Nil passes it at once.
	Forwarded func(client auth.PublicKey, f *wire.Frame)
	// Recoverer may be nil, and then the node rebuilds no group and hands over no data.
	Recoverer Recoverer
}

// Recovery is what the driver read before it opens a Node.
type Recovery struct {
	// Recovery describes the whole log. Its Epochs are those for Member.
	host.Recovery
	// Member says that the key is a member of group 0 after Epochs. It counts only
	// if the log does not say whether the node has joined that group.
	Member bool
	Stored []uint64 // the groups that have a store
}
