package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tagma-db/tagma/internal/base/async"
)

const (
	leaderInterval = time.Second
	leaderTimeout  = 2 * time.Second // after which a gateway that does not answer counts as dead
)

// leaderMonitor picks the gateway that Status calls the leader: the ready one with the lowest
// ID. The title serves scripts that run on one member only, and nothing in Tagma depends on it.
type leaderMonitor struct {
	candidates []*pb.Member // ascending by ID; the last is this gateway
	ready      func(ctx context.Context, url string) bool
	index      atomic.Int64 // of the leader
}

func newLeaderMonitor(members []*pb.Member, self uint64, own *tls.Config) *leaderMonitor {
	return &leaderMonitor{candidates: members[:1+slices.IndexFunc(members, func(m *pb.Member) bool { return m.ID == self })],
		ready: func(ctx context.Context, url string) bool { return gatewayReady(ctx, url, own) }}
}

func (m *leaderMonitor) leader() uint64 { return m.candidates[m.index.Load()].ID }

// run asks the leader and those before it, and the other candidates only if none of them is ready.
func (m *leaderMonitor) run(ctx context.Context) {
	for self := len(m.candidates) - 1; self > 0; {
		usual := min(int(m.index.Load())+1, self)
		first := m.firstReady(ctx, 0, usual)
		if first == usual {
			first = m.firstReady(ctx, usual, self)
		}
		if ctx.Err() == nil {
			m.index.Store(int64(first))
		}
		if !async.Sleep(ctx, leaderInterval) {
			return
		}
	}
}

// firstReady returns the lowest index in [from, to) of a ready candidate, or else to.
func (m *leaderMonitor) firstReady(ctx context.Context, from, to int) int {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	ready := make([]bool, to-from)
	var asking sync.WaitGroup
	for i, c := range m.candidates[from:to] {
		asking.Go(func() { ready[i] = m.ready(ctx, c.ClientURLs[0]) })
	}
	asking.Wait()
	return from + slices.Index(append(ready, true), true)
}

// gatewayReady asks another gateway's /readyz. If the two do not accept each other's
// certificates, an answer to the TLS handshake has to do.
func gatewayReady(ctx context.Context, url string, own *tls.Config) bool {
	transport := &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: maxHeader, TLSClientConfig: asTLSClient(own)}
	if scheme, path, _ := strings.Cut(url, "://"); strings.HasPrefix(scheme, "unix") {
		url = strings.Replace(scheme, "unix", "http", 1) + "://localhost"
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", path)
		}
	}
	var greeted atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{TLSHandshakeDone: func(_ tls.ConnectionState, err error) {
		greeted.Store(err == nil || errors.As(err, new(*tls.CertificateVerificationError)))
	}})
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/readyz", nil)
	if err != nil {
		return false
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return greeted.Load() && ctx.Err() == nil
	}
	_ = response.Body.Close() // only the status counts
	return response.StatusCode < http.StatusInternalServerError
}

// asTLSClient presents a server's own certificate, and trusts the CAs of its clients.
func asTLSClient(own *tls.Config) *tls.Config {
	if own == nil {
		return nil
	}
	if current, err := configFor(own, &tls.ClientHelloInfo{}); err == nil {
		own = current
	}
	conf := &tls.Config{RootCAs: own.ClientCAs, Certificates: own.Certificates}
	if own.GetCertificate != nil {
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if cert, err := own.GetCertificate(&tls.ClientHelloInfo{}); err == nil && cert != nil {
				return cert, nil
			}
			return &tls.Certificate{}, nil
		}
	}
	return conf
}
