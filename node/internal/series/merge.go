package series

import (
	"cmp"
	"container/heap"
	"io"

	"github.com/tagma-db/tagma/internal/state/engine"
)

// merger reads the layers of a chain as one sequence of entries.
type merger struct {
	series  Series
	layers  layerHeap
	files   []io.Closer
	current engine.Entry // the only value in memory, because a small layer can expand to a huge one
	err     error        // the first; nothing follows it
}

type openLayer struct {
	*layerReader
	age    int // 0 is the newest
	object string
	file   io.Reader
}

// layerHeap has the layers that are not exhausted, with the lowest and then newest change on top.
type layerHeap []*openLayer

func (h layerHeap) Len() int      { return len(h) }
func (h layerHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h layerHeap) Less(i, j int) bool {
	return cmp.Or(h[i].Compare(&h[j].Entry), h[i].age-h[j].age) < 0
}
func (h *layerHeap) Push(x any) { *h = append(*h, x.(*openLayer)) }
func (h *layerHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// merge opens layers, which ascend in time. The caller closes the result.
func (s Series) merge(layers []Layer) *merger {
	m := &merger{series: s}
	for i, l := range layers {
		object := s.object(l.Part)
		f, err := s.openPart(l.Part)
		if err != nil {
			m.err = s.fileError(object, err)
			break
		}
		m.files = append(m.files, f)
		r, err := newLayerReader(f)
		if err != nil {
			m.err = s.fileError(object, cmp.Or(drain(f), err))
			break
		}
		heap.Push(&m.layers, &openLayer{r, len(layers) - 1 - i, object, f}) // its zero entry equals m.current
	}
	return m
}

// next returns the next entry, which is valid until the next call, or nil.
func (m *merger) next() *engine.Entry {
	for m.err == nil && len(m.layers) > 0 {
		top := m.layers[0]
		if top.Compare(&m.current) > 0 {
			value, ok := top.appendUnread(m.current.Value[:0])
			if !ok {
				m.err = m.series.fileError(top.object, cmp.Or(drain(top.file), errLayer))
				break
			}
			m.current = engine.Entry{Key: append(m.current.Key[:0], top.Key...), Kind: top.Kind, Value: value}
			if !top.removed {
				return &m.current
			}
		}
		if more, err := top.next(); more {
			heap.Fix(&m.layers, 0)
		} else {
			m.err = m.series.fileError(top.object, cmp.Or(drain(top.file), err))
			heap.Pop(&m.layers)
		}
	}
	return nil
}

// close returns the first error of reading.
func (m *merger) close() error {
	for _, f := range m.files {
		_ = f.Close() // it was only read
	}
	return m.err
}

// Read yields the entries of a chain in ascending order. Each is valid until the next. The layers
// are compared with their digests as they end.
func (s Series) Read(c *Chain, yield func(engine.Entry) bool) error {
	m := s.merge(c.Layers)
	for x := m.next(); x != nil && yield(*x); {
		x = m.next()
	}
	return m.close()
}
