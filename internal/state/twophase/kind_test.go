package twophase

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/test/codectest"
)

type undatedKind Kind

func (k *undatedKind) Code(c *codec.Coder) { codeKind(c, (*Kind)(k), new(int64)) }

func TestCodeBetweenUndatedAndDatedKindsIsRefused(t *testing.T) {
	codectest.Refuses(t, new(undatedKind(kinds-1)), new(undatedKind(kinds)), new(undatedKind(datedKinds-1)))
}
