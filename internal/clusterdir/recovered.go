package clusterdir

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// Recovered is in the genesis of a cluster that goes on from the state of one
// that lost more than f nodes for good. Every node checks its state against it.
type Recovered struct {
	Cluster    string `json:"cluster"`   // the lost one's identity, hex
	Slot       uint64 `json:"slot"`      // the last that is part of the state
	TimeMillis int64  `json:"time_ms"`   // agreed on then
	Root       string `json:"root"`      // of the state, hex
	Signature  string `json:"signature"` // of all else here by the first operator, who is one of the lost cluster too; hex
}

// kindRecovery is the kind in the tag of what an operator signs: above those of
// messages and of package placement, so that no signature is valid in two places.
const kindRecovery = 0x81

// Recover makes g the genesis of a cluster that goes on from a state of another.
func (g *Genesis) Recover(lost wire.Digest, from pbft.Checkpoint) {
	g.Recovered = &Recovered{Cluster: hex.EncodeToString(lost[:]), Slot: uint64(from.Seq), TimeMillis: from.Time, Root: hex.EncodeToString(from.Root[:])}
}

// Sign is the first operator's signature under a genesis that Recover made.
func (g *Genesis) Sign(s auth.Signer) {
	f := wire.EncodeSigned(g.Recovered.statement(g), nil, s.Sign)
	g.Recovered.Signature = hex.EncodeToString(f.Signature)
}

// statement names, in place of a cluster, the genesis without its signature.
func (r *Recovered) statement(g *Genesis) wire.Header {
	unsigned, without := *g, *r
	without.Signature = ""
	unsigned.Recovered = &without
	return wire.Header{Kind: kindRecovery, Cluster: sha256.Sum256(unsigned.Encode()), Author: wire.NoAuthor}
}

// base is the checkpoint with which the cluster begins.
func (r *Recovered) base() (c pbft.Checkpoint, err error) {
	root, err := hex.DecodeString(r.Root)
	if err != nil || len(root) != len(c.Root) {
		return c, fmt.Errorf("recovered: root %q is not %d bytes in hexadecimal", r.Root, len(c.Root))
	}
	c.Seq, c.Time = pbft.Seq(r.Slot), r.TimeMillis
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
