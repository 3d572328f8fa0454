package admin

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// proofMagic begins the file that holds the proof of a conviction.
const proofMagic = "tagma conviction proof 1\n"

// LieProof reads the proof of a conviction from group 0. It returns nil unless the connection has an
// operator's key, and the group answers.
func (c *Conn) LieProof(ctx context.Context, s *directory.Snapshot, x *directory.Conviction) *directory.LieProof {
	if !s.Head.IsOperator(c.Key().Public()) {
		return nil
	}
	var answer control.LieProofAnswer
	var p directory.LieProof
	raw, err := c.plane.Read(ctx, control.EncodeOp(0, &control.GetLieProof{Conviction: x.ID}))
	if err != nil || codec.Decode(raw, &answer) != nil || codec.Decode(answer.Proof, &p) != nil || p.Digest() != x.Proof {
		return nil
	}
	return &p
}

// ProofRoster returns the members that the proof of a conviction names.
func (c *Conn) ProofRoster(p *directory.LieProof, x *directory.Conviction) Roster {
	c.mu.Lock()
	defer c.mu.Unlock()
	return proofRoster(c.copy, p, x)
}

// proofRoster takes the accused from the conviction, if there is one, because a recovery renumbers the nodes.
func proofRoster(known *directory.Copy, p *directory.LieProof, x *directory.Conviction) Roster {
	r := newRoster(known, &directory.Epoch{Config: p.Config(known.Epoch.Config.Params)})
	if x != nil {
		r.nodes[p.Evidence.Culprit] = x.Node
	}
	return r
}

// ExportProof returns the file for the proof of a conviction.
func ExportProof(p *directory.LieProof) []byte { return codec.Append([]byte(proofMagic), p) }

// IsProof reports whether a file begins like one of ExportProof.
func IsProof(file []byte) bool { return bytes.HasPrefix(file, []byte(proofMagic)) }

var errNotRecorded = errors.New("this directory records no conviction with this proof: it is older than the file or from another cluster, or the file was changed; " +
	"verify it with the files that `tagma evidence export` saved with it, or update the directory with `tagma status`")

// OpenProof decodes and verifies a file of ExportProof. The proof is nil if the file is damaged. The
// conviction is nil if known does not record it, and the proof must then convict by what known has.
func OpenProof(known *directory.Copy, file []byte) (*directory.LieProof, *directory.Conviction, Roster, error) {
	p := new(directory.LieProof)
	if !IsProof(file) || codec.Decode(file[len(proofMagic):], p) != nil {
		return nil, nil, Roster{}, errNotEvidence
	}
	all, digest := known.Convictions(), p.Digest()
	if at := slices.IndexFunc(all, func(x *directory.Conviction) bool { return x.Proof == digest }); at >= 0 {
		return p, all[at], proofRoster(known, p, all[at]), p.Verify(known.Epoch.Config.Params, auth.Ed25519{})
	}
	if o, err := known.Consider(p); err != nil || known.Judge(p, o, &directory.EpochStart{}) != nil {
		return p, nil, proofRoster(known, p, nil), errNotRecorded
	}
	return p, nil, proofRoster(known, p, nil), nil
}
