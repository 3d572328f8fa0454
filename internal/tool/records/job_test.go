package records

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/kv"
)

// testLoader puts into a map; fail decides what goes wrong.
func testLoader(store map[string]string, fail func(key string) error) *Job {
	var mu sync.Mutex
	put := func(_ context.Context, op kv.Put) (_ kv.PutReply, _ int64, err error) {
		mu.Lock()
		defer mu.Unlock()
		if fail != nil {
			err = fail(string(op.Key))
		}
		if err == nil {
			store[string(op.Key)] = string(op.Value)
		}
		return kv.PutReply{}, 0, err
	}
	return &Job{Loader: NewLoader(put, time.Minute), Arguments: []string{"in.jsonl"}, Note: func(string, ...any) {}, Progress: func(int64, int) {}}
}

// report runs a job, and writes its notes and its result to out.
func (j *Job) report(ctx context.Context, in io.Reader, out io.Writer) error {
	j.Note = func(format string, args ...any) { _, _ = fmt.Fprintf(out, format+"\n", args...) }
	result, err := j.Run(ctx, in)
	if err == nil {
		j.Note("%s", result)
	}
	return err
}

func lines(n int) string {
	var b []byte
	for i := range n {
		b = AppendLine(b, fmt.Appendf(nil, "k%d", i+1), []byte("v"))
	}
	return string(b)
}

func TestLoad(t *testing.T) {
	store := map[string]string{}
	l := testLoader(store, nil)
	var out bytes.Buffer
	if err := l.report(t.Context(), strings.NewReader(lines(3000)+"\n  \n"), &out); err != nil {
		t.Fatal(err)
	}
	if len(store) != 3000 || out.String() != "loaded 3000 pairs\n" {
		t.Errorf("%d pairs, said %q", len(store), out.String())
	}
}

func TestLoadKeepsTheOrderOfAKey(t *testing.T) {
	var text []byte
	for i := range 2000 {
		text = AppendLine(text, []byte("k"), fmt.Appendf(nil, "%d", i))
	}
	store := map[string]string{}
	if err := testLoader(store, nil).report(t.Context(), bytes.NewReader(text), io.Discard); err != nil || store["k"] != "1999" {
		t.Errorf("%q, %v", store["k"], err)
	}
}

func TestLoadInvalidLine(t *testing.T) {
	text := lines(5) + "{}\n" + `{"key":"later","value":""}` + "\n"
	store := map[string]string{}
	err := testLoader(store, nil).report(t.Context(), strings.NewReader(text), io.Discard)
	cause, next := advice.Split(err)
	if advice.Unknown(err) || !strings.Contains(cause, "line 6 is invalid") || !strings.Contains(next, "tagma load in.jsonl --from-line 6") {
		t.Errorf("%s; %s", cause, next)
	}
	if len(store) != 5 {
		t.Errorf("stored %v", store)
	}
	store = map[string]string{}
	l := testLoader(store, nil)
	l.SkipInvalid = true
	var out bytes.Buffer
	if err := l.report(t.Context(), strings.NewReader(text), &out); err != nil || len(store) != 6 {
		t.Errorf("stored %v, %v", store, err)
	}
	if note, result, _ := strings.Cut(out.String(), "\n"); !strings.Contains(note, "line 6 is invalid and skipped") || result != "loaded 6 pairs, skipped 1 invalid lines\n" {
		t.Errorf("said %q", &out)
	}
}

func TestLoadFromLine(t *testing.T) {
	store := map[string]string{}
	l := testLoader(store, nil)
	l.FromLine = 4
	if err := l.report(t.Context(), strings.NewReader("junk\n"+lines(4)), io.Discard); err != nil {
		t.Fatal(err)
	}
	if len(store) != 2 || store["k3"] != "v" || store["k4"] != "v" {
		t.Errorf("stored %v", store)
	}
}

// TestLoadUnknown: after a time-out everything before the line it names is in.
func TestLoadUnknown(t *testing.T) {
	store := map[string]string{}
	l := testLoader(store, func(key string) error {
		if key == "k41" {
			return &advice.Error{Outcome: session.OutcomeUnknown, Cause: "no answer", Next: "wait"}
		}
		return nil
	})
	l.Loader.timeout = 20 * time.Millisecond
	err := l.report(t.Context(), strings.NewReader(lines(100)), io.Discard)
	cause, next := advice.Split(err)
	if !advice.Unknown(err) || !strings.Contains(cause, "all lines before line 41 are acknowledged") || !strings.HasSuffix(next, "`tagma load in.jsonl --from-line 41`") {
		t.Errorf("%s; %s", cause, next)
	}
	for i := range 40 {
		if _, ok := store[fmt.Sprintf("k%d", i+1)]; !ok {
			t.Errorf("line %d is missing", i+1)
		}
	}
}

// TestLoadRetries: an unknown outcome is tried again within the time-out.
func TestLoadRetries(t *testing.T) {
	left := 3
	store := map[string]string{}
	l := testLoader(store, func(string) error {
		if left--; left >= 0 {
			return &advice.Error{Outcome: session.OutcomeUnknown, Cause: "no answer"}
		}
		return nil
	})
	if err := l.report(t.Context(), strings.NewReader(lines(1)), io.Discard); err != nil || store["k1"] != "v" {
		t.Errorf("%v, %v", store, err)
	}
}

func TestLoadLongLine(t *testing.T) {
	text := lines(1) + `{"key":"` + strings.Repeat("x", MaxRecord) + "\"}\n" + `{"key":"last","value":""}`
	store := map[string]string{}
	l := testLoader(store, nil)
	l.SkipInvalid = true
	if err := l.report(t.Context(), strings.NewReader(text), io.Discard); err != nil || len(store) != 2 {
		t.Errorf("%d stored, %v", len(store), err)
	}
}

func TestLoadReports(t *testing.T) {
	const array = `[{"key":"a","value":"1"},{},{"key":"c","value":"3"}]` + "\n"
	for _, c := range []struct {
		text   string
		set    func(*Job)
		stored int
		want   string
	}{
		{array, nil, 1, "`tagma load in.jsonl --from-record 2`"},
		{array, func(j *Job) { j.FromRecord = 3 }, 1, "loaded 1 pairs"},
		{array, func(j *Job) { j.FromLine = 2 }, 0, "nothing was loaded: all 3 records"},
		{lines(2), func(j *Job) { j.FromLine = 3 }, 0, "loaded 0 pairs"}, // resumes a load that was interrupted at its end
		{lines(2), func(j *Job) { j.FromLine = 4 }, 0, "nothing was loaded"},
		{"x\ny\n", func(j *Job) { j.SkipInvalid = true }, 0, "nothing was loaded: all 2 lines are invalid"},
		{"key,value\na,1\nb,2\n", func(j *Job) { j.FromLine = 3 }, 1, "loaded 1 pairs"},
		{"key,value\na,1\nb,\xfc\n", nil, 1, "--encoding windows-1252"},
		{"", nil, 0, "warning: the input holds no records"},
		{"sku,price\na,1\n", nil, 0, "--key-column"},
	} {
		store := map[string]string{}
		j := testLoader(store, nil)
		if c.set != nil {
			c.set(j)
		}
		var out bytes.Buffer
		err := j.report(t.Context(), strings.NewReader(c.text), &out)
		if got := fmt.Sprint(&out, err); len(store) != c.stored || !strings.Contains(got, c.want) {
			t.Errorf("%q: stored %v and said %q, want %q", c.text, store, got, c.want)
		}
	}
}

func TestLoadResultAsJSON(t *testing.T) {
	store := map[string]string{}
	j := testLoader(store, nil)
	j.SkipInvalid = true
	result, err := j.Run(t.Context(), strings.NewReader(`[{"key":"a","value":"1"},{},{"key":"c","value":"3"}]`))
	if text, _ := json.Marshal(result); err != nil || len(store) != 2 || string(text) != `{"loaded":2,"skipped":1,"input_format":"json"}` {
		t.Errorf("stored %v and said %s, %v", store, text, err)
	}
}
