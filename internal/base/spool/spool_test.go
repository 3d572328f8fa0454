package spool

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
)

func TestLogThatNobodyReads(t *testing.T) {
	r, w := io.Pipe()
	log := New(w, slog.New(slog.NewTextHandler(w, nil)))
	for i := range 3 * spoolLines { // ends, though nobody reads
		_, _ = fmt.Fprintf(log, "line %d\n", i)
	}
	read := make(chan string)
	go func() {
		text, _ := io.ReadAll(r)
		read <- string(text)
	}()
	log.Flush()
	_ = w.Close()
	text := <-read
	if !strings.Contains(text, "line 0\n") || !strings.Contains(text, "log lines were dropped") {
		t.Errorf("the log begins %.60q and ends %q", text, text[max(0, len(text)-100):])
	}
}
