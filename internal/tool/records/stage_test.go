package records

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
)

func TestStageWritesAllOrNothing(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	for want, end := range map[string]error{"all": nil, "": io.ErrUnexpectedEOF} {
		var out strings.Builder
		err := Stage(&out, func(w io.Writer) error {
			_, err := io.WriteString(w, "all")
			if names, failed := os.ReadDir(dir); failed != nil || len(names) > 0 || out.Len() > 0 {
				t.Errorf("meanwhile there are the files %v and the output %q, %v", names, out.String(), failed)
			}
			return errors.Join(err, end)
		})
		if out.String() != want || !errors.Is(err, end) {
			t.Errorf("got %q, %v, want %q, %v", out.String(), err, want, end)
		}
	}
}
