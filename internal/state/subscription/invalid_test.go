package subscription

import (
	"testing"

	"github.com/tagma-db/tagma/internal/state/changes"
)

func TestInvalidRequestsDoNotDecode(t *testing.T) {
	span := func(lo, hi string) changes.Span { return changes.Span{Lo: []byte(lo), Hi: []byte(hi)} }
	open := func(window uint32, ranges ...changes.Span) Request {
		return Request{Open: &Opening{Window: window, Ranges: ranges}}
	}
	for name, c := range map[string]struct {
		Request
		valid bool
	}{
		"the smallest window":        {open(MinWindow, span("a", "b"), span("c", "")), true},
		"the largest window":         {open(MaxWindow, span("a", "b")), true},
		"the last revision":          {Request{Verified: maxRevision, Acked: maxRevision}, true},
		"too small a window":         {open(MinWindow-1, span("a", "b")), false},
		"too large a window":         {open(MaxWindow+1, span("a", "b")), false},
		"ranges that overlap":        {open(MinWindow, span("a", "c"), span("b", "d")), false},
		"ranges out of order":        {open(MinWindow, span("c", "d"), span("a", "b")), false},
		"an empty range":             {open(MinWindow, span("a", "a")), false},
		"an unknown role":            {Request{Role: roleEnd}, false},
		"a negative revision":        {Request{Acked: -1}, false},
		"more acked than verified":   {Request{Acked: 1}, false},
		"a revision beyond the last": {Request{Verified: maxRevision + 1}, false},
	} {
		if _, err := DecodeRequest(c.Read(1, []byte("k"))); (err == nil) != c.valid {
			t.Errorf("%s: the error is %v", name, err)
		}
	}
}
