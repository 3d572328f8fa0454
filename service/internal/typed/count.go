package typed

// The major types of RFC 8949 §3.1 that have a length.
const (
	majorBytes = 2
	majorText  = 3
	majorArray = 4
	majorMap   = 5
)

// Elements returns how many elements and fields the lists, maps and structs of an encoding declare
// together, or MaxElements+1 if that is more. Decoding allocates in proportion to it.
//
// It takes any bytes, and depends on neither a type nor the library, so all releases count alike.
func Elements(encoded []byte) (count int) {
	for r := (items{encoded}); count <= MaxElements; {
		major, argument, ok := r.next()
		if !ok {
			break
		}
		if major == majorArray || major == majorMap {
			count += int(min(argument, MaxElements+1))
		}
	}
	return min(count, MaxElements+1)
}

// items is the rest of an encoding.
type items struct{ rest []byte }

// next reads the head of an item, and skips the content of a string. It fails at the end, and at a head that no decoder accepts.
func (r *items) next() (major byte, argument uint64, ok bool) {
	if len(r.rest) == 0 {
		return 0, 0, false
	}
	major, argument = r.rest[0]>>5, uint64(r.rest[0]&0x1f)
	if r.rest = r.rest[1:]; argument >= 24 {
		size := 1 << (argument - 24)
		if size > min(len(r.rest), 8) {
			return 0, 0, false
		}
		argument = 0
		for _, b := range r.rest[:size] {
			argument = argument<<8 | uint64(b)
		}
		r.rest = r.rest[size:]
	}
	if major == majorBytes || major == majorText {
		r.rest = r.rest[min(argument, uint64(len(r.rest))):]
	}
	return major, argument, true
}
