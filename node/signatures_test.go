package node

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/edverify"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// checker stands for the links and the loop of a node, and for one client.
type checker struct {
	*signatures
	t      *testing.T
	signer auth.Signer
	number uint64
}

func seededSigner(seed byte) auth.Signer {
	return auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize)))
}

// newChecker returns one whose client has earned so many checks ahead.
func newChecker(t *testing.T, earned int) *checker {
	c := &checker{t: t, signer: seededSigner(1), signatures: newSignatures(&message.Config{}, edverify.TableBytes, func(auth.PublicKey) bool { return true })}
	for range earned * earnShare {
		if f := c.read(c.next(nil)); !c.opens(f) {
			t.Fatal("a valid request is refused")
		}
	}
	c.ahead, c.later = 0, 0
	return c
}

func (c *checker) request(by auth.Signer, number uint64, op []byte) *wire.Frame {
	return message.NewRequest(c.cluster, by, message.Request{Keyspace: []byte("k"), Number: number}, [][]byte{op}).Frame()
}

func (c *checker) next(op []byte) *wire.Frame {
	c.number++
	return c.request(c.signer, c.number, op)
}

// read brings a frame over the client's link.
func (c *checker) read(f *wire.Frame) *wire.Frame {
	if decoded := c.checkAhead(c.signer.Public(), f.Raw()); decoded != nil {
		return decoded
	}
	return f
}

// opens has the loop verify a frame, for a host that has not seen it.
func (c *checker) opens(f *wire.Frame) bool {
	m, err := message.Decode(c.cluster, f)
	if err == nil {
		_, err = message.NewOpener(c.cluster, c.signatures).Open(m)
	}
	return err == nil
}

func (c *checker) expect(what string, wantAhead, wantLater int) {
	c.t.Helper()
	if ahead, later := c.checks(); ahead != wantAhead || later != wantLater {
		c.t.Errorf("%s: %d checks by links and %d by the loop, want %d and %d", what, ahead, later, wantAhead, wantLater)
	}
}

// resigned returns a frame's statement with another signature.
func resigned(f *wire.Frame, signature []byte) *wire.Frame {
	return wire.EncodeSigned(f.Header, f.Body, func([]byte) []byte { return signature })
}

func forge(f *wire.Frame) *wire.Frame { return resigned(f, seededSigner(9).Sign(f.Statement())) }

func TestVerdictHoldsOnlyForItsFrame(t *testing.T) {
	c := newChecker(t, 4)
	genuine := c.read(c.next([]byte("put")))
	twin := c.request(c.signer, c.number, []byte("delete")) // of the same key, session and number
	for _, stage := range []string{"checked ahead", "used"} {
		if c.opens(resigned(twin, genuine.Signature)) || c.opens(forge(twin)) || c.opens(forge(genuine)) {
			t.Errorf("a forgery passes for a request that was %s", stage)
		}
		if c.VerifyFrame(seededSigner(2).Public(), genuine) {
			t.Errorf("a request that was %s passes under another key", stage)
		}
		if !c.opens(genuine) {
			t.Errorf("a request that was %s is refused", stage)
		}
	}
	later := c.next(nil)
	if c.opens(c.read(forge(later))) || !c.opens(later) {
		t.Error("a forgery that was checked ahead passes, or spoils the genuine request")
	}
}

func TestRequestIsCheckedOnce(t *testing.T) {
	c := newChecker(t, 4)
	f := c.next(nil)
	c.read(f)
	c.read(f)
	c.opens(f) // a peer's copy comes first
	c.opens(c.read(f))
	c.expect("repeated", 1, 0)
	f = c.next(nil)
	c.opens(f)
	c.read(f)
	c.expect("fetched before its link brought it", 1, 1)
	c.opens(c.read(forge(c.next(nil))))
	c.expect("forged", 2, 1)
}

func TestLinksLeaveOtherFramesToTheLoop(t *testing.T) {
	c := newChecker(t, 4)
	valid := c.next(nil)
	temporary := seededSigner(3)
	delegated := c.request(delegator{c.signer, temporary}, 100, nil)
	for _, raw := range [][]byte{
		[]byte("junk"),
		(&message.Probe{}).Frame(c.cluster).Raw(),
		wire.Encode(valid.Header, valid.Body).Raw(),
		c.request(seededSigner(2), 1, nil).Raw(),
		c.next(make([]byte, 4*checkBytes)).Raw(), // costs more than the key has earned
		delegated.Raw(),
	} {
		if c.checkAhead(c.signer.Public(), raw) != nil {
			t.Errorf("a link has hashed %.80x", raw)
		}
	}
	c.expect("not the link's own requests", 0, 0)
	if !c.opens(delegated) || len(c.credit) != 1 {
		t.Errorf("a delegated request is refused, or its key has one of %d accounts", len(c.credit))
	}
	c.allowed = func(auth.PublicKey) bool { return false }
	if c.dropRemovedKeys(); len(c.credit) > 0 {
		t.Error("a removed key keeps its account")
	}
}

// delegator has a temporary key sign its requests.
type delegator struct {
	auth.Signer
	temporary auth.Signer
}

func (d delegator) Delegate(cluster wire.Digest) (auth.Signer, *auth.Delegation) {
	return d.temporary, auth.Delegate(d.Signer, cluster, d.temporary.Public(), 1)
}

// Whatever the number of its links, a key wastes no more than it has earned [I7].
func TestChecksAheadAreEarned(t *testing.T) {
	for _, earned := range []int{0, 5} {
		for name, waste := range map[string]func(*checker, *wire.Frame){
			"forged":              func(c *checker, f *wire.Frame) { c.opens(c.read(forge(f))) },
			"dropped by the loop": func(c *checker, f *wire.Frame) { c.read(f) },
		} {
			c := newChecker(t, earned)
			used := c.next(nil)
			var links sync.WaitGroup
			for range 40 {
				f := c.next(nil)
				links.Go(func() { waste(c, f) })
			}
			links.Wait()
			for range 2 * earnShare { // a request earns only once
				c.opens(used)
			}
			waste(c, c.next(nil))
			if ahead, _ := c.checks(); ahead != earned {
				t.Errorf("%s: %d checks ahead, and %d were earned", name, ahead, earned)
			}
		}
	}
}

// Only its digest shows that a request is a repetition, so a link hashes that too within the key's credit [I7].
func TestRepetitionsPayForTheirHashing(t *testing.T) {
	c := newChecker(t, 7)
	short, long := c.next(nil), c.next(make([]byte, 2*checkBytes))
	if !c.opens(short) || !c.opens(long) {
		t.Fatal("a valid request is refused")
	}
	hashed := map[*wire.Frame]int{}
	for _, f := range []*wire.Frame{short, long} {
		for range 20 {
			if c.checkAhead(c.signer.Public(), f.Raw()) != nil {
				hashed[f]++
			}
		}
	}
	if hashed[short] != 20 || hashed[long] != 3 {
		t.Errorf("links have hashed %d short and %d long repetitions, want all 20 and the 3 that were earned", hashed[short], hashed[long])
	}
}

// The links of a key can all see the same credit before they hash [I7].
func TestLinkThatFindsTheCreditGonePaysForItsHashing(t *testing.T) {
	c := newChecker(t, 1)
	key, long := c.signer.Public(), c.next(make([]byte, 2*checkBytes))
	c.credit[key] = 0
	if c.begin(signedBy(key, long), costOfCheck(long)) || c.credit[key] != -2*checkCost {
		t.Errorf("the link may check, or the key's credit is %d", c.credit[key])
	}
}

func TestCreditAndVerdictsAreBounded(t *testing.T) {
	c := newChecker(t, 1)
	key := c.signer.Public()
	if c.earn(key, 2*maxCheckCredit); c.credit[key] != maxCheckCredit {
		t.Errorf("a credit of %d", c.credit[key])
	}
	id := func(i int) signedFrame { return signedFrame{frame: wire.Digest{byte(i), byte(i >> 8)}} }
	for i := range 3 * keptVerdicts {
		if c.record(id(i), forged); len(c.young)+len(c.old) > 2*keptVerdicts || c.find(id(max(i-keptVerdicts, 0))) != forged {
			t.Fatalf("after %d verdicts, %d are kept, or not the latest", i, len(c.young)+len(c.old))
		}
	}
	if c.begin(signedFrame{key: key}, maxCheckCredit+1) {
		t.Error("a link overdraws the credit that another has just used")
	}
}

// The loop does not wait for a link, and takes no unfinished check for a verdict.
func TestLoopOvertakesALink(t *testing.T) {
	c := newChecker(t, 2)
	key, f := c.signer.Public(), c.next(nil)
	for _, x := range []*wire.Frame{f, forge(f)} {
		if !c.begin(signedBy(key, x), checkCost) || c.opens(x) != (x == f) {
			t.Error("wrong verdict during a link's check")
		}
		c.finish(signedBy(key, x), x == f)
	}
	if c.opens(f); c.credit[key] != checkCost/earnShare {
		t.Errorf("a credit of %d: a check that was not needed is refunded", c.credit[key])
	}
}

// A node checks a correct client's requests on its link, and a flood of false signatures in the scheduler's time [I7].
func TestFloodOfFalseSignaturesWaitsForTheScheduler(t *testing.T) {
	t.Parallel()
	const puts, flood = 4 * earnShare, 2 * 16
	c := newCluster(t, 1)
	c.start(0)
	s, v := c.open(), c.nodes[0].verifier
	for i := range puts {
		s.put(fmt.Sprint("k", i), "v")
	}
	if ahead, later := v.checks(); ahead != puts-earnShare || v.Tables() != 1 {
		t.Fatalf("%d checks by the link, %d by the loop and %d tables; want all but the first %d by the link, and one", ahead, later, v.Tables(), earnShare)
	}
	for i := range uint64(flood) {
		q := message.NewRequest(v.cluster, auth.NewSigner(c.key), message.Request{Keyspace: []byte("default"), Session: s.id, Number: puts + 1, Acked: puts}, [][]byte{fmt.Append(nil, i)})
		s.links[0].Send(forge(q.Frame()).Raw())
	}
	if revision := s.put("behind", "the flood"); revision != puts+2 {
		t.Errorf("revision %d after %d puts", revision, puts+1)
	}
	if ahead, later := v.checks(); ahead-(puts-earnShare) != puts/earnShare || ahead+later < puts+flood {
		t.Errorf("%d checks by the link and %d by the loop; want %d of the flood's by the link", ahead, later, puts/earnShare)
	}
}

// together returns so many requests that share a signature by some key.
func (c *checker) together(count int, by auth.Signer) (frames []*wire.Frame) {
	for range count {
		frames = append(frames, c.next(nil))
	}
	wire.SignTogether(frames, by.Sign)
	return frames
}

func TestSharedSignatureIsCheckedOnce(t *testing.T) {
	c := newChecker(t, 4)
	for i, f := range c.together(64, c.signer) {
		if i%2 == 0 { // the others come from a peer
			f = c.read(f)
		}
		if !c.opens(f) {
			t.Fatalf("request %d is refused", i)
		}
	}
	if got := c.sharedChecks(); got != 63 {
		t.Errorf("%d of 64 checks needed only hashes", got)
	}
}

func TestKnownRootVouchesOnlyForItsRequests(t *testing.T) {
	c := newChecker(t, 8)
	frames := c.together(2, c.signer)
	if !c.opens(c.read(frames[0])) {
		t.Fatal("a valid request is refused")
	}
	if c.VerifyFrame(seededSigner(2).Public(), frames[1]) {
		t.Error("a request passes under another key")
	}
	raw := frames[1].Raw()
	for name, at := range map[string]int{"session": len(raw) - 130, "signature": len(raw) - 40, "path": len(raw) - 1} {
		changed := bytes.Clone(raw)
		changed[at] ^= 1
		f, err := wire.Decode(changed)
		if err != nil {
			t.Fatal(err)
		}
		if c.VerifyFrame(c.signer.Public(), c.read(f)) {
			t.Errorf("a request passes with another %s", name)
		}
	}
	for _, f := range c.together(2, seededSigner(9)) {
		if c.opens(c.read(f)) {
			t.Error("a request passes under a root that another key has signed")
		}
	}
}
