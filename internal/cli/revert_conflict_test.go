package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/tool/revert"
)

func TestConflictAfterTheFirstWriteIsNoRefusal(t *testing.T) {
	r := &reverter{app: &app{cmd: &cobra.Command{}}}
	conflict := &revert.ConflictError{Result: revert.Result{Key: []byte("b")}, Begun: true}
	if err := r.explainConflict(conflict, &revert.Plan{}, false); !strings.HasPrefix(err.Error(), "the revert is unfinished") {
		t.Errorf("a new plan that has written some keys gives %q", err)
	}
}
