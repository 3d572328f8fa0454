package outcome

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/advice"
)

func TestJudge(t *testing.T) {
	refused, misused := advice.Refuse("next", "cause"), advice.Usage("next", "cause")
	for _, c := range []struct {
		effects []Effect
		err     error
		code    int
		text    string
	}{
		{[]Effect{Possible, Made}, nil, ExitDone, ""},
		{[]Effect{Made}, ErrBad, ExitBad, ""},
		{[]Effect{None}, refused, ExitFailed, "x: cause; next\n"},
		{nil, misused, ExitUsage, "x: cause; next\n"},
		{[]Effect{Made, None}, refused, ExitUnknown, "x: cause; the command had already changed the cluster; next\n"},
		{[]Effect{Made}, misused, ExitUnknown, "x: cause; the command had already changed the cluster; next\n"},
		{[]Effect{Made}, advice.Wrap(ErrWithdrawn, "next", "cause"), ExitUnknown, "x: cause; the attempt remains in the cluster's history; next\n"},
		{[]Effect{Possible, None}, refused, ExitUnknown, "x: outcome unknown: cause; what was sent may have taken effect or may still take effect; next\n"},
	} {
		var r Record
		ctx := With(t.Context(), &r)
		for _, e := range c.effects {
			Note(ctx, e)
		}
		Note(Unrecorded(ctx), Made)
		var text strings.Builder
		if code := r.Judge(c.err).Report(&text, "x", false, strings.TrimSpace); code != c.code || text.String() != c.text {
			t.Errorf("%v, then %v: exit code %d, %q", c.effects, c.err, code, &text)
		}
	}
}

func TestWatch(t *testing.T) {
	for name, want := range map[string]int{"old": ExitUnknown, "new": ExitUnknown, "sub/new": ExitUnknown, "LOCK": ExitFailed, "sub/.scratch": ExitFailed} {
		var r Record
		dir := t.TempDir()
		err := os.WriteFile(filepath.Join(dir, "old"), nil, 0o600)
		Watch(With(t.Context(), &r), dir)
		if err := errors.Join(err, os.Mkdir(filepath.Join(dir, "sub"), 0o700), os.WriteFile(filepath.Join(dir, name), []byte("text"), 0o600)); err != nil {
			t.Fatal(err)
		}
		if v := r.Judge(errors.New("cause")); v.Code != want || strings.Contains(v.Cause, dir) != (want == ExitUnknown) {
			t.Errorf("after writing %s: %+v", name, v)
		}
	}
}
