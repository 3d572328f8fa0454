package multihost

import (
	"cmp"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost/groupclock"
	"github.com/tagma-db/tagma/internal/state/attribution"
)

// groupSeat is what the parts of a Replica share.
type groupSeat struct {
	Group   uint64
	Host    *host.Host
	Config  *message.Config // of the host's epoch
	Members *placement.Configuration
	time    *groupclock.Clock // nil until the host starts
}

// Replica is a node's seat in one group.
type Replica struct {
	groupSeat

	resources Resources
	store     host.Store
	front     struct{ host.Outbox } // what the host sends to
	joined    *Joined
	joinedAt  uint64  // log position that must be durable before the host starts
	history   History // while there is no host
	startup   startup
	onlyInLog bool    // the host has stopped, and history has at most what a truncation would keep
	flushed   uint64  // slot up to which the store is durable
	carried   bool    // by the last Carry
	exported  bool    // its fence and records, since the node started
	export    backoff // between attempts

	seen      uint64 // Plane.Changes when the control plane last ran
	leads     bool   // Plane.Leads, likewise
	demands   bool   // Plane.WantsCheckpoints, likewise
	rollsBack bool   // Plane.OwesRollback, likewise
	served    uint64 // operations of clients, at the end of the last round
	catchUp   backoff
	report    reporter
	speaker   speaker
	policy    policyTurn
	pages     pageScheduler
	meter     meter
	census    census
	courier   courier
	handover  handover
	notices   noticeExchange

	found []*message.Evidence // since the control plane last ran; the host's pool bounds it
	liars quorum.Set          // the seats that must not be the primary

	probes linkProbes // see links
}

// startup says what a replica's host will start from.
type startup uint8

const (
	afterJoin      startup = iota // the node has taken the seat since it started
	afterCleanStop                // the log has all that the key has signed
	afterCrash                    // it may lack the last votes, so the host must abstain [D3]
)

// outbox sends for one epoch of a group.
type outbox struct {
	driver  Driver
	members []placement.Node
}

func (o outbox) ToReplica(id int, f *wire.Frame)            { o.driver.Send(o.members[id], f) }
func (o outbox) ToClient(key auth.PublicKey, f *wire.Frame) { o.driver.Reply(key, f) }

func (n *Node) addReplica(group uint64, h History) *Replica {
	r := &Replica{groupSeat: groupSeat{Group: group}, joined: h.Joined, history: h}
	r.pages = pageScheduler{env: &n.env, groupSeat: &r.groupSeat, speaker: &r.speaker, claims: n.claims, copies: &n.copies}
	r.notices = noticeExchange{env: &n.env, groupSeat: &r.groupSeat, pace: &n.noticePace}
	n.replicas = append(n.replicas, r)
	slices.SortFunc(n.replicas, func(a, b *Replica) int { return cmp.Compare(a.Group, b.Group) })
	delete(n.unused, group)
	return r
}

// start opens the host of a joined group, unless its store is busy.
func (n *Node) start(r *Replica) (err error) {
	first, chain := r.joined.Origin.Epoch(n.cluster, r.Group), r.joined.Closings.List
	if r.resources, err = n.o.Driver.Open(first.Config); errors.Is(err, ErrStoreBusy) {
		return nil
	} else if err != nil {
		return err
	}
	o := r.resources.Options()
	o.Config, o.First, o.Founding = first.Config, first.Members, n.o.Founding
	o.Protocol = r.joined.Origin.FirstProtocol(n.o.Protocol, r.Group)
	o.Signer, o.Verifier, o.Log, o.Outbox = n.o.Signer, n.o.Verifier, groupLog{n.o.Log, r.Group}, &r.front
	r.time = n.timekeeper.newClock(r.Group)
	r.found, o.Record = slices.Clone(o.Evidence), n.collectEvidence(r, o.Record)
	o.Event = suspectClocks(r.time, o.Event)
	o.Epoch = func(cfg *message.Config, members *placement.Configuration) {
		r.Config, r.Members, r.speaker, r.notices.stating.speaker = cfg, members, speaker{}, speaker{}
		r.liars = 0
		r.time.Enter(groupclock.Group{Size: cfg.Size(), Self: slices.Index(cfg.Members, n.key), TimeBound: cfg.Params.TimeBound})
		r.front.Outbox = r.resources.Enter(cfg, members, outbox{n.o.Driver, members.Nodes})
	}
	r.store = o.Store
	host.KeepClosings(first.Config, o.Store, chain)
	h, err := r.resources.Start(o, host.Recovery{Records: r.history.Replay, Clean: r.startup != afterCrash, Boot: n.boot, Next: n.synced + 1, Epochs: chain})
	if err != nil {
		r.resources.Close(func() {
			if h != nil {
				h.Close()
			}
		})
		return err
	}
	r.Host, r.history = h, History{}
	h.Plane().ShareCopies(&n.copies)
	h.Plane().NameLossesTo(n.seesLostKeys)
	h.Plane().OnUse(func(u attribution.Use) { n.onUse(r.Group, &u) })
	return nil
}

func (n *Node) onUse(group uint64, u *attribution.Use) {
	n.sources.Add(n.clock.wall, group, u)
	if u.Costly.Cost > 0 && n.o.Costly != nil {
		n.o.Costly(group, n.dir.Policy.Client(u.Client), *u)
	}
}

// StoreFreed says, inside a round, that a store is no longer busy. See ErrStoreBusy.
func (n *Node) StoreFreed() { n.clock.soon() }

// recovering reports whether the replica has a seat from before the node's start, and still waits for its store.
func (r *Replica) recovering() bool { return r.Host == nil && !r.fenced() && r.startup != afterJoin }

// Recovering reports whether the node had joined a group before its start, and has yet to start its host.
func (n *Node) Recovering(group uint64) bool {
	return slices.ContainsFunc(n.replicas, func(r *Replica) bool { return r.Group == group && r.recovering() })
}

// LogComplete reports whether the driver may mark the log as closed cleanly, after Stop and a sync.
// A host that has not started since a crash has not recorded where it must abstain.
func (n *Node) LogComplete() bool {
	return !slices.ContainsFunc(n.replicas, func(r *Replica) bool { return r.recovering() && r.startup == afterCrash })
}

// seesLostKeys reports whether a key is an operator's. Even a client of all keyspaces may be
// unable to read any key without a login, which a damaged replica cannot check.
func (n *Node) seesLostKeys(key auth.PublicKey) bool { return n.dir.Head.IsOperator(key) }

// source returns what a key is to the group.
func (r *groupSeat) source(key auth.PublicKey) host.Source {
	if seat := slices.Index(r.Config.Members, key); seat >= 0 {
		return host.Source{Replica: seat}
	}
	return host.Source{Replica: pbft.FromClient, Client: key}
}
