package node

import (
	"testing"

	"github.com/tagma-db/tagma/internal/testenv"
)

func TestMain(m *testing.M) {
	testenv.RaiseParallelism()
	m.Run()
}
