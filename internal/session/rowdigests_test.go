package session

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
)

// longPage is a result with one long value, and its rowdigest.Page.
func longPage(letter string) (result, page []byte) {
	var w wire.Writer
	w.Bytes([]byte("key"))
	w.Bytes([]byte(strings.Repeat(letter, 2*message.BriefResult)))
	return w.B, (&rowdigest.Page{Offsets: []uint32{0}, Heads: []rowdigest.Head{{3}}}).Encode()
}

// pageServer reads longPage in a worker.
func pageServer(outlined *int) answerer {
	return func(nonce uint64, point message.ReadPoint) *message.ReadAnswer {
		result, page := longPage("v")
		a := onlyInWorker(stuckAt(40))(nonce, point)
		if point.Long {
			a.Items[0].Result, a.Items[0].Digest = result, wire.Digest{}
		}
		a.OfferRowDigests()
		if point.RowDigests {
			a.AddPage(page)
			*outlined++
		}
		return a
	}
}

func TestALongReadAsksForRowDigests(t *testing.T) {
	want, _ := longPage("v")
	outlined := 0
	server := pageServer(&outlined)
	if got, _ := readIndexed(t, []answerer{server, server, nil, server}); got != string(want) || outlined == 0 {
		t.Errorf("a result of %d bytes, after %d answers with row digests", len(got), outlined)
	}
}

// askedForRowDigests returns a client whose long read waits for the answers to such a question.
func askedForRowDigests(t *testing.T) (c *Client, nonce uint64) {
	w := newWorld(4)
	c = NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1})
	c.Ask(Read{Token: 1, Op: []byte("op"), Deadline: 10_000, Kind: IndexedRead, Exact: true})
	var out ClientEffects
	c.Flush(&out)
	nonce = c.reads[0].nonce
	for id := range 4 {
		c.ReceiveRead(id, pageServer(nil)(nonce, message.ReadPoint{}), &out)
	}
	if c.Flush(&out); !c.reads[0].indexing.point.RowDigests {
		t.Fatal("the client asks for plain digests")
	}
	return c, c.reads[0].nonce
}

func TestAPageMustFitTheDigestOfItsWitnesses(t *testing.T) {
	truth, page := longPage("v")
	forged, _ := longPage("w")
	digest, _ := rowdigest.SumResult(truth, page)
	for name, x := range map[string]struct {
		result, page []byte
		done         bool
	}{"true": {truth, page, true}, "a forged value": {forged, page, false}, "a page that does not fit": {truth, page[1:], false}} {
		c, nonce := askedForRowDigests(t)
		source := c.reads[0].source
		var out ClientEffects
		for i := range 3 {
			a := stateAfter(nonce, 40, 40)
			if a.Items[0] = (message.ReadItem{Version: 40, Digest: digest}); i == 0 {
				a.Items[0].Full, a.Items[0].Result = true, x.result
				a.AddPage(x.page)
			}
			c.ReceiveRead((source+i)%4, a, &out)
		}
		if (len(out.Done) == 1) != x.done || (len(out.Accused) == 0) != x.done {
			t.Errorf("%s: %d reads are done, and %+v", name, len(out.Done), out.Accused)
		}
	}
}

// The client has not hashed an answer to another session's question, so the digest in it is only a claim.
func TestALateResultCountsOnlyByItsOwnDigest(t *testing.T) {
	truth, page := longPage("v")
	forged, _ := longPage("w")
	digest, _ := rowdigest.SumResult(truth, page)
	c, nonce := askedForRowDigests(t)
	source := c.reads[0].source
	var out ClientEffects
	answer := func(from int, nonce uint64, result, page []byte) {
		a := stateAfter(nonce, 40, 40)
		if a.Items[0] = (message.ReadItem{Version: 40, Digest: digest, Full: result != nil, Result: result}); page != nil {
			a.AddPage(page)
		}
		c.ReceiveRead(from%4, a, &out)
	}
	answer(source+1, nonce, nil, nil)
	answer(source+2, nonce, nil, nil)
	earlier, foreign := nonce-1, nonce+1<<32
	for _, nonce := range []uint64{earlier, foreign} {
		answer(source+3, nonce, forged, nil)
		answer(source+3, nonce, forged, page)
	}
	if len(out.Done) > 0 {
		t.Fatalf("the read ends with %.20q", out.Done[0].Result)
	}
	if answer(source, earlier, truth, page); len(out.Done) != 1 || !bytes.Equal(out.Done[0].Result, truth) {
		t.Errorf("the true result ends %d reads", len(out.Done))
	}
}
