package node

import (
	"crypto/sha256"
	"maps"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/edverify"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

const (
	// A check costs checkCost of credit, and as much again for each checkBytes that it hashes.
	checkCost  = 8
	checkBytes = 16 << 10
	// earnShare is the part of its cost that a needed check of a valid request earns.
	earnShare = 8
	// maxCheckCredit bounds how far the links of one key get ahead of the loop.
	maxCheckCredit = 1024 * checkCost
	// keptVerdicts is how many of the latest verdicts are certain to be remembered.
	keptVerdicts = 8192
)

// signatures is the node's verifier. It moves the checks of requests out of the loop lock, to the goroutines of
// their links. Only the loop knows whether a request is a duplicate or over a limit, and so needs no check. A link
// therefore checks ahead only with credit that its key has earned:
//
//  1. The link pays for the check, and records the verdict under the digest of the whole frame.
//  2. The loop admits the request as ever. If it needs the verdict, it finds it here, or else checks by itself.
//  3. If that verdict is "valid", the key gets back what it has paid, and earns an eighth of the cost.
//
// A check that was false or not needed is not refunded, so a key can waste at most an eighth of its useful checks.
// For example, a key that sends 80 valid requests and then a flood has ten of the flood's signatures checked ahead.
// The others wait for the scheduler, as all of a new key's do.
//
// Votes are left to the loop: they are few, and it never checks the Prepares beyond a quorum.
type signatures struct {
	*edverify.Verifier
	cluster *message.Config // any of the cluster: requests name no group
	allowed func(auth.PublicKey) bool

	mu           sync.Mutex
	credit       map[auth.PublicKey]int  // of allowed keys whose links have brought a request
	young, old   map[signedFrame]verdict // of requests, and of the roots that they share; at most keptVerdicts each
	ahead, later int                     // checks of requests, by links and by the loop
	shared       int                     // those of them that needed only hashes
}

// signedFrame names one check exactly.
type signedFrame struct {
	key   auth.PublicKey
	frame wire.Digest // covers the signature too
}

func signedBy(key auth.PublicKey, f *wire.Frame) signedFrame { return signedFrame{key, f.Digest()} }

type verdict uint8

const (
	unchecked verdict = iota
	checking          // by a link
	forged
	validAhead // and the loop has not needed it yet
	validKnown
)

func newSignatures(cluster *message.Config, tableBytes int64, allowed func(auth.PublicKey) bool) *signatures {
	return &signatures{Verifier: edverify.New(tableBytes, allowed), cluster: cluster, allowed: allowed,
		credit: map[auth.PublicKey]int{}, young: map[signedFrame]verdict{}, old: map[signedFrame]verdict{}}
}

func costOfCheck(f *wire.Frame) int { return checkCost * (1 + len(f.Raw())/checkBytes) }

// checkAhead implements transport.Inbox.OnRead. It returns the frame if it has had to hash it.
func (s *signatures) checkAhead(from transport.Key, raw []byte) *wire.Frame {
	f, err := wire.DecodeUnhashed(raw)
	if err != nil || message.Kind(f.Kind) != message.KindRequest || !s.affords(from, f) || !s.signedItself(from, f) {
		return nil
	}
	if f, err = wire.Decode(raw); err != nil {
		return nil
	}
	if id := signedBy(from, f); s.begin(id, costOfCheck(f)) {
		s.finish(id, s.verifyRequest(from, f))
	}
	return f
}

// affords reports whether a key has the credit for a check. It opens the account of a new key.
func (s *signatures) affords(key auth.PublicKey, f *wire.Frame) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	credit, known := s.credit[key]
	if !known {
		s.credit[key] = 0
	}
	return credit >= costOfCheck(f)
}

// signedItself reports whether a frame is a well-formed request whose signature must be that of the key.
func (s *signatures) signedItself(key auth.PublicKey, f *wire.Frame) bool {
	m, err := message.Decode(s.cluster, f)
	if err != nil {
		return false
	}
	q, _ := m.Request()
	return q.Client == key && q.Delegation() == nil
}

// begin charges for a check by a link. If the frame has been seen before or the credit is gone, it charges
// only for the bytes that the link has hashed, which may leave the key in debt.
func (s *signatures) begin(id signedFrame, cost int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.find(id) != unchecked || s.credit[id.key] < cost {
		s.credit[id.key] -= cost - checkCost
		return false
	}
	s.credit[id.key] -= cost
	s.ahead++
	s.record(id, checking)
	return true
}

// finish records the verdict of a link, unless the loop has overtaken it with a relayed copy.
func (s *signatures) finish(id signedFrame, valid bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.find(id) != checking:
	case valid:
		s.record(id, validAhead)
	default:
		s.record(id, forged)
	}
}

// VerifyFrame is what a message.Opener calls for a signature that the loop needs.
func (s *signatures) VerifyFrame(key auth.PublicKey, f *wire.Frame) bool {
	if message.Kind(f.Kind) != message.KindRequest {
		return s.Verify(key, f.Statement(), f.Signature)
	}
	id, cost := signedBy(key, f), costOfCheck(f)
	if valid, ok := s.use(id, cost); ok {
		return valid
	}
	valid := s.verifyRequest(key, f)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.later++
	if valid {
		s.record(id, validKnown)
		s.earn(key, cost/earnShare)
	}
	return valid
}

// verifyRequest checks a signature that several requests share only for the first of them.
func (s *signatures) verifyRequest(key auth.PublicKey, f *wire.Frame) bool {
	statement := f.Statement()
	if !f.SharesSignature() {
		return s.Verify(key, statement, f.Signature)
	}
	root := signedFrame{key, sha256.Sum256(slices.Concat(statement, f.Signature))} // its tag is that of no request
	if s.knowsRoot(root) {
		return true
	}
	if !s.Verify(key, statement, f.Signature) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.record(root, validKnown)
	return true
}

// knowsRoot reports whether a shared signature was found valid, and counts the check that this saves.
func (s *signatures) knowsRoot(root signedFrame) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.find(root) != validKnown {
		return false
	}
	s.shared++
	return true
}

// use returns the verdict on a frame, if there is one. The first use of a valid one pays its key.
func (s *signatures) use(id signedFrame, cost int) (valid, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.find(id)
	if v == validAhead {
		s.record(id, validKnown)
		s.earn(id.key, cost+cost/earnShare)
	}
	valid = v == validAhead || v == validKnown
	return valid, valid || v == forged
}

func (s *signatures) earn(key auth.PublicKey, amount int) {
	if credit, ok := s.credit[key]; ok { // a relayed request may name any key
		s.credit[key] = min(credit+amount, maxCheckCredit)
	}
}

func (s *signatures) find(id signedFrame) verdict {
	if v, ok := s.young[id]; ok {
		return v
	}
	return s.old[id]
}

func (s *signatures) record(id signedFrame, v verdict) {
	if len(s.young) >= keptVerdicts {
		clear(s.old)
		s.young, s.old = s.old, s.young
	}
	s.young[id] = v
}

// dropRemovedKeys closes the accounts of keys that may no longer connect.
func (s *signatures) dropRemovedKeys() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.credit, func(key auth.PublicKey, _ int) bool { return !s.allowed(key) })
}

// checks counts the signature checks of requests, by links and by the loop.
func (s *signatures) checks() (ahead, later int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ahead, s.later
}

// sharedChecks counts those of the checks whose signature was known from another request.
func (s *signatures) sharedChecks() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shared
}

var (
	sharedDesc = prometheus.NewDesc("tagma_request_signatures_shared_total", "Signature checks of requests that needed only hashes, because another request had the same signature.", nil, nil)
	checksDesc = prometheus.NewDesc("tagma_request_signature_checks_total", "Signature checks of requests, by where they ran: on any core (link), or under the node's one lock (loop).", []string{"where"}, nil)
	tablesDesc = prometheus.NewDesc("tagma_signature_tables", "Active keys whose signatures are checked with a precomputed table.", nil, nil)
)

// Describe implements prometheus.Collector.
func (s *signatures) Describe(to chan<- *prometheus.Desc) { prometheus.DescribeByCollect(s, to) }

// Collect implements prometheus.Collector.
func (s *signatures) Collect(to chan<- prometheus.Metric) {
	ahead, later := s.checks()
	to <- prometheus.MustNewConstMetric(checksDesc, prometheus.CounterValue, float64(ahead), "link")
	to <- prometheus.MustNewConstMetric(checksDesc, prometheus.CounterValue, float64(later), "loop")
	to <- prometheus.MustNewConstMetric(sharedDesc, prometheus.CounterValue, float64(s.sharedChecks()))
	to <- prometheus.MustNewConstMetric(tablesDesc, prometheus.GaugeValue, float64(s.Tables()))
}
