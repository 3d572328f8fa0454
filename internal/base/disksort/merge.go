package disksort

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
)

// sorted returns the next of some keys, in ascending order. After the last, the value is nil.
type sorted[V any] func() (key string, _ *V, _ error)

// writeRun appends each key's length, the key and its value.
func writeRun[V any](s *Scratch, next sorted[V]) (Extent, error) {
	start := s.size
	var record []byte
	for {
		key, value, err := next()
		if err != nil || value == nil {
			return Extent{start, s.size - start}, err
		}
		record = append(binary.AppendUvarint(record[:0], uint64(len(key))), key...)
		if record, err = binary.Append(record, binary.LittleEndian, value); err != nil {
			return Extent{}, err
		}
		if _, err := s.Append(record); err != nil {
			return Extent{}, err
		}
	}
}

func readRun[V any](s *Scratch, run Extent) sorted[V] {
	r := bufio.NewReader(s.reader(run))
	return func() (string, *V, error) {
		length, err := binary.ReadUvarint(r)
		if errors.Is(err, io.EOF) {
			return "", nil, nil
		}
		if err != nil {
			return "", nil, err
		}
		key, value := make([]byte, length), new(V)
		if _, err := io.ReadFull(r, key); err != nil {
			return "", nil, err
		}
		return string(key), value, binary.Read(r, binary.LittleEndian, value)
	}
}

// merge joins the values of consecutive runs, oldest first, into one for each key.
func merge[V any](parts []sorted[V], join func(earlier, later *V)) sorted[V] {
	if len(parts) == 1 {
		return parts[0]
	}
	earlier := lookahead[V]{next: merge(parts[:len(parts)/2], join)}
	later := lookahead[V]{next: merge(parts[len(parts)/2:], join)}
	return func() (string, *V, error) {
		if err := errors.Join(earlier.fill(), later.fill()); err != nil {
			return "", nil, err
		}
		switch {
		case later.value == nil || earlier.value != nil && earlier.key < later.key:
			return earlier.key, earlier.take(), nil
		case earlier.value == nil || later.key < earlier.key:
			return later.key, later.take(), nil
		}
		first := earlier.take()
		join(first, later.take())
		return earlier.key, first, nil
	}
}

// lookahead holds the next of some sorted keys.
type lookahead[V any] struct {
	next   sorted[V]
	key    string
	value  *V // after fill, nil only at the end
	filled bool
}

func (l *lookahead[V]) fill() (err error) {
	if !l.filled {
		l.key, l.value, err = l.next()
		l.filled = true
	}
	return err
}

func (l *lookahead[V]) take() *V {
	l.filled = false
	return l.value
}
