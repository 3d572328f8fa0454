package monitorhttp

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestFailedHandshakesDoNotFloodTheLog(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	log := slog.New(slog.NewTextHandler(&text, nil))
	stop := ServeTLS(l, &tls.Config{}, http.NotFoundHandler(), log)
	for range 20 {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		err = conn.(*net.TCPConn).CloseWrite()
		_, _ = io.Copy(io.Discard, conn) // the server closes the connection after it has logged the failure
		if err := errors.Join(err, conn.Close()); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	log.Info("done") // takes the handler's lock after the server's writes
	if got := strings.Count(text.String(), "TLS handshake error"); got != 1 {
		t.Errorf("%d lines:\n%s", got, &text)
	}
}

func TestHandshakeLogLimitsEachCauseAndTheTotal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text bytes.Buffer
		h := HandshakeLog{Log: slog.New(slog.NewTextHandler(&text, nil))}
		for i := range 50 {
			h.Failed("a:1", fmt.Sprint("expired at ", i))
		}
		for i := range 50 {
			h.Failed("b:1", strings.Repeat("x", i+1))
		}
		if got := text.String(); strings.Count(got, "expired") != 1 || strings.Count(got, "\n") != maxHandshakeCauses {
			t.Errorf("the first minute:\n%s", got)
		}
		text.Reset()
		<-time.After(handshakeLogInterval)
		h.Failed("a:1", "expired at "+strings.Repeat("1", 1<<16))
		if got := text.String(); !strings.Contains(got, "omitted_since_last=41") || len(got) > 2*maxCause {
			t.Errorf("the second minute: %.1000s", got)
		}
	})
}
