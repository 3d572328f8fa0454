package proof

import (
	"errors"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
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

// laterReader has dropped the version under which the replica executes.
type laterReader struct{ kv.Machine }

func (laterReader) MachineVersions() (oldest, newest int) { return 2, 3 }

func TestVerifierNeedsTheVersionOfTheProof(t *testing.T) {
	r, _ := stocked(t)
	q := query(everything)
	if _, err := r.prove(kv.Machine{}, q).Verify(r.cfg, auth.Ed25519{}, laterReader{}, q); !errors.Is(err, protocol.ErrOtherVersion) {
		t.Errorf("the verifier returns %v", err)
	}
}
