package doctor

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

func TestRedactLog(t *testing.T) {
	const record, journal = "time=2027-01-08T15:04:05Z level=WARN ", "Jan 08 15:04:05 host tagma[42]: "
	for _, c := range []struct{ line, want string }{
		{record + `msg="slow call" user=ann table=t key="a b" range_end=42 took=2s`, record + `msg="slow call" user=REDACTED table=t key=REDACTED range_end=REDACTED took=2s`},
		{journal + record + `msg=stopped error="Row \"ann\" is bad"`, journal + record + `msg=stopped error="Row REDACTED is bad"`},
		{record + `msg=cut error="from key \"a\" to key \"an"`, record + `msg=cut error="from key REDACTED"`},
		{record + `msg=damaged error="pebble: keys out of order: ann#7,SET"`, record + `msg=damaged error=REDACTED`},
		{record + `msg=skipped row=ann error="ann has no colour"`, record + `msg=skipped row=REDACTED error=REDACTED`},
		{record + `msg=failed handler=add cause="panic: ann"`, record + `msg=failed handler=add cause=REDACTED`},
		{record + `msg=mine customer=ann`, record + `msg=mine customer=REDACTED`},
		{`{"time":"t","msg":"slow call","key":"a\"b","took":2,"mine":{"ann":1}}`, `{"time":"t","msg":"slow call","key":"REDACTED","took":2,"mine":"REDACTED"}`},
		{`{"error":"key \"ann\" is lost","outcome":"not done"}`, `{"error":"key REDACTED is lost","outcome":"not done"}`},
		{`tagma start: key "ann" is lost`, `tagma start: key REDACTED is lost`},
		{"Jan 08 15:04:05 host systemd[1]: Started Tagma.", "Jan 08 15:04:05 host systemd[1]: Started Tagma."},
		{"panic: no account for ann", "panic: REDACTED"},
		{"panic: runtime error: index out of range [3]", "panic: runtime error: index out of range [3]"},
		{"goroutine 7 [running]:", "goroutine 7 [running]:"},
		{"tagma/kv.(*store).put(0xc000, {0x616e6e, 0x3})", "tagma/kv.(*store).put(...)"},
		{journal + "\t/src/kv/store.go:12 +0x1d fp=0x616e6e", journal + "\t/src/kv/store.go:12 +0x1d"},

		{line: record + `msg="slow call" key="an`},
		{line: `ann" took=2s`},
		{line: `{"time":"t","msg":"slow call","key":"an`},
		{line: `{"time":"t","op":"put","key":"ann"}`},
		{line: journal + "console: http://127.0.0.1:7380/?token=ABC"},
		{line: "  export AWS_SECRET_ACCESS_KEY=abc"},
	} {
		got, omitted := redactLog(c.line + "\n")
		if strings.TrimSuffix(string(got), "\n") != c.want || (omitted == 1) != (c.want == "") {
			t.Errorf("%s\nbecomes %q, with %d lines left out, want %q", c.line, got, omitted, c.want)
		}
	}
}

// Whatever a key is, the redacted log does not depend on it.
func FuzzRedactLog(f *testing.F) {
	for _, key := range []string{"ann", "a\" error=b\n", "\xff\\", "", "\u2028{", `time=t msg="a" key=b`, `{"msg":"a","key":["b"]}`} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		allocs.Decoder(t, allocs.Limit{Fixed: 256 << 10, PerByte: 512}, key, func(log string) { redactLog(log) })
		if pebbleKey.MatchString(key) {
			return // more is removed
		}
		logOf := func(key string) string {
			var log strings.Builder
			options := &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
				if a.Key == slog.TimeKey {
					return slog.String(a.Key, "now")
				}
				return a
			}}
			for _, h := range []slog.Handler{slog.NewTextHandler(&log, options), slog.NewJSONHandler(&log, options)} {
				slog.New(h).Warn("slow call", "key", key, "error", fmt.Errorf("row %q is damaged", key), "took", 2)
			}
			kept, _ := redactLog(log.String())
			return string(kept)
		}
		if got, want := logOf(key), logOf("other"); got != want || strings.Count(got, "\n") != 2 {
			t.Errorf("key %q gives\n%swant\n%s", key, got, want)
		}
	})
}
