package client

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/quorum"
	"github.com/tagma-db/tagma/wire"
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
	// from 1. Builds that support only version 1 report none.
	Fingerprints []wire.Digest

	consent     []byte
	refusal     string
	lastCommand wire.Digest
}

// Versions holds the claims of a group's members, by replica.
type Versions []MemberVersion

// Active returns the highest version that f+1 members have reached, so at least
// one correct one. It is 0 if fewer answered.
func (v Versions) Active() int {
	active := make([]int, len(v))
	for id, m := range v {
		active[id] = m.Active
	}
	slices.Sort(active)
	return active[len(v)-quorum.Size(len(v)).Weak()]
}

// Supported returns the newest version that every member and this client
// support. It is 0 if a member did not answer.
func (v Versions) Supported() int {
	supported := protocol.Newest
	for _, m := range v {
		supported = min(supported, m.Supported)
	}
	return supported
}

// Fingerprint returns the fingerprint of a version on which f+1 members agree.
func (v Versions) Fingerprint(version int) (fingerprint wire.Digest, ok bool) {
	votes := map[wire.Digest]int{}
	for _, m := range v {
		if version >= protocol.Oldest && version <= len(m.Fingerprints) {
			fingerprint = m.Fingerprints[version-protocol.Oldest]
			if votes[fingerprint]++; votes[fingerprint] == quorum.Size(len(v)).Weak() {
				return fingerprint, true
			}
		}
	}
	return wire.Digest{}, false
}

// Versions asks every member which protocol versions it supports. It needs no
// quorum, and waits until all connected members have answered, ctx ends, or the
// client's timeout has passed.
func (c *Client) Versions(ctx context.Context) Versions {
	c.settle(ctx)
	return c.queryMembers(ctx, []byte(protocol.Query), c.timeout)
}

// queryMembers asks every member a question that it answers with its versions.
func (c *Client) queryMembers(ctx context.Context, op []byte, grace time.Duration) Versions {
	answers := c.askMembers(ctx, op, grace)
	versions := make(Versions, len(answers))
	for id, a := range answers {
		if a != nil {
			versions[id] = memberVersion(a)
		}
	}
	return versions
}

// askMembers sends op to every member as a read of the cluster keyspace, and returns the
// answers by replica. Once a quorum has answered, it waits at most grace for the others.
func (c *Client) askMembers(ctx context.Context, op []byte, grace time.Duration) []*pbft.ReadAnswer {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	m := c.current()
	read := pbft.Read{Nonce: rand.Uint64(), Full: pbft.FullFromAll, Keyspace: pbft.ClusterKeyspace, Ops: [][]byte{op}}
	answers := c.queries.open(read.Nonce, m.cfg)
	defer c.queries.close(read.Nonce)
	got, count := make([]*pbft.ReadAnswer, len(m.links)), 0
	var late <-chan time.Time
	retry := time.NewTicker(surveyRetry)
	defer retry.Stop()
	for send := true; c.current() == m; {
		waiting := false
		for id, link := range m.links {
			if got[id] == nil && link.Connected() {
				if waiting = true; send {
					link.Send(read.Frame(m.cfg).Raw())
				}
			}
		}
		if !waiting {
			return got
		}
		select {
		case a := <-answers:
			got[a.from], send = a.ReadAnswer, false
			if count++; count == m.cfg.Size().Quorum() {
				late = time.After(grace)
			}
		case <-late:
			return got
		case <-retry.C:
			send = true
		case <-ctx.Done():
			return got
		case <-c.stop:
			return got
		}
	}
	return c.askMembers(ctx, op, grace) // the group is in a later epoch
}

func memberVersion(a *pbft.ReadAnswer) MemberVersion {
	if len(a.Items) == 0 || a.Items[0].Kind != pbft.ReadRows { // its build predates the query
		return MemberVersion{Supported: protocol.Oldest, Active: protocol.Oldest}
	}
	s, err := protocol.DecodeStatus(a.Items[0].Result)
	if err != nil || a.Items[0].Digest != pbft.ResultDigest(a.Items[0].Result) {
		return MemberVersion{}
	}
	return MemberVersion{Supported: len(s.Fingerprints), Active: s.Active, Build: s.Build,
		Fingerprints: s.Fingerprints, consent: s.Consent, refusal: s.Refusal, lastCommand: s.LastCommand}
}

// memberQueries routes answers to the queries in flight. Only a member's first
// answer counts, so no member can displace another's.
type memberQueries struct {
	mu      sync.Mutex
	byNonce map[uint64]*memberQuery // one per waiting caller
}

type memberQuery struct {
	cfg      *pbft.Config // whose members are asked
	answered quorum.Set
	answers  chan readAnswer // has capacity for every member
}

func (qs *memberQueries) open(nonce uint64, cfg *pbft.Config) <-chan readAnswer {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.byNonce == nil {
		qs.byNonce = map[uint64]*memberQuery{}
	}
	q := &memberQuery{cfg: cfg, answers: make(chan readAnswer, len(cfg.Members))}
	qs.byNonce[nonce] = q
	return q.answers
}

func (qs *memberQueries) close(nonce uint64) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	delete(qs.byNonce, nonce)
}

// deliver hands over an answer of a member of cfg.
func (qs *memberQueries) deliver(cfg *pbft.Config, a readAnswer) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.byNonce[a.Nonce]
	if q != nil && q.cfg == cfg && !q.answered.Has(a.from) {
		q.answered.Add(a.from)
		q.answers <- a
	}
}
