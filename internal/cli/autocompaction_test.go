package cli

import (
	"cmp"
	"strings"
	"testing"
)

func TestAutoCompactionFlags(t *testing.T) {
	for _, c := range []struct{ mode, retention, want, refusal string }{
		{"periodic", "0", "0", ""},
		{"periodic", "1", "1h0m0s", ""},
		{"periodic", "90s", "1m30s", ""},
		{"revision", "1000", "1000", ""},
		{"revision", "1h", "", "is a duration"},
		{"revision", "-1", "", "whole number"},
		{"periodic", "1d", "", "whole number"},
		{"periodic", "1ms", "", "too short"},
		{"periodic", "9999999", "", "too long"},
		{"daily", "1", "", "is unknown"},
	} {
		a := autoCompaction{mode: c.mode}
		err := cmp.Or(a.retention.Set(c.retention), a.resolve())
		if err == nil && a.retention.String() != c.want || err != nil && (c.refusal == "" || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%+v: got %v, %v", c, &a.retention, err)
		}
	}
}
