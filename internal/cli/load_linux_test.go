package cli

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/kv"
)

// generatedRecords makes n JSON lines of about 1 KiB in key order, with the
// characters that the formats escape.
func generatedRecords(n int) (lines []byte) {
	for i := range n {
		value := strings.Repeat(fmt.Sprintf("Größe: %6d, \"quoted\"; a\\b\tc <&>\r\nand some more ordinary text\n", i), i%32)
		lines = records.AppendLine(lines, fmt.Appendf(nil, "pkg/%06d", i), []byte(value))
	}
	return lines
}

// inEveryFormat converts JSON lines with writers that share no code with load.
func inEveryFormat(t *testing.T, lines []byte) map[string][]byte {
	t.Helper()
	rows := [][]string{{"key", "value"}}
	response := &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{ClusterId: 1, Revision: 2}}
	for line := range bytes.Lines(lines) {
		var pair struct{ Key, Value string }
		if err := json.Unmarshal(line, &pair); err != nil {
			t.Fatal(err)
		}
		rows = append(rows, []string{pair.Key, pair.Value})
		response.Kvs = append(response.Kvs, &mvccpb.KeyValue{Key: []byte(pair.Key), Value: []byte(pair.Value), CreateRevision: 2, ModRevision: 2, Version: 1})
		response.Count++
	}
	var compressed, table, export bytes.Buffer
	z := gzip.NewWriter(&compressed)
	_, err := z.Write(lines)
	if err := errors.Join(err, z.Close(), csv.NewWriter(&table).WriteAll(rows), json.NewEncoder(&export).Encode(response)); err != nil {
		t.Fatal(err)
	}
	return map[string][]byte{"jsonl": lines, "gzip": compressed.Bytes(), "csv": table.Bytes(), "etcdctl": export.Bytes()}
}

// TestLoadFormatsWithALiar uses generated records, or the sorted JSON Lines file
// that LOAD_RECORDS names (make load-formats). The generated loads are too short
// to sample their memory; TestLoadStreams covers that size.
func TestLoadFormatsWithALiar(t *testing.T) {
	testenv.LongTier(t)
	t.Parallel()
	lines := generatedRecords(300)
	path, fullSize := os.LookupEnv("LOAD_RECORDS")
	if fullSize {
		var err error
		if lines, err = os.ReadFile(path); err != nil {
			t.Fatal(err)
		}
	}
	each := bytes.SplitAfter(lines, []byte("\n"))
	tenth := inEveryFormat(t, bytes.Join(each[:len(each)/10], nil))
	c := startDemo(t, "--byzantine", "2=lie", "--listen", "127.0.0.1:0")
	for format, file := range inEveryFormat(t, lines) {
		small, large := c.loadPeakKiB(tenth[format], format+"-tenth"), c.loadPeakKiB(file, format)
		t.Logf("%s: %d records in %d bytes; peak memory %d KiB, and %d KiB for a tenth", format, len(each)-1, len(file), large, small)
		const slackKiB = 16 << 10 // a short load ends before the garbage collector reaches its steady state
		if fullSize && large > small+slackKiB {
			t.Errorf("%s: memory grows with the input", format)
		}
		if dump := c.ok("", "dump", "--keyspace", format, "--timeout", "1m"); dump != string(lines) {
			t.Errorf("%s: the dump (%d bytes) differs from the input (%d bytes)", format, len(dump), len(lines))
		}
	}
	c.becomes("ok ok lying ok", exitBad)
}

// loadPeakKiB runs load and returns its peak resident memory up to its exit. It
// samples /proc, because a child's rusage includes the memory of its parent.
func (c *cluster) loadPeakKiB(file []byte, keyspace string) (peak int) {
	c.t.Helper()
	load := c.cli().Stdin(string(file)).Start("load", "-", "--keyspace", keyspace)
	for ticks := time.Tick(2 * time.Millisecond); ; <-ticks {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", load.Pid()))
		_, value, running := strings.Cut(string(status), "VmHWM:")
		if err != nil || !running {
			break
		}
		if _, err := fmt.Sscan(value, &peak); err != nil {
			c.t.Error(err)
		}
	}
	if err := load.Wait(); err != nil {
		c.t.Fatalf("load into %s: %v", keyspace, err)
	}
	return peak
}

// TestLoadStreams compares the live heap early in an input and ten times as far
// into it. Unlike resident memory, that shows growth on a small input.
func TestLoadStreams(t *testing.T) {
	testenv.Slow(t)
	for format, file := range inEveryFormat(t, generatedRecords(5000)) {
		discard := func(context.Context, kv.Put) (kv.PutReply, int64, error) { return kv.PutReply{}, 0, nil }
		job := records.Job{Loader: records.NewLoader(discard, time.Minute), Note: t.Logf, Progress: func(int64, int) {}}
		var heap, loaded []int64
		measure := atRead(func() {
			done, _, _ := job.Loader.Wait()
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			heap, loaded = append(heap, int64(m.HeapAlloc)), append(loaded, done)
		})
		n := len(file) / 11
		in := io.MultiReader(bytes.NewReader(file[:n]), measure, bytes.NewReader(file[n:10*n]), measure, bytes.NewReader(file[10*n:]))
		if _, err := job.Run(t.Context(), in); err != nil {
			t.Fatal(err)
		}
		if loaded[0] == 0 || loaded[1] < 4000 || heap[1]-heap[0] > 1<<20 {
			t.Errorf("%s: %d bytes of live heap after %d records", format, heap, loaded)
		}
	}
}

// atRead is an empty reader that calls a function.
type atRead func()

func (f atRead) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}
