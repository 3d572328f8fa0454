package node

import (
	"testing"

	"github.com/tagma-db/tagma/internal/testenv"
)

func TestMain(m *testing.M) {
	if !testenv.Race { // with the detector, these clusters are bound by the CPU
		testenv.RaiseParallelism()
	}
	m.Run()
}
