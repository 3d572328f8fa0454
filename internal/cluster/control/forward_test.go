package control

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
)

// A coordinator relays these messages, and could otherwise answer for the members itself.
func TestCoordinatorCannotChangeWhatItRelays(t *testing.T) {
	sender, member, coordinator := directorytest.Signer(1), directorytest.Signer(2), directorytest.Signer(3)
	frame, other := Packet{Nonce: 1, Body: &Hello{}}.Frame(wire.Digest{1}), Packet{Nonce: 2, Body: &Hello{}}.Frame(wire.Digest{1})
	for name, edit := range map[string]func(*SignedAnswer){
		"no change":        func(*SignedAnswer) {},
		"another frame":    func(m *SignedAnswer) { m.Frame = other.Raw() },
		"no frame":         func(m *SignedAnswer) { m.Frame = nil },
		"another member":   func(m *SignedAnswer) { m.Member = coordinator.Public() },
		"another client":   func(m *SignedAnswer) { m.Client = coordinator.Public() },
		"another question": func(m *SignedAnswer) { m.Question[0]++ },
	} {
		m := SignAnswer(member, sender.Public(), wire.Digest{7}, frame)
		if edit(m); (m.Open(auth.Ed25519{}) != nil) != (name == "no change") {
			t.Errorf("an answer with %s: wrong verdict", name)
		}
	}
	for name, edit := range map[string]func(*Forward){
		"no change":           func(*Forward) {},
		"another frame":       func(m *Forward) { m.Frame = other.Raw() },
		"no frame":            func(m *Forward) { m.Frame = nil },
		"another client":      func(m *Forward) { m.Client = member.Public() },
		"another coordinator": func(m *Forward) { m.Coordinator = member.Public() },
	} {
		m := NewForward(sender, coordinator.Public(), frame)
		if edit(m); (m.Open(auth.Ed25519{}) != nil) != (name == "no change") {
			t.Errorf("a request with %s: wrong verdict", name)
		}
	}
}
