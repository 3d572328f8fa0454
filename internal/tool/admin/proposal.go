package admin

import (
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

const proposalArmor files.Armor = "proposal"

// ProposalText returns the content of a proposal file. It has no readable summary,
// because a signature could not vouch for one.
func ProposalText(p *directory.Proposal) []byte {
	return append([]byte("Read this proposal with: tagma proposal show FILE\n"), proposalArmor.Encode(p)...)
}

// ParseProposal is the inverse of ProposalText.
func ParseProposal(text []byte) (*directory.Proposal, error) {
	p := new(directory.Proposal)
	return p, proposalArmor.Decode(text, p)
}

// ReadProposal reads one or more copies of a proposal, and merges their signatures.
func ReadProposal(paths ...string) (merged *directory.Proposal, err error) {
	for _, path := range paths {
		p := new(directory.Proposal)
		if err := proposalArmor.Read(path, p); err != nil {
			return nil, err
		}
		if merged == nil {
			merged = p
			continue
		}
		if p.Digest() != merged.Digest() {
			return nil, advice.Refuse("name only copies of one proposal", "%s and %s are different proposals", paths[0], path)
		}
		for _, s := range p.Signatures {
			if !slices.ContainsFunc(merged.Signatures, func(x directory.Signature) bool { return x.Key == s.Key }) {
				merged.Signatures = append(merged.Signatures, s)
			}
		}
	}
	return merged, nil
}

// ProposalSummary is what the signatures of a proposal cover, and who made them.
type ProposalSummary struct {
	Format     int                `json:"format"`
	ID         string             `json:"id"`
	Cluster    string             `json:"cluster"`
	Previous   string             `json:"previous"` // the proposal that it must directly follow
	Expires    string             `json:"expires"`  // RFC 3339
	Expired    bool               `json:"expired"`
	Command    []string           `json:"command"` // sentences
	Signatures []SignatureSummary `json:"signatures"`
}

// SignatureSummary is one signature of a proposal.
type SignatureSummary struct {
	Key   string `json:"key"`
	Valid bool   `json:"valid"` // it matches the proposal, and is the key's first that does
}

// Summarize decodes a proposal for a reader. It needs no cluster.
func Summarize(p *directory.Proposal, now time.Time) ProposalSummary {
	id, signed, seen := p.Digest(), p.Statement(), map[auth.PublicKey]bool{}
	s := ProposalSummary{Format: 1, ID: hex.EncodeToString(id[:]), Cluster: hex.EncodeToString(p.Cluster[:]), Previous: hex.EncodeToString(p.Previous[:]),
		Expires: time.UnixMilli(p.Expires).UTC().Format(time.RFC3339), Expired: now.UnixMilli() > p.Expires,
		Command: strings.Split(p.Command.String(), "\n"), Signatures: []SignatureSummary{}}
	for _, x := range p.Signatures {
		valid := !seen[x.Key] && auth.Ed25519{}.Verify(x.Key, signed, x.Bytes)
		seen[x.Key] = seen[x.Key] || valid
		s.Signatures = append(s.Signatures, SignatureSummary{x.Key.String(), valid})
	}
	return s
}
