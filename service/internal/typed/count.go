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
	for len(encoded) > 0 && count <= MaxElements {
		major, argument := encoded[0]>>5, uint64(encoded[0]&0x1f)
		if encoded = encoded[1:]; argument >= 24 {
			size := 1 << (argument - 24)
			if size > min(len(encoded), 8) {
				break // no decoder accepts it
			}
			argument = 0
			for _, b := range encoded[:size] {
				argument = argument<<8 | uint64(b)
			}
			encoded = encoded[size:]
		}
		switch major {
		case majorBytes, majorText:
			encoded = encoded[min(argument, uint64(len(encoded))):]
		case majorArray, majorMap:
			count += int(min(argument, MaxElements+1))
		}
	}
	return min(count, MaxElements+1)
}
