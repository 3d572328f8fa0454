package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseToolOutput(t *testing.T) {
	const (
		head = "\nSummary:\n  Total:\t2 secs.\n  Requests/sec:\t1500.5\n\nResponse time histogram:\n  0.5 [99]\t|∎∎\n\nLatency distribution:\n"
		low  = "  10% in 1e-05 secs.\n  50% in 6.25e-05 secs.\n"
		high = "  90% in 0.125 secs.\n  99% in 0.25 secs.\n  99.9% in 0.5 secs.\n"
		full = head + low + high
		fail = "\nError distribution:\n  [3]\trequest timed out\n"
	)
	for _, c := range []struct {
		name, output  string
		summaries     int
		want, failure string
	}{
		{"one summary", full, 1, "[{1500.5 0.0625 250}]", ""},
		{"a median of zero", "Put summary:\n" + full + "\nWatch events summary:\n" + head + high, 2, "[{1500.5 0.0625 250} {1500.5 0 250}]", ""},
		{"too few reads for a p99", "Details:" + head + low + "\nDetails:" + full, 2, "[{1500.5 0.0625 NaN} {1500.5 0.0625 250}]", ""},
		{"some requests fail", full + fail + full, 2, "[]", "request timed out"},
		{"all requests fail", fail, 1, "[]", "request timed out"},
		{"a missing summary", full, 2, "[]", "1 summaries instead of 2"},
		{"no output", "", 1, "[]", "0 summaries"},
		{"a truncated summary", head[:50], 1, "[]", "lacks"},
		{"a malformed latency", head + "  50% in few secs.\n", 1, "[]", "few"},
	} {
		got, err := parseToolOutput(c.output, c.summaries)
		if fmt.Sprint(got) != c.want || (err != nil) != (c.failure != "") || !strings.Contains(fmt.Sprint(err), c.failure) {
			t.Errorf("%s: got %v, %v; want %s, %q", c.name, got, err, c.want, c.failure)
		}
	}
}
