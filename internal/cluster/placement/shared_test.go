package placement

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Replicas put the error into their result, so it must stay that of the releases that could not decode the frame.
func TestChangeWithASharedSignatureIsMalformed(t *testing.T) {
	sign := func([]byte) []byte { return make([]byte, auth.SignatureSize) }
	next := &Configuration{Epoch: 1}
	for i := range byte(4) {
		next.Nodes = append(next.Nodes, Node{Key: auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{i}, 32))).Public(), Address: fmt.Sprintf("host%d:7400", i)})
	}
	body := append(make([]byte, len(auth.PublicKey{})+ownerSize), next.Encode()...)
	request := wire.Header{Kind: 1}
	if _, err := Open(wire.Digest{}, wire.EncodeSigned(request, body, sign).Raw(), auth.Ed25519{}); errors.Is(err, wire.ErrMalformed) {
		t.Fatal("the body is malformed by itself")
	}
	frames := []*wire.Frame{wire.Encode(request, body), wire.Encode(request, nil)}
	wire.SignTogether(frames, sign)
	if _, err := Open(wire.Digest{}, frames[0].Raw(), auth.Ed25519{}); !errors.Is(err, wire.ErrMalformed) {
		t.Errorf("the error is %q", err)
	}
}
