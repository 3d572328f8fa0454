package session

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestMain(m *testing.M) {
	testenv.ReduceGC()
	m.Run()
}
