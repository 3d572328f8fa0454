package clients

import (
	"bufio"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// TestPages: a page that draws is told of what happens from a revision on, unless that is
// forgotten.
func TestPages(t *testing.T) {
	address := startTagma(t)
	c := open(t, address)
	put := func() {
		_, err := c.Put(t.Context(), "k", "v")
		check(t, err)
	}
	watch := func(revision int) *http.Response {
		r, err := http.Get(fmt.Sprintf("http://%s/v1/watch?prefix=k&rev=%d", address, revision))
		check(t, err)
		t.Cleanup(func() { r.Body.Close() })
		return r
	}
	put()
	put()
	lines := bufio.NewScanner(watch(2).Body)
	put()
	for next := 2; next <= 4; next++ {
		for want := fmt.Sprintf(`"mod":%d,`, next); !strings.Contains(lines.Text(), want); {
			if !lines.Scan() {
				t.Fatalf("the stream ends before %q: %v", want, lines.Err())
			}
		}
	}
	_, err := c.Compact(t.Context(), 3)
	check(t, err)
	if r := watch(2); r.StatusCode != http.StatusGone {
		t.Errorf("what is forgotten: %s", r.Status)
	}
}
