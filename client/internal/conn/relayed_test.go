package conn

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
)

func TestRelayCannotForgeOrReuseAnAnswer(t *testing.T) {
	member, relay, client := directorytest.Signer(1), directorytest.Signer(2), directorytest.Signer(3).Public()
	packet := func(nonce uint64, body control.Message) *wire.Frame {
		return control.Packet{Nonce: nonce, Body: body}.Frame(wire.Digest{1})
	}
	question, answer := packet(1, &control.GetVitals{}), packet(1, &control.Vitals{ClockMillis: 5})
	if vitals, ok := openAnswer(control.SignAnswer(member, client, question.Digest(), answer), client, question).(*control.Vitals); !ok || vitals.ClockMillis != 5 {
		t.Errorf("the member's answer is %+v", vitals)
	}
	forged := control.SignAnswer(relay, client, question.Digest(), answer)
	forged.Member = member.Public()
	for name, a := range map[string]*control.SignedAnswer{
		"a forged answer":            forged,
		"one to an earlier question": control.SignAnswer(member, client, packet(2, &control.GetVitals{}).Digest(), answer),
		"one to another client":      control.SignAnswer(member, relay.Public(), question.Digest(), answer),
	} {
		if openAnswer(a, client, question) != nil {
			t.Errorf("%s is accepted", name)
		}
	}
}
