package revert

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
)

var (
	sampleHeader = header{Format: format, Cluster: "c1", Keyspace: []byte("crm"), Prefix: []byte("u"), Span: Span{At: time.Unix(1_800_000_000, 0).UTC(), Given: "10m"}}
	sampleKeys   = []*entry{
		{Key: []byte("u\xff"), Old: &oldValue{Value: []byte{0, 0xfe}, Lease: 7}, Missing: true, Changed: 4, Planned: 9},
		{Key: []byte("u-empty"), Old: &oldValue{}, Changed: 9, Planned: 9, Later: true},
		{Key: []byte("u-new"), Lease: -3, Changed: 5, Planned: 9},
	}
)

func encodePlan(t testing.TB, h header, entries ...*entry) string {
	var text strings.Builder
	e := newEncoder(&text)
	err := e.write(line{Header: &h})
	for _, x := range entries {
		err = errors.Join(err, e.write(line{Entry: x}))
	}
	if err = errors.Join(err, e.seal()); err != nil {
		t.Fatal(err)
	}
	return text.String()
}

func decodePlan(text string) (h header, entries []*entry, err error) {
	if h, _, err = verify(strings.NewReader(text)); err != nil {
		return h, nil, err
	}
	err = eachEntry(strings.NewReader(text), func(e *entry) error {
		entries = append(entries, e)
		return nil
	})
	return h, entries, err
}

// storedPlan stays readable, because a later release must finish a revert that an earlier one has begun.
const storedPlan = `{"revert":{"format":1,"cluster":"c1","keyspace":"Y3Jt","table":"t","table_id":"id","prefix":"dQ==","at":"2027-01-15T08:00:00Z","until":"2027-01-15T08:01:00Z","given":"10m"}}
{"entry":{"key":"df8=","old":{"value":"AP4=","lease":7},"missing":true,"changed":4,"planned":9}}
{"entry":{"key":"dS1lbXB0eQ==","old":{},"changed":9,"planned":9,"later":true}}
{"entry":{"key":"dS1uZXc=","lease":-3,"changed":5,"planned":9}}
{"seal":"f8f361a78e3b4206fc44b9bf4f6d4d58a004b98369b9613ebf4dcd849c64c5a3"}
`

func TestStoredPlan(t *testing.T) {
	want := sampleHeader
	want.Format, want.Table, want.TableID = 1, "t", "id"
	want.Until = want.At.Add(time.Minute)
	if h, entries, err := decodePlan(storedPlan); err != nil || !reflect.DeepEqual(h, want) || !reflect.DeepEqual(entries, sampleKeys) {
		t.Errorf("the header is %+v, with %d entries (%v)", h, len(entries), err)
	}
	if got := encodePlan(t, want, sampleKeys...); got != storedPlan {
		t.Errorf("the plan is stored as\n%s", got)
	}
	if got := encodePlan(t, header{Items: true}); !strings.Contains(got, `"items":true,"at":`) {
		t.Errorf("a plan for a DynamoDB table is stored as\n%s", got)
	}
}

func TestPlanIsReadBack(t *testing.T) {
	largest := &entry{Key: bytes.Repeat([]byte("u"), kv.MaxKey), Old: &oldValue{Value: make([]byte, kv.OpCeiling)}, Changed: 1, Planned: 1}
	want := append([]*entry{largest}, sampleKeys...)
	text := encodePlan(t, sampleHeader, want...)
	for name, variant := range map[string]string{"as written": text, "from Windows": "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n\r\n")} {
		h, got, err := decodePlan(variant)
		if err != nil || !reflect.DeepEqual(h, sampleHeader) || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the header is %+v, with %d entries (%v)", name, h, len(got), err)
		}
	}
}

func TestDamagedPlanIsRefused(t *testing.T) {
	text := encodePlan(t, sampleHeader, sampleKeys...)
	for length := range len(text) - 1 {
		if _, _, err := decodePlan(text[:length]); err == nil {
			t.Errorf("the first %d of %d bytes pass", length, len(text))
		}
	}
	lines, newer := strings.SplitAfter(text, "\n"), sampleHeader
	newer.Format = format + 1
	for want, damaged := range map[string]string{
		"line 4: the checksum":   strings.Replace(text, lines[2], "", 1),
		"line 5: the checksum":   strings.Replace(text, `"planned":9`, `"planned":10`, 1),
		"line 6: it follows":     text + text,
		"line 1: it is not":      `{"key":"a","value":"1"}`,
		"line 1: a newer":        encodePlan(t, newer),
		"line 2: its key":        encodePlan(t, sampleHeader, &entry{Key: []byte("other"), Changed: 1, Planned: 1}),
		"line 3: its key or its": encodePlan(t, sampleHeader, sampleKeys[0], &entry{Key: []byte("u")}),
		"line 2: ":               lines[0] + strings.Repeat(" ", maxLine+1) + strings.Join(lines[1:], ""),
	} {
		if _, _, err := decodePlan(damaged); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func FuzzPlan(f *testing.F) {
	f.Add(encodePlan(f, sampleHeader, sampleKeys...))
	f.Add(encodePlan(f, header{Format: format, Items: true}))
	f.Fuzz(func(t *testing.T, text string) {
		allocs.Decoder(t, allocs.Text, text, func(text string) { _, _, _ = verify(strings.NewReader(text)) })
		h, entries, err := decodePlan(text)
		if err != nil {
			return
		}
		again := encodePlan(t, h, entries...)
		if h, entries, err = decodePlan(again); err != nil || encodePlan(t, h, entries...) != again {
			t.Errorf("the plan changes when it is written and read again (%v)", err)
		}
	})
}

func TestPlanFileIsWholePrivateAndLocked(t *testing.T) {
	path, scope := filepath.Join(t.TempDir(), "plan"), sampleHeader.scope()
	refused := func(want string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	find := func(s Scope) error {
		p, err := Find(path, s)
		if p != nil {
			p.Close()
		}
		return err
	}
	p, commit, err := create(path)
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.WriteString(p.file, encodePlan(t, sampleHeader, sampleKeys...))
	if early, findErr := Find(path, scope); early != nil || errors.Join(err, findErr) != nil {
		t.Fatalf("the plan is found before it is complete (%v, %v)", err, findErr)
	}
	_, _, err = create(path)
	refused("another command is writing", err)
	if err := commit(); err != nil {
		t.Fatal(err)
	}
	refused("another revert is using", find(scope))
	p.Close()
	_, _, err = create(path)
	refused("another revert is using", err)
	refused(`unfinished revert of prefix "u" of keyspace "crm"`, find(Scope{Keyspace: "crm"}))
	if err := errors.Join(find(scope), os.Chmod(path, 0o640)); err != nil {
		t.Fatal(err)
	}
	refused("open to other users", find(scope))
}

func TestMemoryDoesNotGrowWithTheValues(t *testing.T) {
	const count, size = 96, 256 << 10
	before, seen := liveHeap(), 0
	changed := newChangedKeys(atRevisions(1, 2, 2), t.TempDir())
	defer changed.close()
	for i := range byte(count) {
		page := bytes.Repeat([]byte{i}, size) // as in a reply, the key shares its memory
		if err := changed.add(&kv.Event{Deleted: true, KV: kv.KV{Key: page[:1], Mod: 2}, Prev: &kv.KV{Value: page}}); err != nil {
			t.Fatal(err)
		}
	}
	err := changed.entries(func(e *entry) error {
		if !bytes.Equal(e.Old.Value, bytes.Repeat(e.Key, size)) {
			t.Errorf("key %q has another's value", e.Key)
		}
		if seen++; seen == count {
			if grown := liveHeap() - before; grown > count*size/8 {
				t.Errorf("%d bytes of values hold %d of memory", count*size, grown)
			}
		}
		return nil
	})
	if err != nil || seen != count {
		t.Errorf("%d entries (%v)", seen, err)
	}
}

func TestEventWithoutItsOldValueIsNoNewKey(t *testing.T) {
	for _, e := range []kv.Event{{Deleted: true, KV: kv.KV{Mod: 2}}, {KV: kv.KV{Mod: 2, Version: 2}}} {
		changed := newChangedKeys(atRevisions(1, 2, 2), t.TempDir())
		if err := changed.add(&e); !errors.Is(err, kv.CodeCompacted) {
			t.Errorf("%+v gives %v", e, err)
		}
	}
}

func TestSameAgeRepeatsOnlyARecentPlan(t *testing.T) {
	at := sampleHeader.At
	age, span := Span{At: at, Given: "10m "}, Span{At: at, Until: at.Add(time.Minute), Given: "then 5m"}
	for name, c := range map[string]struct {
		planned, asked Span
		want           bool
	}{
		"the age soon":           {age, Span{At: at.Add(time.Hour), Given: age.Given}, true},
		"the age much later":     {age, Span{At: at.Add(time.Hour + time.Second), Given: age.Given}, false},
		"another age":            {age, Span{At: at.Add(time.Second), Given: "9m "}, false},
		"the time":               {age, Span{At: at, Given: "then "}, true},
		"the time without until": {span, Span{At: at, Given: "then "}, false},
		"until's age soon":       {span, Span{At: at, Until: at.Add(time.Hour), Given: span.Given}, true},
		"until's age much later": {span, Span{At: at, Until: at.Add(2 * time.Hour), Given: span.Given}, false},
	} {
		if got := c.asked.Repeats(c.planned); got != c.want {
			t.Errorf("%s: the command repeats the plan: %t", name, got)
		}
	}
}
