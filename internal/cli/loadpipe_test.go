//go:build unix

package cli

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestSignalEndsALoadFromASilentNamedPipe(t *testing.T) {
	dir, fifo := testcluster.Start(t, testcluster.Genesis(1), node.Options{}).Dir, filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	writer, err := os.OpenFile(fifo, os.O_RDWR, 0) // unlike O_WRONLY, this waits for no reader
	if err == nil {
		defer func() { _ = writer.Close() }()
		_, err = writer.WriteString(`{"key":"k","value":"v"}` + "\n")
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, signal := context.WithCancel(t.Context())
	defer signal()
	var text bytes.Buffer
	ended := make(chan int, 1)
	go func() {
		a := &app{in: strings.NewReader(""), out: &text, err: &text}
		ended <- a.run(ctx, []string{"load", fifo, "--format=jsonl", "--dir", dir, "--timeout=1m"})
	}()
	c := testcluster.Connect(t, client.Options{Dir: dir})
	testcluster.Until(t, "the first record", func() bool {
		result, err := c.Execute(t.Context(), kv.Range{Interval: kv.Key([]byte("k"))})
		return err == nil && len(result.Reply.(kv.RangeReply).KVs) == 1
	})
	signal()
	testcluster.Until(t, "the end of the load", func() bool { return len(ended) > 0 })
	if <-ended == exitDone || !strings.Contains(text.String(), "from its start") {
		t.Errorf("load says %q", &text)
	}
}
