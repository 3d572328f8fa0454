package protocol1

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat/workload"
)

func TestGolden(t *testing.T) {
	workload.Version{Number: 1, Group: 1}.Check(t, workload.Shared())
}
