package frontend

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// newLog logs to a file, which the test may read at any time.
func newLog(t *testing.T) (log *slog.Logger, read func() string) {
	f, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	return slog.New(slog.NewTextHandler(f, nil)), func() string {
		text, err := os.ReadFile(f.Name())
		must(t, err)
		return string(text)
	}
}

// install replaces the content of a PEM file.
func install(t *testing.T, file string, certificates ...testcluster.Certificate) {
	var text []byte
	for _, c := range certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Pair.Certificate[0]})...)
	}
	must(t, os.WriteFile(file, text, 0o600))
}

// validBetween creates a certificate whose validity period is relative to now.
func validBetween(t *testing.T, from, to time.Duration) testcluster.Certificate {
	c := testcluster.NewCertificate(t)
	template := &x509.Certificate{IPAddresses: c.Pair.Leaf.IPAddresses, NotBefore: time.Now().Add(from), NotAfter: time.Now().Add(to)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, c.Pair.Leaf.PublicKey, c.Pair.PrivateKey)
	must(t, err)
	c.Pair.Certificate[0] = der
	c.Pair.Leaf, err = x509.ParseCertificate(der)
	must(t, err)
	install(t, c.File, c)
	return c
}

// caller trusts server, presents own, offers some protocols and resumes its sessions.
func caller(server, own testcluster.Certificate, protocols ...string) *tls.Config {
	roots := x509.NewCertPool()
	roots.AddCert(server.Pair.Leaf)
	return &tls.Config{RootCAs: roots, NextProtos: protocols, ClientSessionCache: tls.NewLRUClientSessionCache(1),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own.Pair, nil }}
}

// greet returns nil if the server answers in the last protocol that conf offers.
func greet(address string, conf *tls.Config) error {
	conn, err := tls.Dial("tcp", address, conf)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // the server may have closed first
	request, protocol := "GET /livez HTTP/1.0\r\n\r\n", conn.ConnectionState().NegotiatedProtocol
	if n := len(conf.NextProtos); n > 0 && protocol != conf.NextProtos[n-1] {
		return fmt.Errorf("the server chose %q from %q", protocol, conf.NextProtos)
	}
	if protocol == "h2" {
		request = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	}
	if _, err = io.WriteString(conn, request); err == nil {
		_, err = io.ReadFull(conn, make([]byte, 1))
	}
	return err
}

func checkHandshakes(t *testing.T, c *client.Client) {
	server, stranger, expired := testcluster.NewCertificate(t), testcluster.NewCertificate(t), validBetween(t, -2*time.Hour, -time.Hour)
	log, logged := newLog(t)
	expect := func(s *Server, conf *tls.Config, pattern string) {
		t.Helper()
		testcluster.Await(t, func() error {
			if greet(s.Addresses(), conf) == nil {
				t.Fatalf("a client was served, want %s", pattern)
			}
			if text := logged(); !regexp.MustCompile(pattern).MatchString(text) {
				return fmt.Errorf("the log lacks %s:\n%s", pattern, text)
			}
			return nil
		})
	}
	const failed = `TLS handshake error" address=127\.0\.0\.1:\d+ error=.*`
	s := run(t, c, Options{Cert: server.File, Key: server.KeyFile, CACert: expired.File, Gateway: gateway.Options{Log: log}})
	expect(s, caller(server, expired, "h2"), failed+"has expired")
	expect(s, caller(server, stranger), failed+"unknown authority")
	install(t, server.File, stranger)
	expect(s, caller(server, stranger), failed+"private key does not match")

	s = run(t, c, Options{Cert: expired.File, Key: expired.KeyFile, Gateway: gateway.Options{Log: log}})
	expect(s, caller(expired, stranger), "the TLS certificate has expired")
}

func checkAuthorities(t *testing.T, c *client.Client) {
	server, first, second := testcluster.NewCertificate(t), testcluster.NewCertificate(t), testcluster.NewCertificate(t)
	caFile := first.File
	metrics, err := files.OpenServerTLS(server.File, server.KeyFile, caFile)
	must(t, err)
	s := run(t, c, Options{Cert: server.File, Key: server.KeyFile, CACert: caFile, Metrics: "127.0.0.1:0", MetricsTLS: metrics})
	for _, x := range [][2]string{{s.Addresses(), "h2"}, {s.Addresses(), "h2 http/1.1"}, {s.monitors.String(), ""}} {
		address, protocols := x[0], strings.Fields(x[1])
		callers := []*tls.Config{caller(server, first, protocols...), caller(server, second, protocols...)}
		for _, step := range []struct {
			name     string
			file     []testcluster.Certificate
			admitted [2]bool
		}{
			{"one authority", []testcluster.Certificate{first}, [2]bool{true, false}},
			{"another added", []testcluster.Certificate{first, second}, [2]bool{true, true}},
			{"the first removed", []testcluster.Certificate{second}, [2]bool{false, true}},
			{"an empty file", nil, [2]bool{false, true}},
		} {
			install(t, caFile, step.file...)
			for i, conf := range callers {
				if step.admitted[i] {
					testcluster.Await(t, func() error { return greet(address, conf) })
				} else if greet(address, conf) == nil {
					t.Errorf("%q, %s: client %d was served", x, step.name, i)
				}
			}
		}
	}
}

func TestCertificateWarnings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, ca := validBetween(t, 30*time.Second, 150*time.Second), testcluster.NewCertificate(t)
		watched, err := files.OpenServerTLS(server.File, server.KeyFile, ca.File)
		must(t, err)
		log, logged := newLog(t)
		defer watched.Watch(log)()
		seen := 0
		expect := func(after time.Duration, want string) {
			t.Helper()
			<-time.After(after)
			synctest.Wait()
			text := logged()[seen:]
			seen += len(text)
			if !strings.Contains(text, want) || strings.Count(text, "\n") != min(len(want), 1) {
				t.Errorf("logged %q, want %q", text, want)
			}
		}
		expect(time.Second, "not valid yet")
		expect(time.Minute, "")
		install(t, ca.File)
		expect(time.Minute, "cannot load the CA file")
		install(t, ca.File, ca)
		expect(time.Minute, "has expired")
		install(t, server.File, ca)
		expect(time.Minute, "cannot load the TLS certificate")
	})
}

func checkReadiness(t *testing.T, c *client.Client) {
	expired, renewed := validBetween(t, -2*time.Hour, -time.Hour), testcluster.NewCertificate(t)
	s := run(t, c, Options{Cert: expired.File, Key: expired.KeyFile})
	expect := func(path string, code int, want string) {
		t.Helper()
		for _, monitor := range []http.Handler{s.gateways.Monitor(), s.gateways[0].Monitor()} {
			testcluster.Await(t, func() error {
				w := httptest.NewRecorder()
				monitor.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
				if w.Code != code || !strings.Contains(w.Body.String(), want) {
					return fmt.Errorf("%s: %d %s", path, w.Code, w.Body)
				}
				return nil
			})
		}
	}
	expect("/readyz", 503, "[-]certificate failed: the TLS certificate expired at")
	expect("/livez", 200, "ok")
	must(t, os.Rename(renewed.File, expired.File))
	must(t, os.Rename(renewed.KeyFile, expired.KeyFile))
	expect("/readyz?verbose", 200, "[+]certificate ok")
}

func TestJoinedCAFiles(t *testing.T) {
	server, all := testcluster.NewCertificate(t), []testcluster.Certificate{testcluster.NewCertificate(t), testcluster.NewCertificate(t)}
	text := func(i int) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: all[i].Pair.Leaf.Raw}))
	}
	for name, x := range map[string]struct {
		file    string
		trusted int
		warns   bool
	}{
		"byte order marks": {"\ufeff" + text(0) + "\ufeff" + text(1), 2, false},
		"no last newline":  {strings.TrimSpace(text(0)) + strings.TrimSpace(text(1)), 2, false},
		"other line ends":  {strings.ReplaceAll(text(0), "\n", "\r\n") + strings.ReplaceAll(text(1), "\n", "\r"), 2, false},
		"indented":         {text(0) + "  " + strings.ReplaceAll(text(1), "\n", "\n\t "), 2, false},
		"commented out":    {text(0) + "#" + text(1), 1, false},
		"truncated":        {text(0) + text(1)[:200], 1, true},
	} {
		must(t, os.WriteFile(all[0].File, []byte(x.file), 0o600))
		s, err := files.OpenServerTLS(server.File, server.KeyFile, all[0].File)
		must(t, err)
		log, logged := newLog(t)
		s.Watch(log)()
		want := x509.NewCertPool()
		for _, c := range all[:x.trusted] {
			want.AddCert(c.Pair.Leaf)
		}
		if right := s.Config().ClientCAs.Equal(want); !right || strings.Contains(logged(), "corrupt=1") != x.warns {
			t.Errorf("%s: the right authorities are trusted: %t; the log has %q", name, right, logged())
		}
	}
}
