package directorytest

import (
	"crypto/ed25519"
	"crypto/sha256"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/merkle"
)

// Signer returns the same key for the same number.
func Signer(number int) auth.Signer {
	seed := sha256.Sum256([]byte(strconv.Itoa(number)))
	return auth.NewSigner(ed25519.NewKeyFromSeed(seed[:]))
}

// Group signs as the members of group 0, or of the group whose Epoch it is given.
type Group struct {
	Epoch   *directory.Epoch
	signers []auth.Signer // by seat
}

// NewGroup returns the first epoch of four members, with keys numbered from first.
func NewGroup(cluster wire.Digest, first int) *Group {
	g, members := &Group{}, &placement.Configuration{}
	for seat := range 4 {
		g.signers = append(g.signers, Signer(first+seat))
		members.Nodes = append(members.Nodes, placement.Node{Key: g.signers[seat].Public()})
	}
	g.Epoch = directory.Origin{Members: members}.Epoch(&message.Config{Cluster: cluster, Params: message.Defaults()}, 0)
	return g
}

// stable returns a quorum of checkpoint votes.
func (g *Group) stable(root, mark wire.Digest) []byte {
	cfg := g.Epoch.Config
	var body, votes wire.Writer
	body.U64((cfg.Epoch + 1) << 20)
	body.U64(1)
	body.Raw(root[:])
	body.Raw(mark[:])
	votes.U16(uint16(cfg.Size().Quorum()))
	for seat, s := range g.signers[:cfg.Size().Quorum()] {
		header := wire.Header{Kind: uint8(message.KindCheckpoint), Cluster: cfg.Cluster, Group: cfg.Group, Epoch: cfg.Epoch, Author: uint16(seat)}
		votes.Bytes(wire.EncodeSigned(header, body.B, s.Sign).Raw())
	}
	return votes.B
}

// Certify returns a certificate of the current epoch for a directory.
func (g *Group) Certify(stamp directory.Stamp) directory.Certificate {
	const beforeSummary = 106 // bytes of a group's record
	record := slices.Concat(make([]byte, beforeSummary), codec.Encode(&directory.Summary{Directory: stamp}), []byte{2})
	state := merkle.List{{Name: []byte("group"), Digest: sha256.Sum256(record)}}
	return directory.Certificate{Epoch: g.Epoch.Config.Epoch, Stable: g.stable(state.Root(), wire.Digest{}), Record: record, Path: state.Prove(0)}
}

// Replace closes the epoch, and gives a seat to another key.
func (g *Group) Replace(seat int, s auth.Signer) { g.ReplaceAt(wire.Digest{1}, seat, s) }

// ReplaceAt is Replace with the root of the state that ends the epoch.
func (g *Group) ReplaceAt(root wire.Digest, seat int, s auth.Signer) {
	g.close(root, g.Epoch.Members.Replace(seat, placement.Node{Key: s.Public()}))
	g.signers[seat] = s
}

// Swap closes the epoch, and lets two members exchange their seats.
func (g *Group) Swap(a, b int) {
	next := g.Epoch.Members.Replace(a, g.Epoch.Members.Nodes[b])
	next.Nodes[b] = g.Epoch.Members.Nodes[a]
	g.close(wire.Digest{1}, next)
	g.signers[a], g.signers[b] = g.signers[b], g.signers[a]
}

func (g *Group) close(root wire.Digest, next *placement.Configuration) {
	var w wire.Writer
	w.Bytes(next.Encode())
	w.Bytes(g.stable(root, next.Digest()))
	r := wire.NewReader(w.B)
	g.Epoch = g.Epoch.After(g.Epoch.Config.Epoch, []*message.Closing{message.DecodeClosing(&r)})
}
