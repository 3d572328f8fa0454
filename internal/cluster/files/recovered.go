package files

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Recovered describes the initial state of a cluster that was rebuilt after loss of
// quorum. Every node verifies its state against it.
type Recovered struct {
	Cluster    string `json:"cluster"`   // ID of the old cluster, hex
	Slot       uint64 `json:"slot"`      // last executed slot
	TimeMillis int64  `json:"time_ms"`   // agreed time of that slot
	Root       string `json:"root"`      // state root, hex
	Signature  string `json:"signature"` // by the first operator, who also operated the old cluster; hex

	Approval *Approval `json:"approval,omitempty"` // takes the place of Signature

	// Builds that support only protocol 2 refuse a genesis with either of these.
	Rehearsal bool `json:"rehearsal,omitempty"` // no client of the old cluster follows to this one
	Complete  bool `json:"complete,omitempty"`  // the state has every write that the old cluster has acknowledged
}

// kindRecovery separates the domain of recovery signatures from those of protocol
// messages and package placement.
const kindRecovery = 0x81

// Recover records in g that the cluster starts from another cluster's state.
func (g *Genesis) Recover(lost wire.Digest, from message.Checkpoint) {
	g.Recovered = &Recovered{Cluster: hex.EncodeToString(lost[:]), Slot: uint64(from.Seq), TimeMillis: from.Time, Root: hex.EncodeToString(from.Root[:])}
}

// Sign signs a recovered genesis with the first operator's key.
func (g *Genesis) Sign(s auth.Signer) {
	f := wire.EncodeSigned(g.Recovered.statement(g), nil, s.Sign)
	g.Recovered.Signature = hex.EncodeToString(f.Signature)
}

// statement returns what the operator signs. The digest of the unsigned genesis takes
// the place of the cluster ID.
func (r *Recovered) statement(g *Genesis) wire.Header {
	unsigned, without := *g, *r
	without.Signature = ""
	unsigned.Recovered = &without
	return wire.Header{Kind: kindRecovery, Cluster: sha256.Sum256(unsigned.Encode()), Author: wire.NoAuthor}
}

// base returns the cluster's initial checkpoint.
func (r *Recovered) base() (c message.Checkpoint, err error) {
	root, err := hex.DecodeString(r.Root)
	if err != nil || len(root) != len(c.Root) {
		return c, fmt.Errorf("recovered: root %q is not %d bytes in hexadecimal", r.Root, len(c.Root))
	}
	c.Seq, c.Time = message.Seq(r.Slot), r.TimeMillis
	copy(c.Root[:], root)
	return c, nil
}

func (r *Recovered) check(g *Genesis) error {
	if _, err := r.base(); err != nil {
		return err
	}
	if r.Slot == 0 || r.Slot > 1<<62 {
		return fmt.Errorf("recovered: slot %d is out of range", r.Slot)
	}
	if len(g.Operators) == 0 {
		return errors.New("recovered: there is no operator who could have signed it")
	}
	if size := len(g.Encode()); size > directory.MaxGenesis {
		return fmt.Errorf("recovered: the genesis has %d bytes, and nodes read at most %d", size, directory.MaxGenesis)
	}
	if r.Approval != nil {
		return r.Approval.check(g)
	}
	if g.Threshold > 1 {
		return fmt.Errorf("recovered: the genesis needs the signatures of %d operators", g.Threshold)
	}
	by, err := ParseKey(g.Operators[0])
	if err != nil {
		return err
	}
	signature, err := hex.DecodeString(r.Signature)
	if err != nil || !(auth.Ed25519{}).Verify(by, wire.Encode(r.statement(g), nil).Statement(), signature) {
		return errors.New("recovered: the first operator did not sign this")
	}
	return nil
}
