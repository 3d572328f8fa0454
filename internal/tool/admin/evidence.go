package admin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Roster is a configuration of a group, with the ID of the node in each seat.
type Roster struct {
	*directory.Epoch
	nodes []int
}

func newRoster(known *directory.Copy, e *directory.Epoch) Roster {
	r := Roster{Epoch: e}
	for seat, key := range e.Config.Members {
		id := -1
		if n := known.NodeOf(key); n != nil {
			id = n.ID
		} else if known.Version == 0 && e.Config.Group == 0 {
			id = seat // protocol 1
		}
		r.nodes = append(r.nodes, id)
	}
	return r
}

// Node returns the ID of the node in a seat, or -1 if it is not known.
func (r Roster) Node(seat int) int {
	if seat < 0 || seat >= len(r.nodes) {
		return -1
	}
	return r.nodes[seat]
}

// Roster returns the newest known configuration of a group, without its history.
func (c *Conn) Roster(group uint64) Roster {
	g := c.Group(group)
	e := &directory.Epoch{Config: g.Config(), Members: g.ControlPlane().Members()}
	for e.Config.Epoch != e.Members.Epoch { // the members changed between the two calls
		e.Config, e.Members = g.Config(), g.ControlPlane().Members()
	}
	return c.rosterOf(e)
}

func (c *Conn) rosterOf(e *directory.Epoch) Roster {
	c.mu.Lock()
	defer c.mu.Unlock()
	return newRoster(c.copy, e)
}

// History is the configurations that a group has had.
type History func(epoch uint64) (r Roster, known bool)

// History fetches and verifies the configurations of a live group.
func (c *Conn) History(ctx context.Context, group uint64) History {
	now := c.Group(group).ControlPlane().History(ctx)
	return func(epoch uint64) (Roster, bool) {
		then := now.Config.At(epoch)
		if then == nil || then.Epoch != epoch {
			return Roster{}, false
		}
		// An export needs the later closings too, because they lead to the members that the directory records.
		return c.rosterOf(&directory.Epoch{Config: then, Chain: now.Chain}), true
	}
}

// NewRoster returns a roster with the given node in each seat.
func NewRoster(cfg *message.Config, nodes []int) Roster {
	return Roster{&directory.Epoch{Config: cfg}, nodes}
}

// Signers returns the seats whose keys are enough to forge an item: that of the accused, and for a
// diverged checkpoint those of the certificate.
func Signers(e *message.Evidence) []int {
	seats := []int{e.Culprit}
	if e.Charge == message.ChargeDiverged {
		for _, f := range e.Frames[1:] {
			seats = append(seats, int(f.Author))
		}
	}
	return seats
}

// Count returns how many of some nodes have a seat.
func (r Roster) Count(ids []int) (count int) {
	for _, id := range ids {
		if slices.Contains(r.nodes, id) {
			count++
		}
	}
	return count
}

// Evidence fetches and verifies the items that a group's probes list. Items outlive
// epochs, so if there are any, the returned roster has the group's whole history.
func (c *Conn) Evidence(ctx context.Context, g *directory.Group, probes []client.Probe) ([]client.Exhibit, Roster) {
	r := c.Roster(g.ID)
	if !slices.ContainsFunc(probes, func(p client.Probe) bool { return p.Report != nil && len(p.Report.Held) > 0 }) {
		return nil, r
	}
	plane := c.Group(g.ID).ControlPlane()
	if e := plane.History(ctx); e.Config.Epoch == r.Config.Epoch {
		r.Epoch = e
	}
	return plane.EvidenceWith(ctx, r.Config, probes), r
}

const (
	bundleMagic = "tagma evidence bundle 1\n"
	// MaxEvidenceFile bounds an exported item together with the proof of its group's members.
	MaxEvidenceFile = message.MaxEvidence + 64<<20
)

// bundle is an item with what leads from the genesis to the keys that signed it.
type bundle struct {
	directory directory.Update
	closings  directory.Closings // of the item's group, unless that is group 0
	item      []byte
}

func (b *bundle) Code(c *codec.Coder) {
	b.directory.Code(c)
	b.closings.Code(c)
	c.Bytes(&b.item, message.MaxEvidence)
}

// ExportEvidence returns the file for an item. Where the first release would read it
// correctly, it is the bare item.
func (c *Conn) ExportEvidence(r Roster, e *message.Evidence) []byte {
	if r.Config.Group == 0 && r.Node(e.Culprit) == e.Culprit && r.Config.Epoch == c.Group(0).Config().Epoch {
		return e.Encode()
	}
	return append([]byte(bundleMagic), codec.Encode(&bundle{*c.Export(), directory.Closings{List: r.Chain}, e.Encode()})...)
}

// IsBundle reports whether a file begins like one that may have MaxEvidenceFile bytes.
func IsBundle(file []byte) bool { return bytes.HasPrefix(file, []byte(bundleMagic)) }

var errNotEvidence = errors.New("it is not a file that `tagma evidence export` or `show --out` wrote, or it is damaged")

// ErrKeyRetired says that an item accuses a key that the reader knows to have been the node's,
// and that has since been retired or has left the group. Such an item is no proof, even if its
// signatures are valid: whoever obtains the old key can sign one, and so frame a correct node.
var ErrKeyRetired = errors.New("the key that it accuses has been retired since")

// ErrSignerRetired says that the certificate in an item has a signature by a key that the reader knows to be retired.
var ErrSignerRetired = errors.New("a key that signed its certificate has been retired since, and whoever obtains retired keys can forge such a file; " +
	"give --dir the public files that `tagma evidence export` saved with it")

var errUnlistedKey = errors.New("its own directory gives the key that it accuses to no node: that key was retired before the cluster had a directory, " +
	"or the file is forged with retired keys")

var errUnknownSigner = errors.New("a key that signed its certificate is not a node's in the history that this directory records: " +
	"the file is forged with retired keys, or `tagma status` must update the directory")

// CheckSigners returns ErrSignerRetired or nil for an item that verifies.
func CheckSigners(known *directory.Copy, r Roster, e *message.Evidence) error {
	then := r.Config.At(e.Frames[0].Epoch)
	if slices.ContainsFunc(Signers(e), func(seat int) bool { return known.Key(then.Members[seat]).Retired }) {
		return ErrSignerRetired
	}
	return nil
}

// OpenEvidence decodes a file and verifies the members that it names, but not the item.
// known is what the reader has recorded of the cluster. With ErrKeyRetired, it also
// returns the item and the members of that time.
func OpenEvidence(genesis *client.Genesis, known *directory.Copy, file []byte) (*message.Evidence, Roster, error) {
	b := bundle{item: file}
	if IsBundle(file) && codec.Decode(file[len(bundleMagic):], &b) != nil {
		return nil, Roster{}, errNotEvidence
	}
	e, err := message.DecodeEvidence(b.item)
	if err != nil {
		return nil, Roster{}, errNotEvidence
	}
	if !IsBundle(file) {
		r, err := bareRoster(known, e)
		return e, r, err
	}
	then, err := files.FirstDirectory(genesis, nil)
	if err != nil || then.Load(&b.directory) != nil || then.Group(e.Frames[0].Group) == nil {
		return nil, Roster{}, errors.New("it is from another cluster, or its proof of the group's members is damaged")
	}
	epoch := then.Epoch
	if g := then.Group(e.Frames[0].Group); g.ID != 0 {
		epoch = g.Origin.Epoch(epoch.Config, g.ID).Follow(b.closings, auth.Ed25519{})
	}
	history := epoch
	if old := epoch.Config.At(e.Frames[0].Epoch); old != nil && old != epoch.Config { // the signers may have left their seats
		epoch = &directory.Epoch{Config: old}
	}
	r := newRoster(then, epoch)
	if e.Culprit >= len(epoch.Config.Members) { // it fails verification
		return e, r, nil
	}
	id, key := r.Node(e.Culprit), epoch.Config.Members[e.Culprit]
	if id < 0 {
		return nil, r, errUnlistedKey
	}
	use := known.Key(key)
	if use == (directory.KeyUse{Role: directory.NodeKey, Node: id, Retired: true}) {
		return e, r, ErrKeyRetired
	}
	if use.Retired || !agrees(known, then, key, id) {
		return nil, r, errors.New("the key that it accuses is not that node's in the history that this directory records: the file is forged with retired keys, or `tagma status` must update the directory")
	}
	for _, seat := range Signers(e) {
		if seat < len(epoch.Config.Members) && !agrees(known, then, epoch.Config.Members[seat], r.Node(seat)) { // any other seat fails verification
			return nil, r, errUnknownSigner
		}
	}
	if restsOnMembers(e) && !provenEpoch(known, then, history, e) {
		return e, r, errForgeableEpoch
	}
	return e, r, nil
}

// bareRoster returns the members of group 0 by which to judge an item that is not in a bundle.
func bareRoster(known *directory.Copy, e *message.Evidence) (Roster, error) {
	now, signed := known.Epoch.Config, e.Frames[0].Header
	if signed.Cluster == now.Cluster && signed.Epoch > now.Epoch {
		return newRoster(known, known.Epoch), fmt.Errorf("it is from epoch %d, and this directory knows the members only up to epoch %d; "+
			"verify it with the files that `tagma evidence export` saved with it, or update the directory with `tagma status`", signed.Epoch, now.Epoch)
	}
	then := now.At(signed.Epoch)
	if then == nil || then == now || now.Stays(then, e.Culprit) {
		return newRoster(known, known.Epoch), nil
	}
	r := newRoster(known, &directory.Epoch{Config: then})
	gone := func(seat int) bool {
		return seat < 0 || seat >= len(then.Members) || !slices.Contains(now.Members, then.Members[seat])
	}
	if !slices.ContainsFunc(Signers(e), gone) { // the accused has only moved to another seat
		return r, nil
	}
	for seat, id := range r.nodes {
		if id < 0 { // retired under protocol 1, where seats are node IDs
			r.nodes[seat] = seat
		}
	}
	return r, ErrKeyRetired
}

// agrees reports whether a reader can believe another directory that a key is a node's. The
// keys of any past epoch can certify a directory, so only a later one can add to what is known.
func agrees(known, other *directory.Copy, key auth.PublicKey, id int) bool {
	if n := known.NodeOf(key); n != nil {
		return n.ID == id
	}
	return extends(known, other)
}

// extends reports whether another directory is later than the known one, and has its history of group 0.
func extends(known, other *directory.Copy) bool {
	last := known.Epoch.Config.Epoch
	return other.Version > known.Version && other.Certificate.Epoch >= last &&
		(last == 0 || bytes.Equal(other.Epoch.Chain[last-1].Next, known.Epoch.Chain[last-1].Next))
}
