package clients

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// shapeBytes is about the length of the largest requests.
const shapeBytes = 3 << 20

const longUnknown = "long unknown field"

// shape is a request that is expensive to decode, in both encodings.
type shape struct{ name, proto, json string }

func wireField(number protowire.Number, value string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
}

// within makes a shape the value of a field.
func (s shape) within(f protoreflect.FieldDescriptor) shape {
	if f.IsList() {
		s.json = "[" + s.json + "]"
	}
	return shape{string(f.Name()) + "." + s.name, wireField(f.Number(), s.proto), `{"` + string(f.Name()) + `":` + s.json + "}"}
}

// shapesOf returns requests with the longest value, the deepest nesting, and the most elements in each list.
func shapesOf(m protoreflect.MessageDescriptor) []shape {
	const depth = 9000 // the libraries stop at 10,000
	unknown := func(kind protowire.Type) string {
		return strings.Repeat(string(protowire.AppendTag(nil, 99, kind)), depth)
	}
	nested := shape{"nested unknown fields", unknown(protowire.StartGroupType) + unknown(protowire.EndGroupType), strings.Repeat(`{"a":`, depth) + "0" + strings.Repeat("}", depth)}
	all := append(longLists(m), longestValue(m), nested)
	if m.Name() == "TxnRequest" {
		success := m.Fields().ByName("success")
		deep := shape{json: "{}"}
		for level := range depth / 3 {
			deep = deep.within(success.Message().Fields().ByName("request_txn")).within(success)
			deep.name = "nested transactions"
			if level == 127 {
				all = append(all, deep)
			}
		}
		all = append(all, deep)
	}
	return all
}

// longestValue fills the first field for text or bytes, or else an unknown field.
func longestValue(m protoreflect.MessageDescriptor) shape {
	value := strings.Repeat("v", shapeBytes)
	for i := range m.Fields().Len() {
		switch f := m.Fields().Get(i); f.Kind() {
		case protoreflect.BytesKind, protoreflect.StringKind:
			return shape{"long", value, `"` + value + `"`}.within(f)
		case protoreflect.MessageKind:
			return longestValue(f.Message()).within(f)
		}
	}
	return shape{longUnknown, wireField(99, value), `{"unknown":"` + value + `"}`}
}

// longLists fills each list up to the size limit, and up to a length that the budget can take once.
func longLists(m protoreflect.MessageDescriptor) (all []shape) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		if !f.IsList() {
			if f.Message() != nil {
				for _, s := range longLists(f.Message()) {
					all = append(all, s.within(f))
				}
			}
			continue
		}
		element := map[protoreflect.Kind]string{protoreflect.MessageKind: "{}", protoreflect.StringKind: `""`, protoreflect.EnumKind: "0"}[f.Kind()]
		for _, count := range []int{shapeBytes / 2, shapeBytes / 32} {
			s := shape{"many", strings.Repeat("\x00", 2*count), strings.Join(slices.Repeat([]string{element}, count), ",")}.within(f)
			if f.Kind() != protoreflect.EnumKind { // which is packed
				s.proto = strings.Repeat(wireField(f.Number(), ""), count)
			}
			all = append(all, s)
		}
	}
	return all
}
