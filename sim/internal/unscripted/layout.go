package unscripted

import (
	"bytes"
	"encoding/binary"
	"reflect"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A layout is a struct whose fields are those of a message's body, in order and at their
// encoded width. Unlike the protocol's own types, it can also hold an invalid message.
type (
	request struct {
		Keyspace      []byte
		Client        auth.PublicKey
		Session       message.SessionID
		Number, Acked uint64
		Ops           [][]byte
	}
	viewChange struct {
		View     message.View
		Stable   []parsed
		Prepared []struct {
			Proposal parsed
			Prepares []parsed
		}
	}
	newView struct {
		View      message.View
		Changes   []changeRef
		Proposals []parsed
	}
	changeRef struct {
		Author uint16
		Digest wire.Digest
	}
	status struct {
		View             message.View
		Active           bool
		Stable, Executed message.Seq
		History          wire.Digest
		Counter          uint64
		Flags            uint8
		Base             message.Seq
		Claims           []wire.Digest
	}
	have struct {
		Ask, Overdue bool
		Requests     []holding
	}
	holding struct {
		Digest wire.Digest
		Size   uint32
		Client auth.PublicKey
	}
	read struct {
		Nonce    uint64
		Full     uint16
		Keyspace []byte
		Ops      [][]byte
	}
	epochs struct {
		First    uint64
		Closings []struct{ Next, Certificate []byte }
	}
	report struct {
		Nonce            uint64
		View             message.View
		Active           bool
		Stable, Executed message.Seq
		State            []byte
		Held             []struct {
			ID      wire.Digest
			Charge  message.Charge
			Culprit uint16
		}
		Shown [][]byte
	}
)

var layouts = map[message.Kind]reflect.Type{
	message.KindRequest:    reflect.TypeFor[request](),
	message.KindBatch:      reflect.TypeFor[message.Batch](),
	message.KindPrePrepare: reflect.TypeFor[message.Vote](),
	message.KindPrepare:    reflect.TypeFor[message.Vote](),
	message.KindCommit:     reflect.TypeFor[message.Vote](),
	message.KindReply:      reflect.TypeFor[message.Reply](),
	message.KindCheckpoint: reflect.TypeFor[message.Checkpoint](),
	message.KindViewChange: reflect.TypeFor[viewChange](),
	message.KindNewView:    reflect.TypeFor[newView](),
	message.KindStatus:     reflect.TypeFor[status](),
	message.KindFetch:      reflect.TypeFor[message.Fetch](),
	message.KindProbe:      reflect.TypeFor[message.Probe](),
	message.KindReport:     reflect.TypeFor[report](),
	message.KindStateFetch: reflect.TypeFor[message.StateFetch](),
	message.KindStateBlob:  reflect.TypeFor[message.StateBlob](),
	message.KindRead:       reflect.TypeFor[read](),
	message.KindReadAnswer: reflect.TypeFor[message.ReadAnswer](),
	message.KindEpochs:     reflect.TypeFor[epochs](),
	message.KindWatch:      reflect.TypeFor[message.Watch](),
	message.KindNews:       reflect.TypeFor[message.News](),
	message.KindHave:       reflect.TypeFor[have](),
}

// parsed is a frame that has been taken apart.
type parsed struct {
	Body     any // points to a layout
	header   wire.Header
	signed   bool
	original *wire.Frame // nil if the liar has composed the message

	delegation []byte // that ends an operator's request; it stays as it is
}

// parse takes a frame apart, and reports whether it fits the layout of its kind.
func parse(f *wire.Frame) (parsed, bool) {
	layout := layouts[message.Kind(f.Kind)]
	if layout == nil {
		return parsed{}, false
	}
	body, r := reflect.New(layout), wire.NewReader(f.Body)
	decode(&r, body.Elem())
	m := parsed{Body: body.Interface(), header: f.Header, signed: f.Signature != nil, original: f}
	if message.Kind(f.Kind) == message.KindRequest && r.Left() == auth.DelegationSize {
		m.delegation = r.Raw(auth.DelegationSize)
	}
	return m, r.Done() == nil
}

// frame puts the message together. One that has not changed keeps its signature.
func (m *parsed) frame(s auth.Signer) *wire.Frame {
	var w wire.Writer
	encode(&w, reflect.ValueOf(m.Body).Elem(), s)
	w.Raw(m.delegation)
	body := w.B[:min(len(w.B), wire.MaxFrame-wire.SignedOverhead)]
	switch {
	case m.original != nil && m.header == m.original.Header && bytes.Equal(body, m.original.Body):
		return m.original
	case m.signed:
		return wire.EncodeSigned(m.header, body, s.Sign)
	}
	return wire.Encode(m.header, body)
}

func decode(r *wire.Reader, v reflect.Value) {
	switch p := v.Addr().Interface().(type) {
	case *[]byte:
		*p = r.Bytes(wire.MaxFrame)
	case *parsed:
		fits := false
		if f, err := wire.Decode(r.Bytes(wire.MaxFrame)); err == nil {
			*p, fits = parse(f)
		}
		if !fits {
			r.Fail()
		}
	default:
		if v.Kind() == reflect.Slice {
			n := r.Count(1<<16, 1)
			v.Set(reflect.MakeSlice(v.Type(), n, n))
		}
		if eachPart(v, func(part reflect.Value) { decode(r, part) }) {
			return
		}
		if _, err := binary.Decode(r.Raw(int(v.Type().Size())), binary.BigEndian, p); err != nil {
			r.Fail()
		}
	}
}

func encode(w *wire.Writer, v reflect.Value, s auth.Signer) {
	switch p := v.Addr().Interface().(type) {
	case *[]byte:
		w.Bytes(*p)
	case *parsed:
		w.Bytes(p.frame(s).Raw())
	default:
		if v.Kind() == reflect.Slice {
			w.U16(uint16(v.Len()))
		}
		if eachPart(v, func(part reflect.Value) { encode(w, part, s) }) {
			return
		}
		var err error
		if w.B, err = binary.Append(w.B, binary.BigEndian, p); err != nil {
			panic("unscripted: a layout has a field without a fixed width: " + err.Error())
		}
	}
}

// eachPart visits the fields of a struct or the entries of a list, and reports whether v is either.
func eachPart(v reflect.Value, visit func(reflect.Value)) bool {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			visit(v.Field(i))
		}
	case reflect.Slice:
		for i := range v.Len() {
			visit(v.Index(i))
		}
	default:
		return false
	}
	return true
}
