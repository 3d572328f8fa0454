package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/gorilla/websocket"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/internal/base/memory"
)

var errNotJSON = errors.New("each message must be one JSON request")

// withWebSocket also serves the JSON calls over WebSocket, one request or response per message.
// The upgrader refuses pages of other origins, which could otherwise reach a loopback gateway.
func withWebSocket(calls http.Handler) http.Handler {
	upgrader := websocket.Upgrader{Subprotocols: []string{"Bearer"}, HandshakeTimeout: Timeout}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !websocket.IsWebSocketUpgrade(r) {
			calls.ServeHTTP(w, r)
			return
		}
		conn, err := upgrader.Upgrade(w, r, nil)
		if err != nil {
			return // Upgrade has answered
		}
		conn.SetReadLimit(2 * maxRequest)
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		body, requests := io.Pipe()
		defer func() { _ = body.Close() }() // never fails
		call := r.Clone(ctx)
		call.Method, call.Body = http.MethodPost, body
		if offered := websocket.Subprotocols(r); len(offered) == 2 && offered[0] == "Bearer" {
			call.Header.Set("Authorization", offered[1]) // browsers cannot set that header
		} else if cookie, err := r.Cookie("token"); err == nil && r.Header.Get("Authorization") == "" {
			call.Header.Set("Authorization", cookie.Value)
		}
		s := &socket{conn: conn, header: http.Header{}, held: memory.NewHold(ctx)}
		defer s.close(websocket.CloseNormalClosure, "")
		go func() {
			defer cancel()
			_ = requests.CloseWithError(s.forwardAll(ctx, requests, takesManyRequests(r))) // never fails
		}()
		calls.ServeHTTP(s, call)
		s.Flush()
	})
}

// socket is an http.ResponseWriter that sends a WebSocket message at each Flush.
type socket struct {
	conn    *websocket.Conn
	header  http.Header
	pending []byte      // one response
	held    memory.Hold // of the largest request so far, because the decoder keeps its buffer
}

// forwardAll passes on requests until the client leaves. Most calls take only one.
func (s *socket) forwardAll(ctx context.Context, to io.WriteCloser, many bool) (err error) {
	for err == nil {
		if err = s.forward(ctx, to); err == nil && !many {
			err = to.Close()
		}
	}
	return err
}

func (s *socket) forward(ctx context.Context, to io.Writer) error {
	_, message, err := s.conn.NextReader()
	if err != nil {
		return err
	}
	parts, err := upload(ctx, message, -1, true, &s.held)
	if errors.Is(err, errNoMemory) {
		s.close(websocket.CloseTryAgainLater, memoryLimit.String())
	} else if errors.Is(err, errExcessive) {
		s.close(websocket.CloseMessageTooBig, status.Convert(err).Message())
	}
	if err != nil {
		return err
	}
	text := bytes.Join(append(parts, []byte("\n")), nil)
	if !json.Valid(text) { // a request that spans messages would escape the size limit
		s.close(websocket.CloseInvalidFramePayloadData, errNotJSON.Error())
		return errNotJSON
	}
	_, err = to.Write(text)
	return err
}

// close ignores errors, because the client may have left already.
func (s *socket) close(code int, reason string) {
	_ = s.conn.WriteControl(websocket.CloseMessage, websocket.FormatCloseMessage(code, reason), time.Now().Add(Timeout))
	_ = s.conn.Close()
}

// Header implements http.ResponseWriter.
func (s *socket) Header() http.Header { return s.header }

// WriteHeader implements http.ResponseWriter. The body of an error repeats its status.
func (s *socket) WriteHeader(int) {}

// Write implements http.ResponseWriter.
func (s *socket) Write(p []byte) (int, error) {
	s.pending = append(s.pending, p...)
	return len(p), nil
}

// Flush implements http.Flusher.
func (s *socket) Flush() {
	if text := bytes.TrimSpace(s.pending); len(text) > 0 && s.conn.WriteMessage(websocket.TextMessage, text) != nil {
		s.close(websocket.CloseGoingAway, "")
	}
	s.pending = nil
}
