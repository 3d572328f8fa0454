package message

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// A backup puts the proposals of a new view into its prepared certificates. With a false
// signature in one, the others would reject its next view-change.
func TestNewViewNeedsTheSignatureOfEveryProposal(t *testing.T) {
	w := newWorld(4)
	var refs []ChangeRef
	for i := range 3 {
		refs = append(refs, ChangeRef{i, w.changeOf(i, 1, 1).Digest()})
	}
	first, second := w.signed(KindPrePrepare, 1, Vote{View: 1, Seq: 1}.encode()), w.signed(KindPrePrepare, 1, Vote{View: 1, Seq: 2}.encode())
	for name, x := range map[string]struct {
		proposals []*wire.Frame
		want      error
	}{
		"true signatures":   {[]*wire.Frame{first, second}, nil},
		"a false first one": {[]*wire.Frame{resigned(first), second}, ErrSignature},
		"a false last one":  {[]*wire.Frame{first, resigned(second)}, ErrSignature},
		"another replica's": {[]*wire.Frame{first, wire.EncodeSigned(second.Header, second.Body, w.signers[2].Sign)}, ErrSignature},
	} {
		m, err := Decode(w.cfg, w.signed(KindNewView, 1, EncodeNewView(1, refs, x.proposals)))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if _, err := NewOpener(w.cfg, auth.Ed25519{}).Open(m); !errors.Is(err, x.want) {
			t.Errorf("%s: got %v, want %v", name, err, x.want)
		}
	}
}

func TestMalformedMessageIsNoEquivocation(t *testing.T) {
	w := newWorld(4)
	vote := Vote{0, 5, wire.Digest{1}}.encode()
	valid, malformed := w.signed(KindPrepare, 2, vote), w.signed(KindPrepare, 2, vote[1:])
	w.hold(t, []trial{
		{"the first is malformed", ChargeEquivocation, 2, []*wire.Frame{malformed, valid}, errFrames},
		{"the second is malformed", ChargeEquivocation, 2, []*wire.Frame{valid, malformed}, errFrames},
	})
}

func TestResultsOfAnImpossibleNumberOfOperations(t *testing.T) {
	for count, want := range map[int]error{-1: wire.ErrMalformed, MaxOperations: nil, MaxOperations + 1: wire.ErrMalformed} {
		emptyResults := make([]byte, 4*max(count, 0))
		if _, err := DecodeResults(emptyResults, count); !errors.Is(err, want) {
			t.Errorf("%d operations: got %v, want %v", count, err, want)
		}
	}
}

func TestOnlyNodesAreFetchedByLevel(t *testing.T) {
	w := newWorld(4)
	for _, x := range []struct {
		part  StatePart
		level uint8
		want  error
	}{{StateNodes, 1, nil}, {StateRows, 0, nil}, {StateRows, 1, wire.ErrMalformed}} {
		fetch := StateFetch{ID: 7, Seq: 4, Part: x.part, Items: []StateItem{{0, []byte("a")}, {x.level, []byte("b")}}}
		if _, err := Decode(w.cfg, fetch.Frame(w.cfg, 3)); !errors.Is(err, x.want) {
			t.Errorf("part %d at level %d: got %v, want %v", x.part, x.level, err, x.want)
		}
	}
}
