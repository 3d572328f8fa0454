package proof

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/merkle"
)

// signing is an epoch with its members' keys. Epoch e ends at slot and time 100(e+1).
type signing struct {
	*directory.Epoch
	keys  []int // numbers for directorytest.Signer, by seat
	first *placement.Configuration
}

func founded(group uint64, keys ...int) signing {
	members := &placement.Configuration{}
	for _, key := range keys {
		members.Nodes = append(members.Nodes, placement.Node{Key: directorytest.Signer(key).Public()})
	}
	return signing{directory.Origin{Members: members}.Epoch(&message.Config{Params: message.Defaults()}, group), keys, members}
}

func (s signing) end() uint64 { return 100 * (s.Config.Epoch + 1) }

func (s signing) stable(seq, time uint64, root, mark wire.Digest) []byte {
	var body, votes wire.Writer
	body.U64(seq)
	body.U64(time)
	body.Raw(slices.Concat(root[:], mark[:]))
	votes.U16(uint16(s.Config.Size().Quorum()))
	for seat, key := range s.keys[:s.Config.Size().Quorum()] {
		header := wire.Header{Kind: uint8(message.KindCheckpoint), Group: s.Config.Group, Epoch: s.Config.Epoch, Author: uint16(seat)}
		votes.Bytes(wire.EncodeSigned(header, body.B, directorytest.Signer(key).Sign).Raw())
	}
	return votes.B
}

// grow adds members, one in each epoch.
func (s signing) grow(keys ...int) signing {
	for _, key := range keys {
		next := &placement.Configuration{Epoch: s.Members.Epoch + 1, Previous: s.Members.Digest(),
			Nodes: append(slices.Clip(s.Members.Nodes), placement.Node{Key: directorytest.Signer(key).Public()})}
		var w wire.Writer
		w.Bytes(next.Encode())
		w.Bytes(s.stable(s.end(), s.end(), wire.Digest{1}, next.Digest()))
		r := wire.NewReader(w.B)
		s.Epoch, s.keys = s.After(s.Config.Epoch, []*message.Closing{message.DecodeClosing(&r)}), append(slices.Clip(s.keys), key)
	}
	return s
}

func (s signing) certifyAt(seq, time uint64, stamp directory.Stamp) directory.Certificate {
	record := slices.Concat(make([]byte, 106), codec.Encode(&directory.Summary{Directory: stamp}), []byte{0})
	state := merkle.List{{Name: []byte("group"), Digest: sha256.Sum256(record)}}
	return directory.Certificate{Epoch: s.Config.Epoch, Stable: s.stable(seq, time, state.Root(), wire.Digest{}), Record: record, Path: state.Prove(0)}
}

func (s signing) certify(version uint64) directory.Certificate {
	return s.certifyAt(s.end(), s.end(), directory.Stamp{Version: version})
}

func (s signing) row(ranges directory.Ranges) *directory.Group {
	return &directory.Group{ID: s.Config.Group, Origin: directory.Origin{Members: s.first}, Seats: directory.Seats{Members: s.Members, Nodes: s.keys}, Ranges: ranges}
}

// route certifies a directory that has only one group's row.
func (s signing) route(version uint64, g *directory.Group) control.Route {
	p := directory.Proof{Row: directory.Row{Key: directory.GroupRow(g.ID), Version: version, Value: codec.Encode(g)}}
	key, root := sha256.Sum256([]byte(p.Row.Key)), sha256.Sum256(codec.Encode(&p.Row))
	for level, label := range slices.Backward([][]byte{{key[0] >> 4}, {key[0] & 15}, {key[1] >> 4}, {key[1] & 15}, key[:]}) {
		p.Nodes[level] = slices.Concat(label, root[:])
		root = sha256.Sum256(p.Nodes[level])
	}
	return control.Route{Closings: directory.Closings{List: s.Chain}, Rows: []directory.Proof{p},
		Certificate: s.certifyAt(s.end(), s.end(), directory.Stamp{Version: version, Root: root})}
}

func (s signing) lineage(origin control.Route) Lineage {
	return Lineage{s.Config.Group, origin, directory.Closings{List: s.Chain}}
}

func (s signing) anchor(version uint64) *Anchor {
	return &Anchor{version, s.Config.Epoch, s.Members.Digest()}
}

// Groups 0, 1 and 2 were founded with one node each, and the first two have grown to four.
// The genesis gives the keyspace to group 2, and directory version 9 to group 1.
func TestWhoSpeaksForAKeyspace(t *testing.T) {
	founder, tenant, former := founded(0, 0), founded(1, 10), founded(2, 20)
	root, owner, all := founder.grow(1, 2, 3), tenant.grow(11, 12, 13), directory.Everything()
	fork, ownerFork := founder.grow(91, 92, 93), tenant.grow(94, 95, 96)
	genesis := &directory.Copy{Epoch: founder.Epoch, Snapshot: &directory.Snapshot{Groups: []*directory.Group{founder.row(nil), tenant.row(nil), former.row(all)}}}
	large := founded(0, 0, 1, 2, 3) // group 0 of another cluster
	strong := &directory.Copy{Epoch: large.Epoch}
	var none control.Route
	current, anchored, informed := root.route(9, owner.row(all)), Trust{Anchor: root.anchor(9)}, Trust{History: root.Epoch}
	edited, unsigned, misplaced, broken := root.route(9, owner.row(nil)), founded(0, 99).route(9, owner.row(all)), root.route(9, former.row(all)), owner.lineage(current)
	edited.Rows[0].Row.Value, broken.Closings.List = current.Rows[0].Row.Value, root.Chain
	for _, x := range []struct {
		name    string
		trust   Trust
		lineage Lineage
		signed  directory.Certificate
		err     error
		weakest int  // members
		unowned bool // accepted, but not as the owner
	}{
		{name: "the owner", lineage: owner.lineage(current), signed: owner.certify(0), weakest: 1},
		{name: "the owner after the anchor", trust: anchored, lineage: owner.lineage(current), signed: owner.certify(0), weakest: 4},
		{name: "the owner in a known history", trust: informed, lineage: owner.lineage(current), signed: owner.certify(0), weakest: 1},
		{name: "the owner in the genesis", trust: Trust{NeedsOwner: true, History: root.Epoch}, lineage: former.lineage(none), signed: former.certify(0), weakest: 1},
		{name: "group 0 after the anchor", trust: anchored, lineage: root.lineage(none), signed: root.certify(9), weakest: 4},
		{name: "an anchor in the first epoch", trust: Trust{Anchor: founder.anchor(1)}, lineage: root.lineage(none), signed: root.certify(9), weakest: 1},
		{name: "an anchor at the genesis", trust: Trust{Anchor: founder.anchor(0)}, lineage: former.lineage(none), signed: former.certify(0), weakest: 1},
		{name: "an owner that has grown since its row", trust: anchored, lineage: owner.lineage(root.route(9, tenant.row(all))), signed: owner.certify(0), weakest: 1},

		{name: "an old receipt of another group", lineage: owner.lineage(none), signed: owner.certify(0), weakest: 1, unowned: true},
		{name: "another group", trust: Trust{NeedsOwner: true}, lineage: owner.lineage(none), signed: owner.certify(0), err: ErrUnprovenOwner},
		{name: "another group with its row", trust: anchored, lineage: owner.lineage(root.route(9, owner.row(nil))), signed: owner.certify(0), err: ErrUnprovenOwner},
		{name: "an edited row", lineage: owner.lineage(edited), signed: owner.certify(0), err: ErrLineage},
		{name: "a row that strangers certify", lineage: owner.lineage(unsigned), signed: owner.certify(0), err: ErrLineage},
		{name: "the owner's row under another ID", lineage: tenant.lineage(misplaced), signed: founded(1, 20).certify(0), err: ErrLineage},
		{name: "a group that nothing names", lineage: founded(3, 30).lineage(none), signed: founded(3, 30).certify(0), err: ErrLineage},
		{name: "another group's closings", lineage: broken, signed: tenant.certify(0), err: ErrLineage},
		{name: "strangers", lineage: owner.lineage(current), signed: ownerFork.certify(0), err: directory.ErrUnproven},

		{name: "the former owner", trust: anchored, lineage: former.lineage(root.route(8, former.row(all))), signed: former.certify(0), err: ErrBeforeAnchor},
		{name: "the first owner", trust: anchored, lineage: former.lineage(none), signed: former.certify(0), err: ErrBeforeAnchor},
		{name: "the first owner after the first directory", trust: Trust{Anchor: founder.anchor(1)}, lineage: former.lineage(none), signed: former.certify(0), err: ErrBeforeAnchor},
		{name: "the owner's founder", lineage: owner.lineage(current), signed: tenant.certify(0), weakest: 1},
		{name: "an owner that lags behind its row", trust: Trust{Genesis: strong}, lineage: owner.lineage(large.route(9, owner.row(all))), signed: tenant.grow(11, 12).certify(0), weakest: 1},
		{name: "the owner's founder after the anchor", trust: anchored, lineage: owner.lineage(current), signed: tenant.certify(0), err: ErrBeforeAnchor},
		{name: "a fork of the owner", lineage: ownerFork.lineage(current), signed: ownerFork.certify(0), err: ErrForked},

		{name: "the founder after the anchor", trust: anchored, lineage: root.lineage(none), signed: founder.certify(10), err: ErrBeforeAnchor},
		{name: "the founder's directory", trust: anchored, lineage: owner.lineage(founder.route(10, owner.row(all))), signed: owner.certify(0), err: ErrBeforeAnchor},
		{name: "the founder's fork", lineage: fork.lineage(none), signed: fork.certify(10), weakest: 1},
		{name: "the founder's fork after the anchor", trust: anchored, lineage: fork.lineage(none), signed: fork.certify(10), err: ErrForked},
		{name: "the founder's fork in a known history", trust: informed, lineage: fork.lineage(none), signed: fork.certify(10), err: ErrForked},
		{name: "the founder in its time", trust: informed, lineage: founder.lineage(none), signed: founder.certify(1), weakest: 1},
		{name: "the founder at a later slot", trust: informed, lineage: founder.lineage(none), signed: founder.certifyAt(101, 100, directory.Stamp{}), err: ErrForked},
		{name: "the founder at a later time", trust: informed, lineage: founder.lineage(none), signed: founder.certifyAt(100, 101, directory.Stamp{}), err: ErrForked},
	} {
		x.trust.Genesis = cmp.Or(x.trust.Genesis, genesis)
		var b Basis
		chain, err := x.lineage.Open(x.trust.Genesis, auth.Ed25519{})
		if err == nil {
			b, err = chain.Judge(&x.trust, []byte(keyspace), &x.signed, auth.Ed25519{})
		}
		if !errors.Is(err, x.err) || err == nil && (len(b.Weakest.Members) != x.weakest || b.Owner == x.unowned) {
			t.Errorf("%s: got %v and %+v", x.name, err, b)
		}
	}
}
