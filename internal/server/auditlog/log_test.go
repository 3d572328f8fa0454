package auditlog

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func options(t testing.TB) Options {
	return Options{Path: filepath.Join(t.TempDir(), "audit.log"), Dir: t.TempDir(), QueueBytes: 8 << 20, Machine: kv.Machine{}, Log: slog.New(slog.DiscardHandler)}
}

// rig is a log on real files, in virtual time.
type rig struct {
	*Log
	t      *testing.T
	o      Options
	hangup chan os.Signal
}

func withRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, o: options(t), hangup: make(chan os.Signal)}
		r.o.Reopen = r.hangup
		test(r)
	})
}

func (r *rig) open() {
	var err error
	r.Log, err = Open(r.o)
	check(r.t, err)
}

// execute gives each slot two lines.
func (r *rig) execute(group uint64, slots ...uint64) {
	for _, seq := range slots {
		r.Executed(&trail.Slot{Group: group, Seq: seq, Events: slices.Repeat([]trail.Event{operation(putA, kv.PutReply{})}, 2)})
	}
}

func (r *rig) run(slots ...uint64) {
	r.open()
	r.execute(0, slots...)
	r.Close()
}

func (r *rig) settle() { <-time.After(3 * syncInterval) }

// crashAfter stops the log as if none of the lines of do had been synced.
func (r *rig) crashAfter(do func()) {
	r.settle()
	path := filepath.Join(r.o.Dir, positionFile)
	old := r.read(path)
	do()
	r.Close()
	r.write(path, old)
}

func (r *rig) read(path string) []byte {
	text, err := os.ReadFile(path)
	check(r.t, err)
	return text
}

func (r *rig) write(path string, text []byte) { check(r.t, os.WriteFile(path, text, 0o600)) }

// summary has group/slot.n for each ordered line, and group/first-last:reason for each gap.
func summary(t *testing.T, text []byte) string {
	var words []string
	check(t, readLines(bytes.NewReader(text), func(_ []byte, x *record) {
		switch {
		case x == nil:
			words = append(words, "?")
		case x.Kind == "gap":
			words = append(words, fmt.Sprintf("%d/%d-%d:%s", x.Group, x.First, x.Last, x.Reason))
		case x.Slot > 0:
			words = append(words, fmt.Sprintf("%d/%d.%d", x.Group, x.Slot, x.N))
		}
	}))
	return strings.Join(words, " ")
}

func (r *rig) require(want string, texts ...string) {
	r.t.Helper()
	text := r.read(r.o.Path)
	if got := summary(r.t, text); got != want || slices.ContainsFunc(texts, func(s string) bool { return !bytes.Contains(text, []byte(s)) }) {
		r.t.Errorf("got  %s\nwant %s %s\n%s", got, want, texts, text[max(0, len(text)-2000):])
	}
}

func TestRestartAfterAnyCut(t *testing.T) {
	withRig(t, func(r *rig) {
		replay := func() { r.execute(0, 1); r.execute(5, 1); r.execute(0, 2) }
		r.open()
		r.crashAfter(replay)
		path := filepath.Join(r.o.Dir, positionFile)
		whole, position, end := r.read(r.o.Path), r.read(path), 0
		for line := range bytes.Lines(whole) {
			for _, part := range []int{3, len(line) - 1, len(line)} {
				r.write(path, position)
				r.write(r.o.Path, slices.Concat(whole[:end+part], make([]byte, part%2*512)))
				r.open()
				replay()
				r.Close()
				r.require("0/1.0 0/1.1 5/1.0 5/1.1 0/2.0 0/2.1", `"after":"crash"`)
			}
			end += len(line)
		}
	})
}

// Each case changes the files after slot 1 was synced and slot 2 written. The node then executes slots 1 to 3.
var restarts = map[string]struct {
	meanwhile  func(r *rig)
	want, says string
}{
	"renamed":                    {func(r *rig) { check(r.t, os.Rename(r.o.Path, r.o.Path+".1")) }, "0/3.0 0/3.1", `"after":"crash"}`},
	"deleted":                    {func(r *rig) { check(r.t, os.Remove(r.o.Path)) }, "0/2.0 0/2.1 0/3.0 0/3.1", `"may_repeat":true`},
	"deleted after a clean stop": {func(r *rig) { r.run(2); check(r.t, os.Remove(r.o.Path)) }, "0/3.0 0/3.1", `"after":"stop"}`},
	"copied and truncated":       {func(r *rig) { r.write(r.o.Path+"-1", r.read(r.o.Path)); r.write(r.o.Path, nil) }, "0/3.0 0/3.1", `"after":"crash"}`},
	"synced lines lost":          {func(r *rig) { check(r.t, os.Truncate(r.o.Path, int64(bytes.Index(r.read(r.o.Path), []byte(`"n":1`))))) }, threeSlots, `"after":"crash"}`},
	"a new data directory":       {func(r *rig) { r.o.Dir = r.t.TempDir() }, threeSlots, ""},
	"converted to CRLF":          {func(r *rig) { r.write(r.o.Path, bytes.ReplaceAll(r.read(r.o.Path), []byte("\n"), []byte("\r\n"))) }, threeSlots, ""},
	"another cluster":            {func(r *rig) { r.o.Cluster[0]++ }, "0/1.0 0/1.1 0/2.0 0/2.1 " + threeSlots, ""},
	"a corrupt position": {func(r *rig) {
		path := filepath.Join(r.o.Dir, positionFile)
		raw := r.read(path)
		raw[len(raw)-42]++ // in the slot
		r.write(path, raw)
	}, threeSlots, ""},
	"without its first line": {func(r *rig) {
		_, rest, _ := bytes.Cut(r.read(r.o.Path), []byte("\n"))
		r.write(r.o.Path, rest)
		r.o.Dir = r.t.TempDir()
	}, "0/1.0 0/1.1 0/2.0 0/2.1 " + threeSlots, `"may_repeat":true`},
	"a hole from a power loss": {func(r *rig) {
		text := r.read(r.o.Path)
		clear(text[bytes.Index(text, []byte(`"slot":2`)):][:20])
		r.write(r.o.Path, text)
	}, "0/1.0 0/1.1 ? 0/2.1 0/2-2:damaged 0/3.0 0/3.1", ""},
}

const threeSlots = "0/1.0 0/1.1 0/2.0 0/2.1 0/3.0 0/3.1"

func TestRestart(t *testing.T) {
	for name, c := range restarts {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.open()
				r.execute(0, 1)
				r.crashAfter(func() { r.execute(0, 2) })
				c.meanwhile(r)
				r.run(1, 2, 3)
				r.require(c.want, c.says)
			})
		})
	}
}

func TestGapsAreMarkedOnce(t *testing.T) {
	withRig(t, func(r *rig) {
		r.open()
		r.Executed(&trail.Slot{Seq: 1})
		r.crashAfter(func() { r.Transferred(0, 4) })
		r.run(4, 7)
		r.require("0/2-4:state-transfer 0/5-6:not-recorded 0/7.0 0/7.1")
	})
}

// All nodes of a group return to a snapshot of their data, and keep their audit logs.
func TestReusedSlotNumbersAreRecorded(t *testing.T) {
	for _, keepsPosition := range []bool{false, true} {
		withRig(t, func(r *rig) {
			for _, times := range [][]int64{{10, 20, 30, 30}, {10, 20, 30, 30}, {10, 40}, {10, 40, 40}} {
				if !keepsPosition {
					r.o.Dir = r.t.TempDir()
				}
				r.open()
				for i, agreed := range times {
					r.Executed(&trail.Slot{Seq: uint64(i + 1), Time: agreed, Events: []trail.Event{operation(putA, kv.PutReply{})}})
				}
				r.Close()
			}
			r.require("0/1.0 0/2.0 0/3.0 0/4.0 0/2.0 0/3.0", `"kind":"rewind","first":2}`)
		})
	}
}

func TestRotation(t *testing.T) {
	withRig(t, func(r *rig) {
		r.open()
		defer r.Close()
		for i, rotate := range []func(){
			func() { check(r.t, os.Rename(r.o.Path, r.o.Path+".1")); r.hangup <- syscall.SIGHUP },
			func() { check(r.t, os.Truncate(r.o.Path, 0)) },
			func() { check(r.t, os.Remove(r.o.Path)) },
		} {
			rotate()
			r.execute(0, uint64(i+1))
			r.settle()
			r.require([]string{"0/1.0 0/1.1", "0/2.0 0/2.1 0/1-1:truncated", "0/3.0 0/3.1 0/2-2:truncated"}[i], `"after":"rotation"`)
		}
		if info, err := os.Stat(r.o.Path); err != nil || info.Mode() != 0o600 {
			r.t.Errorf("got %v, %v", info, err)
		}
	})
}

func TestCopyAndTruncate(t *testing.T) {
	withRig(t, func(r *rig) {
		var log strings.Builder
		r.o.Log = slog.New(slog.NewTextHandler(&log, nil))
		rotate := func(between ...uint64) {
			r.settle()
			r.write(r.o.Path+".1", r.read(r.o.Path))
			r.execute(0, between...)
			r.settle()
			check(r.t, os.Truncate(r.o.Path, 0))
		}
		r.open()
		r.execute(0, 1)
		rotate()
		r.execute(0, 2)
		r.settle()
		r.require("0/2.0 0/2.1") // the copy is complete
		rotate(3)
		r.Close()
		r.require("0/2-3:truncated")
		if strings.Count(log.String(), "copytruncate") != 1 {
			r.t.Errorf("the node logs:\n%s", &log)
		}
		r.run(2, 3, 4)
		r.require("0/2-3:truncated 0/4.0 0/4.1")
	})
}

func TestAnOlderFileIsNoCopyOfATruncatedOne(t *testing.T) {
	withRig(t, func(r *rig) {
		r.open()
		r.execute(0, 1, 2, 3)
		r.settle()
		check(r.t, os.Rename(r.o.Path, r.o.Path+".1"))
		r.hangup <- syscall.SIGHUP
		r.execute(0, 4)
		r.settle()
		check(r.t, os.Truncate(r.o.Path, 0))
		r.Close()
		r.require("0/4-4:truncated")
	})
}

func TestWrongPathsAreRefused(t *testing.T) {
	withRig(t, func(r *rig) {
		foreign := r.o.Path
		r.write(foreign, []byte("a\nb"))
		for _, r.o.Path = range []string{foreign, r.o.Dir, filepath.Join(r.o.Dir, "missing", "log")} {
			if _, err := Open(r.o); err == nil || string(r.read(foreign)) != "a\nb" {
				r.t.Errorf("%s: %v", r.o.Path, err)
			}
		}
	})
}

func TestSecondWriterWaits(t *testing.T) {
	withRig(t, func(r *rig) {
		r.open()
		defer r.Close()
		r.run(1)
		r.require("")
		if !r.Stats().Blocked {
			r.t.Error("the second writer does not report that")
		}
	})
}

func TestFloodsDisplaceNothingElse(t *testing.T) {
	withRig(t, func(r *rig) {
		read := func(client byte, op kv.Op, code kv.Code) {
			r.Observed(0, trail.Event{Kind: trail.Read, Client: [32]byte{client}, Op: op.Encode(), Result: []byte{byte(code)}})
		}
		r.o.Reads = true
		r.open()
		r.settle()
		for i := range 1500 {
			r.Observed(0, trail.Event{Kind: trail.Connection, Refusal: trail.Denied, Client: [32]byte{byte(i), byte(i >> 8)}})
			r.Observed(0, trail.Event{Kind: trail.StateRead, Number: 9})
			read(1, kv.Range{Interval: kv.Key([]byte("flood"))}, kv.CodeNoUser)
			read(1, kv.Range{Interval: kv.Key(bytes.Repeat([]byte("k"), kv.MaxKey))}, kv.CodeOK)
		}
		read(1, kv.Access{Do: kv.LoginSalt, User: "ann"}, kv.CodeLoginFailed)
		read(2, kv.Range{Interval: kv.Key([]byte("other"))}, kv.CodeDenied)
		r.execute(0, 1)
		r.Close()
		r.require("0/1.0 0/1.1", "login-failed", `"other"`, `"connections","count":1400`, `"refusals","count":500`, fmt.Sprint(`"reads","count":`, r.Stats().Dropped))
		if backups := bytes.Count(r.read(r.o.Path), []byte("state-read")); backups != 1 || r.Stats().Suppressed != 1900 {
			r.t.Errorf("got %d lines for a backup, and %+v", backups, r.Stats())
		}
	})
}

func TestCustomOperationsStayOpaque(t *testing.T) {
	withRig(t, func(r *rig) {
		r.o.Machine = struct{ machine.Machine }{}
		r.run(1)
		r.require("0/1.0 0/1.1", `"n":0,"kind":"custom","outcome":"executed"}`)
	})
}

func TestResultsOfAnExtendedStoreStayOpaque(t *testing.T) {
	withRig(t, func(r *rig) {
		r.o.Machine = struct{ kv.Machine }{}
		r.open()
		r.Executed(&trail.Slot{Seq: 1, Events: []trail.Event{{Op: secret, Result: []byte("\x0212345678")}, operation(putA, kv.PutReply{})}})
		r.Close()
		r.require("0/1.0 0/1.1", `"n":0,"kind":"custom","outcome":"executed"}`, `"n":1,"kind":"put"`)
	})
}

func TestCompare(t *testing.T) {
	const a, b, c = `{"slot":1,"kind":"a"}` + "\n", `{"slot":2,"kind":"b"}` + "\n", `{"slot":3,"kind":"c"}` + "\n"
	whole, err := ReadCopy("whole", strings.NewReader(a+b+c))
	check(t, err)
	for text, want := range map[string]string{
		a + b[:9]: "<nil>", a + `{"kind":"gap","first":2,"last":2}` + "\n" + c: "<nil>", a + `{"kind":"gap","first":3,"last":3}` + "\n": "neither",
		a + c: "neither", b + c: "neither", a + a: "twice", b + a: "order", a + b[3:]: "damaged", a + strings.Replace(b, "b", "x", 1): "but",
	} {
		other, err := ReadCopy("other", strings.NewReader(text))
		if err == nil {
			_, err = Compare(whole, other)
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func FuzzReadBack(f *testing.F) {
	p := position{header: []byte("h"), opened: cursors{1: {2, 3, 5}}, written: cursors{0: {slot: 4}}}
	f.Add(codec.Encode(&p))
	f.Add(slices.Concat(formatted(examples[1].event), []byte("\x00\n"+`{"kind":"gap","group":1,"last":3}`+"\n")))
	f.Fuzz(func(t *testing.T, text []byte) {
		var r resumption
		allocs.Decoder(t, allocs.Text, text, func(text []byte) {
			r = resumption{position: newPosition(wire.Digest{})}
			_ = codec.Decode(text, &r.position) // as if the checksum matched
			r.scan(bytes.NewReader(text), true)
		})
		if again, ok := decodePosition(r.encode()); !ok || !bytes.Equal(again.encode(), r.encode()) {
			t.Fatalf("%+v became %+v", r.position, again)
		}
	})
}

func TestReadsAreRecordedOnRequest(t *testing.T) {
	withRig(t, func(r *rig) {
		r.open()
		for _, code := range []kv.Code{kv.CodeOK, kv.CodeDenied, kv.CodeLoginFailed} {
			r.Observed(0, trail.Event{Kind: trail.Read, Result: []byte{byte(code)}})
		}
		r.Close()
		if r.require("", `"denied"`, `"login-failed"`); bytes.Contains(r.read(r.o.Path), []byte(`"ok"`)) {
			r.t.Error("a read was recorded")
		}
	})
}
