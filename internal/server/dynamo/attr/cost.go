package attr

// The functions here tell how much memory a conversion will take, and allocate nothing. A gateway reserves that first.

// The bytes that Decode needs for each part of an item: in the library's form, and again in ours.
const (
	decodedValueBytes = 96  // two interfaces with what they point to
	decodedMapBytes   = 576 // the slots of two maps of up to 8 elements
	decodedSlotBytes  = 128 // of an element of a larger map, which has spare ones
	smallMap          = 8
)

// CBOR's major types [RFC 8949 §3.1].
const (
	majorBytes = 2
	majorText  = 3
	majorMap   = 5
)

// DecodeCost estimates the most memory that Decode holds at once, in bytes. That can be 200 times the length of raw.
func DecodeCost(raw []byte) (bytes int) {
	for rest := raw[min(1, len(raw)):]; len(rest) > 0; {
		major, argument, after := cutHead(rest)
		rest = after
		length := int(min(argument, uint64(len(rest))))
		bytes += decodedValueBytes
		switch major {
		case majorText:
			bytes += length
			rest = rest[length:]
		case majorBytes:
			bytes += 2 * length
			rest = rest[length:]
		case majorMap:
			bytes += decodedMapBytes
			if length > smallMap {
				bytes += decodedSlotBytes * length
			}
		}
	}
	return bytes
}

// cutHead reads the head of a data item. An indefinite length, which Encode never writes, counts as 0.
func cutHead(raw []byte) (major byte, argument uint64, rest []byte) {
	const oneByte, eightBytes = 24, 27
	major, rest = raw[0]>>5, raw[1:]
	info := raw[0] & 0x1f
	if info < oneByte {
		return major, uint64(info), rest
	}
	if info > eightBytes {
		return major, 0, rest
	}
	width := min(1<<(info-oneByte), len(rest))
	for _, b := range rest[:width] {
		argument = argument<<8 | uint64(b)
	}
	return major, argument, rest[width:]
}

// StoredSize estimates the length of a value's stored form. It errs only upwards.
func StoredSize(v Value) int {
	const head, decimal = 5, 8 // bytes before a content, and around a number's digits
	size := head
	switch v := v.(type) {
	case List:
		for _, element := range v {
			size += StoredSize(element)
		}
	case Map:
		for name, element := range v {
			size += head + len(name) + StoredSize(element)
		}
	case Set:
		size += head
		for _, member := range v.Members {
			size += decimal + len(member)
		}
	case Number:
		size = decimal + v.size()
	case String, Binary:
		size += Size(v)
	}
	return size
}

// JSONSize bounds the bytes that AppendJSON writes. They can be 45 times the item's size, because numbers have no exponent.
func (m Map) JSONSize() int {
	size := len(`{}`)
	for name, v := range m {
		size += quotedSize(name) + len(`:,`) + jsonSize(v)
	}
	return size
}

func jsonSize(v Value) int {
	size := len(`{"":}`) + len(v.Type())
	switch v := v.(type) {
	case String:
		return size + quotedSize(string(v))
	case Number:
		return size + scalarSize(TypeNumber, v.key)
	case Binary:
		return size + scalarSize(TypeBinary, string(v))
	case Map:
		return size + v.JSONSize()
	case List:
		for _, element := range v {
			size += jsonSize(element) + len(`,`)
		}
		return size + len(`[]`)
	case Set:
		for _, member := range v.Members {
			size += scalarSize(v.Of, member) + len(`,`)
		}
		return size + len(`[]`)
	}
	return size + len("false")
}

func scalarSize(t Type, scalar string) int {
	switch t {
	case TypeBinary:
		return len(`""`) + (len(scalar)+2)/3*4
	case TypeNumber:
		return len(`""`) + Number{scalar}.textSize()
	}
	return quotedSize(scalar)
}

// textSize bounds the length of String.
func (n Number) textSize() int {
	if n.key[0] == zero {
		return 1
	}
	biased, digits := n.key[1], len(n.key)-3
	if n.key[0] == negative {
		biased = ^biased
	}
	exponent := int(biased) + minExponent
	return len("-.") + max(digits, exponent+1, digits-exponent)
}

func quotedSize[T string | []byte](s T) int {
	size := len(`""`) + len(s)
	for i := range len(s) {
		switch c := s[i]; {
		case c < ' ':
			size += len(`\u0000`) - 1
		case c == '"' || c == '\\':
			size++
		}
	}
	return size
}
