package cli

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
)

func TestReleasedCommands(t *testing.T) {
	compat.Superset(t, "../../internal/test/compat/testdata/tagma", compat.Commands(new(app).root()))
}
