package multihost

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	maxHints    = 256
	maxExecuted = 64
	// Above smallCluster nodes, all polls but one in peerPolls go to a node's own peers.
	smallCluster = 64
	peerPolls    = 9
)

// follower keeps the node's copy of the directory current, and tells others of it.
type follower struct {
	*env

	ahead []hint // at most one for each key, by arrival, so that a liar only takes its turn

	downloads    downloads
	confirmation confirmation

	poll   backoff
	polled int // how often, to ask each node in turn

	executed []executed // in group 0, oldest first

	told   uint64 // version
	tellAt message.Ticks
}

type hint struct {
	key     auth.PublicKey
	version uint64
}

// executed is a version that the local host has reached and that is not certified yet.
type executed struct {
	version uint64
	rows    []directory.Row // since the version before
}

// step fetches a newer directory and announces the present one. Without a hint, it polls other
// nodes with pauses of up to longest, or not at all if that is 0.
func (f *follower) step(longest message.Ticks) {
	f.ahead = slices.DeleteFunc(f.ahead, func(h hint) bool { return h.version <= f.dir.Version })
	switch free := f.freeDownload(); {
	case free == nil, f.startDownload(free):
	case longest == 0:
		f.poll = backoff{}
	case f.poll.due(&f.clock, longest):
		if to := f.nextSource(); to.Key != f.key {
			f.out.send(to, control.Packet{Body: &control.Hello{Version: f.dir.Version, Probe: true}})
		}
	}
	if self := f.dir.NodeOf(f.key); self != nil && f.told < f.dir.Version && f.clock.reached(f.tellAt) {
		f.told, f.tellAt = f.dir.Version, f.clock.now+min(second, 2+message.Ticks(len(f.dir.Nodes)/10))
		for _, id := range f.dir.Audience(self.ID) {
			f.out.send(f.dir.Nodes[id].Node, control.Packet{Body: &control.Hello{Version: f.dir.Version}})
		}
	}
}

// copyFromHost takes the directory from group 0's rows. Those may be ahead of the stable
// checkpoint, so each version waits here for its certificate.
func (f *follower) copyFromHost(p host.Plane) {
	s := p.State()
	f.executed = slices.DeleteFunc(f.executed, func(x executed) bool { return x.version <= f.dir.Version })
	have := f.dir.Version
	if len(f.executed) > 0 {
		have = f.executed[len(f.executed)-1].version
	}
	if s != nil && s.Summary.Directory.Version > have {
		if len(f.executed) == maxExecuted {
			f.executed, have = nil, f.dir.Version
		}
		f.executed = append(f.executed, executed{s.Summary.Directory.Version, directory.Changes(p.Env().Control, have)})
	}
	if len(f.executed) == 0 {
		return
	}
	x := p.Checkpoint(f.dir.Epoch.Config.Epoch)
	u := directory.Update{Closings: x.Closings, Certificate: x.Certificate}
	for _, e := range f.executed {
		if u.Rows = append(u.Rows, e.rows...); e.version == x.Certificate.Summary().Directory.Version && f.dir.Apply(&u) != nil {
			f.clock.reached(f.clock.now + second/10) // the chain of closings takes several steps
		}
	}
}

// nextSource alternates between the members of group 0 and all nodes. In a large cluster it
// mostly returns peers, so that a change of many groups does not send their nodes to group 0.
func (f *follower) nextSource() placement.Node {
	f.polled++
	if self, turn := f.dir.NodeOf(f.key), f.polled; len(f.dir.Nodes) > smallCluster && turn%peerPolls != 0 && self != nil && len(self.Groups) > 0 {
		peers := f.dir.Groups[self.Groups[turn%len(self.Groups)]].Seats.Members.Nodes
		return peers[turn/len(self.Groups)%len(peers)]
	}
	turn, members := f.polled/2+int(binary.BigEndian.Uint16(f.key[:])), f.dir.Epoch.Members.Nodes
	if node := f.dir.Nodes[turn%len(f.dir.Nodes)]; f.polled%2 == 0 && node.State != directory.Removed {
		return node.Node
	}
	return members[turn%len(members)]
}

func (f *follower) onHello(from auth.PublicKey, nonce uint64, m *control.Hello) {
	if m.Probe || m.Version < f.dir.Version {
		f.out.reply(from, control.Packet{Nonce: nonce, Body: &control.Hello{Version: f.dir.Version}})
	}
	f.noteVersion(from, m.Version)
	if use := f.dir.Key(from); m.Version <= f.dir.Version || use.Role == directory.ClientKey || use.Role == directory.OperatorKey || f.removed(from) {
		return
	}
	if at := slices.IndexFunc(f.ahead, func(h hint) bool { return h.key == from }); at >= 0 {
		f.ahead[at].version = m.Version
	} else if len(f.ahead) < maxHints {
		f.ahead = append(f.ahead, hint{from, m.Version})
	}
	f.clock.soon()
}

func (f *follower) removed(key auth.PublicKey) bool {
	node := f.dir.NodeOf(key)
	return node != nil && node.State == directory.Removed
}

// confirmation shows that the node's directory is no older than it was before a restart.
// Until then, a seat that the directory does not list may only be newer than the file.
type confirmation struct {
	by   voters // members of group 0 that had no newer version; at most a quorum
	done bool
	poll backoff
}

// noteVersion takes the version that another node has announced.
func (f *follower) noteVersion(from auth.PublicKey, version uint64) {
	c, keepers := &f.confirmation, f.dir.Epoch.Config
	if !c.done && version > 0 && version <= f.dir.Version {
		c.by.add(keepers, from)
		if c.done = len(c.by) >= keepers.Size().Quorum(); c.done {
			f.clock.soon()
		}
	}
}

// directoryConfirmed asks group 0 until it can report true.
func (f *follower) directoryConfirmed() bool {
	if c := &f.confirmation; !c.done && f.dir.Version > 0 && c.poll.due(&f.clock, 10*second) {
		f.out.multicast(f.dir.Epoch.Members, 0, &control.Hello{Version: f.dir.Version, Probe: true})
	}
	return f.confirmation.done
}
