package admin

import (
	"maps"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
)

func TestRelayCannotFakeASignOfLife(t *testing.T) {
	operator, member, liar := directorytest.Signer(0), directorytest.Signer(1), directorytest.Signer(2)
	p := newRelayedProbe(wire.Digest{1}, operator, map[auth.PublicKey]bool{member.Public(): true})
	p.packets(Relay{})
	question := slices.Collect(maps.Keys(p.questions))[0]
	counts := func(signer auth.Signer, claimed auth.PublicKey, question wire.Digest) bool {
		a := control.SignAnswer(signer, operator.Public(), question, control.Packet{Body: &control.Refusal{Reason: control.NotServed}}.Frame(p.cluster))
		a.Member = claimed
		p.receive(control.Packet{Body: a}.Frame(p.cluster).Raw())
		return len(p.alive) > 0
	}
	switch {
	case counts(liar, member.Public(), question):
		t.Error("a forged answer counts")
	case counts(member, member.Public(), wire.Digest{2}):
		t.Error("the answer to an earlier probe counts")
	case counts(liar, liar.Public(), question):
		t.Error("the answer of another node counts")
	case !counts(member, member.Public(), question):
		t.Error("the member's answer does not count")
	}
}
