package monitorhttp

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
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
