package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/codectest"
	"github.com/tagma-db/tagma/machine"
)

func TestInvalidFloorsAndStampsDoNotDecode(t *testing.T) {
	codectest.Refuses(t, new(versionFloor(machine.MaxBump)), new(versionFloor(0)), new(versionFloor(machine.MaxBump+1)))
	codectest.Refuses(t, new(stampedSince(1)), new(stampedSince(0)))
	codectest.Refuses(t, &chunk{last: true, skipped: machine.MaxBump}, &chunk{last: true, skipped: machine.MaxBump + 1})
	codectest.RefusesTail(t, &chunk{last: true}, make([]byte, 8)...)
}
