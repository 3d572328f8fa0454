package dynamo

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

func liveBytes() int {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func TestRequestCostCoversTheDecodedRequest(t *testing.T) {
	numbered := func(format string, n int) string {
		parts := make([]string, n)
		for i := range parts {
			parts[i] = fmt.Sprintf(format, i+1)
		}
		return strings.Join(parts, ",")
	}
	list := func(element string) string {
		return `"Item":{"v":{"L":[` + strings.Repeat(element+",", 5000) + element + `]}}`
	}
	for name, fields := range map[string]string{
		"numbers":     list(`{"N":"1"}`),
		"no values":   list(`{}`),
		"lists":       list(`{"L":[{"S":""}]}`),
		"maps":        list(`{"M":{"a":{"M":{"a":{"M":{}}}}}}`),
		"maps of 9":   list(`{"M":{` + numbered(`"%d":{"S":""}`, 9) + `}}`),
		"sets":        list(`{"NS":["1"]}`),
		"wide map":    `"Item":{` + numbered(`"%d":{"N":"1"}`, 15000) + `}`,
		"nulls":       `"Item":{` + numbered(`"%d":null`, 15000) + `}`,
		"large set":   `"Item":{"v":{"NS":[` + numbered(`"%d"`, 30000) + `]}}`,
		"long string": `"Item":{"v":{"S":"` + strings.Repeat(`\\\"[{`, 50000) + `"}}`,
		"condition":   `"Item":{},"conditionexpression":"` + strings.Repeat("a=b OR ", 140) + `a=b"`,
	} {
		body := []byte(`{"TableName":"items",` + fields + `}`)
		var first itemInput // fills the caches of the decoder and the parser, which no request pays for
		if err := json.Unmarshal(body, &first); err != nil {
			t.Fatal(err)
		}
		_, _ = first.parse(putWrite, nil)
		runtime.GC() // a pool keeps its buffers for one more collection
		before := liveBytes()
		var in itemInput
		if err := json.Unmarshal(body, &in); err != nil {
			t.Fatal(err)
		}
		w, _ := in.parse(putWrite, nil) // an invalid request takes memory too
		used := liveBytes() - before
		if cost, _ := requestCost(body); cost < used || cost > 4*used+4*len(body)+128<<10 {
			t.Errorf("%s: the cost is %d, and the heap grew by %d", name, cost, used)
		}
		runtime.KeepAlive([]any{in, w, body})
	}
}

func FuzzRequestCost(f *testing.F) {
	for _, seed := range []string{`{"a":{"SS":["\\","\""]}}`, `{"FilterExpression":"a.b`, `]}"\`, strings.Repeat(`[{`, maxNesting)} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var cost, depth int
		allocs.Check(t, len(text), allocs.Default, func() { cost, depth = requestCost(text) })
		if cost < len(text) || depth > maxNesting+1 {
			t.Errorf("%d bytes cost %d, at a depth of %d", len(text), cost, depth)
		}
	})
}
