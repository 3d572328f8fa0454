package proof

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

type panickingReader struct{ kv.Machine }

func (panickingReader) Read(machine.Rows, machine.Call) ([]byte, uint64, bool) { panic("unknown row") }

func TestPanicOfTheMachineProvesNothing(t *testing.T) {
	r, _ := stocked(t)
	q := query(everything)
	if answer := r.answer(panickingReader{}, q); answer.Status != control.ProofUnsupported {
		t.Errorf("the replica answers %v", answer.Status)
	}
	if _, err := r.prove(kv.Machine{}, q).Verify(r.cfg, auth.Ed25519{}, panickingReader{}, q); err == nil || !strings.Contains(err.Error(), "unknown row") {
		t.Errorf("the verifier returns %v", err)
	}
}
