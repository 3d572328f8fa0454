package footprint

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	protoCopies = 3  // of each byte: the message, its operation, and the signed request
	fieldBytes  = 32 // the wrapper of a oneof, and the rounding of a short value
	numberBytes = 10 // of a packed list, with rounding
)

// Proto measures a protobuf message for a decoder that discards unknown fields. It stops
// beyond MaxDepth, and beyond limit bytes.
func Proto(encoded []byte, of protoreflect.MessageDescriptor, limit int64) Size {
	s := protoScan{Size: Size{Bytes: protoCopies * int64(len(encoded))}, limit: limit}
	s.message(encoded, of.Fields(), 0)
	return s.Size
}

type protoScan struct {
	Size
	limit   int64
	numbers int64 // at least the entries of all lists of numbers so far
}

func (s *protoScan) message(b []byte, fields protoreflect.FieldDescriptors, depth int) {
	s.Bytes += messageBytes
	s.reach(depth)
	for groups := 0; len(b) > 0 && s.Depth <= MaxDepth && s.Bytes <= s.limit; {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return
		}
		b = b[n:]
		var value []byte
		switch kind {
		case protowire.StartGroupType: // always an unknown field, which the decoder skips recursively
			groups++
			s.reach(depth + groups)
			continue
		case protowire.EndGroupType:
			groups = max(groups-1, 0)
			continue
		case protowire.BytesType:
			value, n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(number, kind, b)
		}
		if n < 0 {
			return
		}
		b = b[n:]
		if field := fields.ByNumber(number); field != nil && groups == 0 {
			s.field(field, value, depth)
		}
	}
}

func (s *protoScan) field(field protoreflect.FieldDescriptor, value []byte, depth int) {
	s.Bytes += fieldBytes
	repeated := field.Cardinality() == protoreflect.Repeated
	if repeated {
		s.Bytes += entryBytes
	}
	switch kind := field.Kind(); {
	case kind == protoreflect.MessageKind:
		s.message(value, field.Message().Fields(), depth+1)
	case !repeated, kind == protoreflect.BytesKind, kind == protoreflect.StringKind:
	case len(value) == 0:
		s.numbers++
	default: // the decoder copies the whole list for each packed run
		s.numbers += int64(len(value))
		s.Bytes += numberBytes * s.numbers
	}
}
