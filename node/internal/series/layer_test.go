package series

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/internal/state/engine"
)

// smallDisk takes so many bytes.
type smallDisk struct {
	bytes.Buffer
	free int
}

func (d *smallDisk) Write(b []byte) (int, error) {
	if d.free -= len(b); d.free < 0 {
		return 0, syscall.ENOSPC
	}
	return d.Buffer.Write(b)
}

// The bubble also fails the test if the goroutine that compresses is left behind.
func TestLayerWriterReportsAFullDisk(t *testing.T) {
	const rows = 2000
	write := func(disk *smallDisk) (added int, _ error) {
		w, random := must(newLayerWriter(disk)), rand.NewChaCha8([32]byte{})
		for value := make([]byte, 1000); added < rows; added++ {
			must(random.Read(value))
			if !w.add(&engine.Entry{Key: binary.BigEndian.AppendUint32(nil, uint32(added)), Kind: engine.EntryRow, Value: value}, false) {
				break
			}
		}
		return added, w.close()
	}
	synctest.Test(t, func(t *testing.T) {
		whole := &smallDisk{free: 1 << 30}
		must(write(whole))
		if changes, err := readLayer(whole.Bytes()); err != nil || len(changes) != rows {
			t.Fatalf("the layer has %d of %d rows: %v", len(changes), rows, err)
		}
		for _, free := range []int{len(layerMagic), whole.Len() / 2, whole.Len() - 100} {
			added, err := write(&smallDisk{free: free})
			if !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("with %d bytes free, got %v", free, err)
			}
			if free <= whole.Len()/2 && added == rows {
				t.Errorf("with %d bytes free, the writer took all rows", free)
			}
		}
	})
}

func TestLayerCompressesTextWithoutRepetitions(t *testing.T) {
	for name, c := range map[string]struct {
		encode  func(to, from []byte) []byte
		percent int
	}{"hexadecimal": {hex.AppendEncode, 56}, "base64": {base64.StdEncoding.AppendEncode, 77}} {
		for _, length := range []int{1000, 5000, 50_000} {
			var layer bytes.Buffer
			w, random, raw := must(newLayerWriter(&layer)), rand.NewChaCha8([32]byte{}), make([]byte, length)
			total := 0
			for ; total < 1<<20; total += length {
				must(random.Read(raw))
				w.add(&engine.Entry{Key: binary.BigEndian.AppendUint32(nil, uint32(total)), Kind: engine.EntryRow, Value: c.encode(nil, raw)[:length]}, false)
			}
			if err := w.close(); err != nil || 100*layer.Len() > c.percent*total {
				t.Errorf("values of %d bytes in %s take %d%% of their size: %v", length, name, 100*layer.Len()/total, err)
			}
		}
	}
}

func TestLayerCompressesRepetitions(t *testing.T) {
	var layer bytes.Buffer
	w, value := must(newLayerWriter(&layer)), make([]byte, 1000)
	must(rand.NewChaCha8([32]byte{}).Read(value))
	const rows = 100
	for i := range uint32(rows) {
		w.add(&engine.Entry{Key: binary.BigEndian.AppendUint32(nil, i), Kind: engine.EntryRow, Value: value}, false)
	}
	if err := w.close(); err != nil || layer.Len() > rows*len(value)/10 {
		t.Errorf("%d copies of %d bytes take %d bytes: %v", rows, len(value), layer.Len(), err)
	}
}
