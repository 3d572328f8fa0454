package placement

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// A build of Go 1.27 may have stored the character, but a build of Go 1.26 would refuse the change.
func TestRecentCharactersOpenInAConfigurationButNotInAChange(t *testing.T) {
	next := first(4).Replace(0, Node{Key: key(10).Public(), Zone: "\U0001FAE9"})
	if _, err := Decode(next.Encode()); err != nil {
		t.Errorf("the configuration does not decode: %v", err)
	}
	if _, err := Open(wire.Digest{1}, Sign(wire.Digest{1}, next, key(50), nil), auth.Ed25519{}); !errors.Is(err, wire.ErrMalformed) {
		t.Errorf("opening the change: %v", err)
	}
}
