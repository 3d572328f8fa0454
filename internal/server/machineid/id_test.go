package machineid

import (
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

type wrapper struct{ kv.Machine }

// envelope is the key-value machine behind an operation format of its own.
type envelope struct{}

func (envelope) Execute(rows machine.Rows, call machine.Call) []byte {
	if call.Op[0] != 0xee {
		panic("no envelope")
	}
	call.Op = call.Op[1:]
	return kv.Machine{}.Execute(rows, call)
}

type silent struct{}

func (silent) Execute(machine.Rows, machine.Call) []byte { return nil }

type named struct {
	silent
	name string
}

func (n named) MachineName() string { return n.name }

func mustOf(t *testing.T, m machine.Machine) ID {
	t.Helper()
	id, err := Of(m)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func TestAccepts(t *testing.T) {
	type renamed struct{ silent }
	for _, c := range []struct {
		before, after machine.Machine
		want          bool
	}{
		{kv.Machine{}, &kv.Machine{}, true},
		{kv.Machine{}, wrapper{}, true},
		{kv.Machine{}, silent{}, false},
		{wrapper{}, kv.Machine{}, false},
		{silent{}, kv.Machine{}, false},
		{silent{}, renamed{}, true},
		{silent{}, named{name: "a"}, true},
		{named{name: "a"}, &named{name: "a"}, true},
		{named{name: "a"}, named{name: "b"}, false},
		{named{name: "a"}, silent{}, false},
	} {
		if got := mustOf(t, c.before).Accepts(mustOf(t, c.after)); got != c.want {
			t.Errorf("%#v after %#v: accepted is %v", c.after, c.before, got)
		}
	}
	if _, err := Of(named{name: "two words"}); err == nil {
		t.Error("an invalid name is accepted")
	}
}

// Inference must never lock a machine out of its own directory.
func TestHistoryAcceptsItsWriter(t *testing.T) {
	put := kv.Put{Key: []byte("k")}.Encode()
	for _, c := range []struct {
		writer, stranger machine.Machine
		ops              [][]byte
	}{
		{kv.Machine{}, silent{}, [][]byte{put}},
		{kv.Machine{}, silent{}, [][]byte{{0xee}, kv.Range{Interval: kv.Prefix([]byte("k"))}.Encode()}},
		{kv.Machine{}, silent{}, [][]byte{kv.Put{}.Encode(), kv.Range{Interval: kv.Prefix([]byte("k"))}.Encode()}},
		{wrapper{}, silent{}, [][]byte{put}},
		{envelope{}, kv.Machine{}, [][]byte{append([]byte{0xee}, put...)}},
		{silent{}, kv.Machine{}, [][]byte{put}},
	} {
		for _, m := range []machine.Machine{c.writer, c.stranger} {
			h, rows := History{Machine: m}, storage.NewMemRows()
			for _, op := range c.ops {
				h.AddCall(machine.Call{Op: op})
				h.AddResult(c.writer.Execute(rows, machine.Call{Op: op}))
			}
			if writer, _ := h.Writer(); writer.Accepts(mustOf(t, m)) != (m == c.writer) {
				t.Errorf("%T after %T ran %q: inferred %q", m, c.writer, c.ops, writer)
			}
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("custom counter\n")
	f.Add("key-value")
	f.Fuzz(func(t *testing.T, text string) {
		allocs.Decoder(t, allocs.Default, text, func(s string) { Parse(s) })
		if id := Parse(text); Parse(id.String()) != id || len(id.Name) > 64 {
			t.Errorf("%q parses as %#v", text, id)
		}
	})
}

// publishing gives a machine the methods that it lacks for a machine.Publisher.
type publishing struct{}

func (publishing) EventLog() machine.EventLog                        { return machine.EventLog{Prefix: 0xee} }
func (publishing) MayFollow(machine.Rows, machine.Call, string) bool { return true }

// splittingEnvelope keeps the store's other methods, but does not answer as the store does.
type splittingEnvelope struct{ kv.Machine }

func (splittingEnvelope) Execute(machine.Rows, machine.Call) []byte { return nil }

func TestAPublisherCannotExtendTheStore(t *testing.T) {
	extended := struct {
		kv.Machine
		publishing
	}{}
	splitting := struct {
		splittingEnvelope
		publishing
	}{}
	for _, m := range []machine.Publisher{extended, struct{ machine.Publisher }{extended}, splitting} {
		if _, err := Of(m); err == nil {
			t.Errorf("%T is accepted", m)
		}
	}
	mustOf(t, struct{ machine.Publisher }{splitting})
}

// scribbler stores any bytes that it gets.
type scribbler struct{}

func (scribbler) Execute(rows machine.Rows, call machine.Call) []byte {
	rows.Set(call.Op, nil)
	return nil
}

func TestOnlyAMachineThatWritesMisreads(t *testing.T) {
	for m, want := range map[machine.Machine]Answer{scribbler{}: Yes, silent{}: No, envelope{}: No, wrapper{}: No} {
		if got := Answer(Answers(m, mustOf(t, m))[string(Misread)]); got != want {
			t.Errorf("%T answers %q", m, got)
		}
	}
}
