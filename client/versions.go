package client

import (
	"context"
	"slices"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// NewestProtocol returns the newest protocol version that this build supports.
// Put it into Genesis.Protocol to found a cluster of that version.
func NewestProtocol() int { return protocol.Newest }

// MemberVersion is what one member claims about its build. It is the zero value
// for a member that did not answer.
type MemberVersion struct {
	Supported int    // newest protocol version of its build
	Active    int    // version of the state that it has executed
	Build     string // module version of its binary; may be empty
	// Fingerprints identify the results that the build computes at each version,
	// from 1.
	Fingerprints []wire.Digest

	// ActiveMachine is like Active for the version of the machine's logic, and its program supports
	// OldestMachine to NewestMachine. See machine.Versioned.
	ActiveMachine, OldestMachine, NewestMachine int

	consent []byte
	refusal string
}

// Versions holds the claims of a group's members, by replica.
type Versions []MemberVersion

// Active returns the highest version that f+1 members have reached, so at least
// one correct one. It is 0 if fewer answered.
func (v Versions) Active() int { return v.reached(func(m MemberVersion) int { return m.Active }) }

// ActiveMachine is Active for the version of the machine's logic.
func (v Versions) ActiveMachine() int {
	return v.reached(func(m MemberVersion) int { return m.ActiveMachine })
}

func (v Versions) reached(version func(MemberVersion) int) int {
	active := make([]int, len(v))
	for id, m := range v {
		active[id] = version(m)
	}
	slices.Sort(active)
	return active[len(v)-quorum.Size(len(v)).Weak()]
}

// Fingerprint returns the fingerprint of a version on which f+1 members agree.
func (v Versions) Fingerprint(version int) (fingerprint wire.Digest, ok bool) {
	votes := map[wire.Digest]int{}
	for _, m := range v {
		if version > 0 && version <= len(m.Fingerprints) {
			fingerprint = m.Fingerprints[version-1]
			if votes[fingerprint]++; votes[fingerprint] == quorum.Size(len(v)).Weak() {
				return fingerprint, true
			}
		}
	}
	return wire.Digest{}, false
}

// Versions asks every member which protocol versions it supports. It needs no
// quorum, and waits until all members that are connected or still connecting have
// answered, ctx ends, or the client's timeout has passed.
func (p ControlPlane) Versions(ctx context.Context) Versions {
	return p.VersionsWithin(ctx, p.Timeout())
}

// versionsOf decodes the answers to a query that members answer with their versions.
func versionsOf(answers []conn.Answer) Versions {
	versions := make(Versions, len(answers))
	for id, a := range answers {
		if a.Read != nil {
			versions[id] = memberVersion(a.Read)
		}
	}
	return versions
}

func memberVersion(a *message.ReadAnswer) MemberVersion {
	if len(a.Items) == 0 || a.Items[0].Kind != message.ReadRows {
		return MemberVersion{}
	}
	s, err := protocol.DecodeStatus(a.Items[0].Result)
	if err != nil || a.Items[0].Digest != message.ResultDigest(a.Items[0].Result) {
		return MemberVersion{}
	}
	return MemberVersion{Supported: len(s.Fingerprints), Active: s.Active, Build: s.Build,
		ActiveMachine: max(1, s.ActiveMachine), OldestMachine: max(1, s.Machines.Oldest), NewestMachine: max(1, s.Machines.Newest),
		Fingerprints: s.Fingerprints, consent: s.Consent, refusal: s.Refusal}
}
